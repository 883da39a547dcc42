#include "agent/cell/writable_root.h"

#include "agent/cell/id_map.h"
#include "agent/cell/mount_staging.h"
#include "agent/cell/workdir.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "proto/volumes.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#define STEP "step writable root:"
#define SAME_OWNER UINT32_MAX

enum {
    INODES_MIN = 16 << 10,
    RESOLVE_TRIES_MAX = 64,
    SHARED_MODE = 01777,
};

/* ---- Mount points ---- */

/* The kernel gives up on ".." if anything on the host was renamed or mounted meanwhile. */
static int inside_open(int root_fd, const char *path, uint64_t flags, uint64_t resolve)
{
    const struct open_how how = {.flags = flags | O_PATH | O_CLOEXEC,
                                 .resolve = resolve | RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    int fd, tries = 0;
    do {
        fd = (int)syscall(SYS_openat2, root_fd, path, &how, sizeof how);
    } while (fd < 0 && errno == EAGAIN && ++tries < RESOLVE_TRIES_MAX);
    return fd;
}

/* Makes the last component of the path a file of that type. Its parent exists. */
static bool entry_make(int root_fd, char *path, mode_t type, uint64_t flags, uint32_t owner)
{
    struct stat st;
    AUTO_CLOSE int found = inside_open(root_fd, path, flags, 0);
    if (found >= 0 && fstat(found, &st) == 0 && (st.st_mode & S_IFMT) == type) {
        return true;
    }
    if (found < 0 && errno != ENOENT && errno != ENOTDIR && errno != ELOOP) {
        return false;
    }
    char *slash = strrchr(path, '/');
    const char *name = slash + 1;
    *slash = '\0';
    AUTO_CLOSE int parent = inside_open(root_fd, slash == path ? "/" : path, O_DIRECTORY, 0);
    *slash = '/';
    return parent >= 0 &&
           (unlinkat(parent, name, 0) == 0 || errno == ENOENT ||
            (errno == EISDIR && unlinkat(parent, name, AT_REMOVEDIR) == 0)) &&
           (type == S_IFDIR ? mkdirat(parent, name, 0755)
                            : mknodat(parent, name, S_IFREG | 0644, 0)) == 0 &&
           fchownat(parent, name, owner, owner, AT_SYMLINK_NOFOLLOW) == 0;
}

static bool point_make(int root_fd, const char *path, bool is_file, uint32_t owner)
{
    char part[CELL_STRING_BYTES_MAX];
    bool good = true;
    (void)snprintf(part, sizeof part, "%s", path);
    for (char *at = strchr(part + 1, '/'); good && at != NULL; at = strchr(at + 1, '/')) {
        *at = '\0';
        good = entry_make(root_fd, part, S_IFDIR, 0, owner);
        *at = '/';
    }
    return good && entry_make(root_fd, part, is_file ? S_IFREG : S_IFDIR, O_NOFOLLOW, owner);
}

int writable_root_point(int root_fd, const char *path, bool is_file)
{
    const mode_t mask = umask(022);
    const int error = point_make(root_fd, path, is_file, SAME_OWNER) ? 0 : errno;
    (void)umask(mask);
    return error;
}

static struct status mount_point_make(int root_fd, const struct cell_mount *m, uint32_t owner,
                                      struct errmsg *msg)
{
    struct stat st;
    if (m->volume != 0) {
        AUTO_CLOSE int fd = inside_open(root_fd, m->target, 0, RESOLVE_NO_SYMLINKS);
        if (fd < 0 && errno == ELOOP) {
            return status_fail(msg, STATUS_INVALID,
                               "step mount %.160s: is behind a symbolic link in the image",
                               m->target);
        }
    }
    const bool is_file = m->volume == 0 && lstat(m->source, &st) == 0 && !S_ISDIR(st.st_mode);
    return point_make(root_fd, m->target, is_file, owner)
               ? status_ok()
               : file_error(msg, STEP " create", m->target);
}

static struct status points_make(int root_fd, const struct cell_spec *spec, uint32_t owner,
                                 struct errmsg *msg)
{
    const struct {
        const char *path;
        bool skipped, is_file;
        bool shared; /* by all users; only for a name in "/", so that no link is followed */
    } points[] = {
        {.path = "/dev"},
        {.path = "/proc"},
        {.path = "/sys"},
        {.path = "/tmp", .shared = true},
        {.path = SCRATCH_PATH, .shared = true, .skipped = spec->root_disk[0] == '\0'},
        {.path = "/etc/hosts", .is_file = true},
        {.path = CELL_SECRETS_FOLDER, .skipped = spec->secret_files == 0},
    };
    for (size_t i = 0; i < sizeof points / sizeof points[0]; i++) {
        const char *path = points[i].path;
        if (!points[i].skipped &&
            (!point_make(root_fd, path, points[i].is_file, owner) ||
             (points[i].shared && fchmodat(root_fd, path + 1, SHARED_MODE, 0) != 0))) {
            return file_error(msg, STEP " create", path);
        }
    }
    for (size_t i = 0; i < spec->mounts_count; i++) {
        TRY(mount_point_make(root_fd, &spec->mounts[i], owner, msg));
    }
    return status_ok();
}

/* ---- The overlay ---- */

static uint64_t inodes_of(const struct cell_spec *spec)
{
    return cell_tmp_inodes(spec) > INODES_MIN ? cell_tmp_inodes(spec) : INODES_MIN;
}

struct status writable_root_resize(const struct cell_spec *spec, struct errmsg *msg)
{
    return tmpfs_resize(CELL_UPPER_FD, spec->tmp_bytes, inodes_of(spec))
               ? status_ok()
               : file_error(msg, STEP, "resize");
}

static bool memory_enter(const struct cell_spec *spec)
{
    AUTO_CLOSE int tree = tmpfs_open(spec->tmp_bytes, inodes_of(spec));
    return mount_staging_attach(tree);
}

/* After a failed restore, the next cell gets the same disk. */
static bool disk_enter(const char *disk)
{
    char name[] = "root.XXXXXX";
    return chdir(disk) == 0 && mkdtemp(name) != NULL && chdir(name) == 0;
}

/* The lower directories are named 0 (the top), 1 and so on. The instance can read these names. */
struct lowers {
    int ids; /* the user namespace that maps them, or -1 */
    unsigned count;
    char names[(CELL_LAYERS_MAX + 2) * sizeof ":999"];
};

/* Only images have owners. The root of a check is a directory, on any filesystem. */
static bool lower_map(const struct lowers *l, int tree)
{
    struct statfs fs;
    return l->ids < 0 || id_map_apply(l->ids, tree) ||
           (fstatfs(tree, &fs) == 0 && fs.f_type != EROFS_SUPER_MAGIC_V1);
}

static bool lower_attach(struct lowers *l, int tree)
{
    char name[16];
    const size_t used = strlen(l->names);
    (void)snprintf(name, sizeof name, "%u", l->count++);
    (void)snprintf(l->names + used, sizeof l->names - used, "%s%s", used > 0 ? ":" : "", name);
    return tree >= 0 && lower_map(l, tree) && mkdir(name, 0700) == 0 &&
           move_mount(tree, "", AT_FDCWD, name, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

static int tree_clone(const char *path)
{
    return open_tree(AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
}

static struct status lowers_attach(struct lowers *l, const struct cell_spec *spec, int top_tree,
                                   struct errmsg *msg)
{
    if (top_tree >= 0 && !lower_attach(l, top_tree)) {
        return file_error(msg, STEP " mount", "the top layer");
    }
    for (size_t i = 0; i <= spec->root_layers_count; i++) {
        const char *source = i < spec->root_layers_count ? spec->root_layers[i].source : spec->root;
        AUTO_CLOSE int tree = tree_clone(source);
        if (!lower_attach(l, tree)) {
            return file_error(msg, STEP " mount", source);
        }
    }
    return status_ok();
}

/* The upper directory gives "/" its owner and mode. Every user can enter it. */
static bool upper_make(uint32_t first_id)
{
    struct stat top;
    if (stat("0", &top) != 0 || mkdir("upper", 0700) != 0 ||
        chown("upper", top.st_uid - first_id < CELL_IDS ? top.st_uid : first_id,
              top.st_gid - first_id < CELL_IDS ? top.st_gid : first_id) != 0 ||
        chmod("upper", (top.st_mode & 07777) | 0755) != 0) {
        return false;
    }
    AUTO_CLOSE int tree = tree_clone("upper");
    return tree >= 0 && dup3(tree, CELL_UPPER_FD, O_CLOEXEC) >= 0;
}

/* With `volatile`, fsync costs nothing: the files end with the instance. The index keeps the hard
 * links of a snapshot's layer together, but an upper directory that has one cannot become a layer.
 */
static bool overlay_mount(const struct cell_spec *spec, const struct lowers *l)
{
    char options[128 + sizeof l->names];
    (void)snprintf(options, sizeof options,
                   "upperdir=upper,workdir=work,volatile,xino=on,metacopy=off,redirect_dir=on,"
                   "index=%s,lowerdir=%s",
                   spec->restore != 0 ? "on" : "off", l->names);
    return mkdir("work", 0700) == 0 && mkdir("root", 0700) == 0 &&
           mount("overlay", "root", "overlay", MS_NOSUID | MS_NODEV, options) == 0;
}

/* Runs in a new mount namespace, and changes the working directory. */
static struct status root_make(const struct cell_spec *spec, uint32_t first_id, int top_tree,
                               int *root_fd, struct errmsg *msg)
{
    const struct id_map map = id_map_of_image(first_id);
    AUTO_CLOSE int ids = first_id != 0 ? id_map_open(&map, &map) : -1;
    struct lowers lowers = {.ids = ids};
    if (first_id != 0 && ids < 0) {
        return file_error(msg, STEP " map", "user IDs");
    }
    if (!(spec->root_disk[0] != '\0' ? disk_enter(spec->root_disk) : memory_enter(spec))) {
        return file_error(msg, STEP " prepare", "its storage");
    }
    TRY(lowers_attach(&lowers, spec, top_tree, msg));
    AUTO_CLOSE int root =
        upper_make(first_id) && overlay_mount(spec, &lowers) ? tree_clone("root") : -1;
    if (root < 0) {
        return file_error(msg, STEP " mount", "the overlay");
    }
    if (workdir_find(spec) != NULL) {
        AUTO_CLOSE int store = mkdir("app", 0700) == 0 ? tree_clone("app") : -1;
        if (store < 0 || dup3(store, WORKDIR_STORE_FD, O_CLOEXEC) < 0) {
            return file_error(msg, STEP " prepare", "the storage of /app");
        }
    }
    TRY(points_make(root, spec, first_id, msg));
    *root_fd = fd_steal(&root);
    return status_ok();
}

struct status writable_root_open(const struct cell_spec *spec, uint32_t first_id, int top_tree,
                                 int *root_fd, struct errmsg *msg)
{
    AUTO_CLOSE int root = -1;
    struct mount_staging staging;
    if (!mount_staging_enter(&staging, 022)) {
        return file_error(msg, STEP " create", "a mount namespace");
    }
    const struct status made = root_make(spec, first_id, top_tree, &root, msg);
    if (!mount_staging_leave(&staging)) {
        return file_error(msg, STEP " leave", "its mount namespace");
    }
    TRY(made);
    *root_fd = fd_steal(&root);
    return status_ok();
}
