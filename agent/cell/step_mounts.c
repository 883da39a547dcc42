#include "agent/cell/step_mounts.h"

#include "agent/cell/id_map.h"
#include "agent/cell/image_overlay.h"
#include "agent/cell/mount_point.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/rootfs/root_open.h"

#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

enum { INDEX_BYTES = 32, FIRST_CONTENT_BYTES_MAX = 16 << 10 };
enum { LOCK_PAUSE_US = 20 * 1000, LOCK_PAUSES_MAX = 500 };

/* ---- Files ---- */

/* Returns the tmpfs of the file mounts, which keeps secrets off the disk. It stays open. */
static int files_get(void)
{
    static int fd = -1;
    fd = fd >= 0 ? fd : tmpfs_open(CELL_SECRETS_BYTES, CELL_STEP_MOUNTS_MAX);
    return fd;
}

/* With fs.protected_regular, O_CREAT fails once the file has its owner. */
static int file_open(size_t index)
{
    char name[INDEX_BYTES];
    (void)snprintf(name, sizeof name, "%zu", index);
    return mknodat(files_get(), name, S_IFREG | 0600, 0) == 0 || errno == EEXIST
               ? openat(files_get(), name, O_WRONLY | O_CLOEXEC)
               : -1;
}

bool step_mounts_write(size_t index, struct bytes content)
{
    AUTO_CLOSE int fd = file_open(index);
    return fd >= 0 && file_write(fd, content);
}

static bool file_fill(size_t index, const char *source)
{
    char text[FIRST_CONTENT_BYTES_MAX];
    const ssize_t size =
        source[0] != '\0' ? file_read_path(AT_FDCWD, source, 0, text, sizeof text) : 0;
    return size >= 0 && step_mounts_write(index, bytes_of(text, (size_t)size));
}

/* ---- Sources ---- */

static bool tree_place(int tree, const char *name)
{
    return tree >= 0 && mkdir(name, 0700) == 0 &&
           move_mount(tree, "", AT_FDCWD, name, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

static int directory_open(int parent, const char *name)
{
    return mkdirat(parent, name, 0700) == 0 || errno == EEXIST
               ? openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
               : -1;
}

/* Locks a cache directory until the process ends; EAGAIN if another step keeps it. The wait is for
 * a build's previous step, which may still be stopping. A record lock belongs to the process, so a
 * step can mount one directory twice. No directory's name begins with a dot. */
static bool cache_lock(int volume, const char *directory)
{
    static unsigned pauses; /* for all directories together */
    char name[CELL_STRING_BYTES_MAX];
    (void)snprintf(name, sizeof name, ".%s", directory);
    AUTO_CLOSE int fd =
        openat(volume, name, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    while (fd >= 0 && lockf(fd, F_TLOCK, 0) != 0) {
        if (errno != EAGAIN || ++pauses > LOCK_PAUSES_MAX) {
            return false;
        }
        (void)usleep(LOCK_PAUSE_US);
    }
    return fd_steal(&fd) >= 0;
}

/* The owners are stored as in any other cache volume. An empty directory stands in for one that is
 * in use. */
static int cache_open(const struct step_mounts *s, const char *source)
{
    char volume[CELL_STRING_BYTES_MAX];
    const char *slash = strrchr(source, '/');
    const struct host_ids o = s->owners;
    const struct id_map map = id_map_of_users(CELL_INSIDE_UID, o.first, 0);
    const struct id_map users = id_map_share(map, o.first + o.user, o.shared);
    const struct id_map groups = id_map_share(map, o.first + o.group, o.shared);
    (void)snprintf(volume, sizeof volume, "%.*s", (int)(slash - source), source);
    AUTO_CLOSE int ids = id_map_open(&users, &groups);
    AUTO_CLOSE int tree = ids >= 0 ? mount_staging_clone(volume, 0) : -1;
    if (tree < 0 || !id_map_apply(ids, tree) || !tree_place(tree, "volume")) {
        return -1;
    }
    if (cache_lock(tree, slash + 1)) {
        return directory_open(tree, slash + 1);
    }
    return errno == EAGAIN ? directory_open(AT_FDCWD, "tmp") : -1;
}

/* Even a read-only mount has an upper directory, for the mount points inside it. */
static int image_open(const struct step_mounts *s, size_t index)
{
    const struct cell_mount *all = s->spec->step_mounts;
    struct image_overlay o = {.ids = s->ids, .owners = s->owners};
    size_t at = index;
    while (at > 0 && all[at - 1].step.kind == CELL_STEP_LOWER) {
        at--;
    }
    while (at < index && image_overlay_add(&o, all[at].source)) {
        at++;
    }
    AUTO_CLOSE int root = at == index && image_overlay_mount(&o, "upper", false)
                              ? open(IMAGE_OVERLAY_POINT, O_PATH | O_CLOEXEC)
                              : -1;
    const char *path = all[index].source[0] != '\0' ? all[index].source : "/";
    return root >= 0 ? root_open_path(root, path, 0, 0) : -1;
}

static int source_open(const struct step_mounts *s, size_t index)
{
    const struct cell_mount *m = &s->spec->step_mounts[index];
    if (m->step.kind == CELL_STEP_IMAGE || m->step.kind == CELL_STEP_COPY) {
        return image_open(s, index);
    }
    if (m->step.kind == CELL_STEP_FILE && !file_fill(index, m->source)) {
        return -1;
    }
    AUTO_CLOSE int fd = m->step.kind == CELL_STEP_CACHE       ? cache_open(s, m->source)
                        : m->step.kind == CELL_STEP_DIRECTORY ? directory_open(AT_FDCWD, "tmp")
                                                              : file_open(index);
    return fd >= 0 &&
                   fchown(fd, host_ids_user(s->owners, m->step.user),
                          host_ids_group(s->owners, m->step.group)) == 0 &&
                   fchmod(fd, m->step.mode) == 0
               ? fd_steal(&fd)
               : -1;
}

/* Each source has a directory of its own. */
static int tree_open(const struct step_mounts *s, int storage, size_t index)
{
    char name[INDEX_BYTES];
    (void)snprintf(name, sizeof name, "mount.%zu", index);
    AUTO_CLOSE int source = mkdir(name, 0700) == 0 && chdir(name) == 0 ? source_open(s, index) : -1;
    return source >= 0 && fchdir(storage) == 0
               ? open_tree(source, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC)
               : -1;
}

static struct status mount_fail(const struct cell_mount *m, const char *why, struct errmsg *msg)
{
    return status_fail(msg, STATUS_INVALID, "step mount %.100s: %s", m->target, why);
}

struct status step_mounts_open(struct step_mounts *s, struct errmsg *msg)
{
    AUTO_CLOSE int storage = open(".", O_PATH | O_CLOEXEC);
    if (storage < 0 || !tree_place(files_get(), "files")) {
        return file_error(msg, "step mount", "a tmpfs");
    }
    for (size_t i = 0; i < s->spec->step_mounts_count; i++) {
        const struct cell_mount *m = &s->spec->step_mounts[i];
        s->trees[i] = m->target[0] == '/' ? tree_open(s, storage, i) : 0;
        if (s->trees[i] < 0 && (errno == ENOENT || errno == ENOTDIR)) {
            return status_fail(msg, STATUS_NOT_FOUND,
                               "step mount %.100s: its source %.100s does not exist", m->target,
                               m->source);
        }
        TRY(s->trees[i] < 0 ? mount_fail(m, strerror(errno), msg) : status_ok());
    }
    return status_ok();
}

void step_mounts_close(struct step_mounts *s)
{
    for (size_t i = 0; i < CELL_STEP_MOUNTS_MAX; i++) {
        if (s->trees[i] > 0) {
            (void)close(s->trees[i]);
            s->trees[i] = 0;
        }
    }
}

/* ---- Targets ---- */

static int point_open(const struct step_mounts *s, int root_fd, size_t index)
{
    const struct cell_mount *m = &s->spec->step_mounts[index];
    const uint64_t flags = m->step.kind == CELL_STEP_FILE ? O_NOFOLLOW : 0;
    struct stat st;
    return fstat(s->trees[index], &st) == 0 &&
                   mount_point_make(root_fd, m->target, !S_ISDIR(st.st_mode), flags, &s->owners)
               ? root_open_path(root_fd, m->target, flags, 0)
               : -1;
}

struct status step_mounts_points_make(const struct step_mounts *s, int root_fd, struct errmsg *msg)
{
    for (size_t i = 0; i < s->spec->step_mounts_count; i++) {
        AUTO_CLOSE int point = s->trees[i] > 0 ? point_open(s, root_fd, i) : -1;
        if (s->trees[i] > 0 && point < 0) {
            return mount_fail(&s->spec->step_mounts[i], strerror(errno), msg);
        }
    }
    return status_ok();
}

/* runsc resolves the other mount points as the host's root. In a cache, another step could replace
 * one by a link meanwhile. */
static const char *covered_find(const struct cell_spec *spec, int root_fd)
{
    static const char *const own[] = {"/dev", "/proc", "/sys"};
    enum { OWN = countof(own) };
    for (size_t i = 0; i < OWN + spec->mounts_count; i++) {
        const char *path = i < OWN ? own[i] : spec->mounts[i - OWN].target;
        AUTO_CLOSE int fd = root_open_path(root_fd, path, 0, RESOLVE_NO_XDEV);
        if (fd < 0) {
            return path;
        }
    }
    return nullptr;
}

static struct status tree_attach(const struct step_mounts *s, int root_fd, size_t index,
                                 struct errmsg *msg)
{
    const struct cell_mount *m = &s->spec->step_mounts[index];
    struct stat root, there;
    AUTO_CLOSE int point = point_open(s, root_fd, index);
    if (point < 0 || fstat(point, &there) != 0 || fstat(root_fd, &root) != 0 ||
        move_mount(s->trees[index], "", point, "",
                   MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) != 0) {
        return mount_fail(m, strerror(errno), msg);
    }
    const bool is_root = there.st_dev == root.st_dev && there.st_ino == root.st_ino;
    const char *covered = is_root ? "/" : covered_find(s->spec, root_fd);
    return covered == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "step mount %.100s: it would cover %.100s",
                             m->target, covered);
}

struct status step_mounts_attach(const struct step_mounts *s, const char *root, struct errmsg *msg)
{
    AUTO_CLOSE int root_fd = open(root, O_PATH | O_CLOEXEC);
    for (size_t i = 0; i < s->spec->step_mounts_count; i++) {
        TRY(s->trees[i] > 0 ? tree_attach(s, root_fd, i, msg) : status_ok());
    }
    for (size_t i = 0; i < s->spec->step_mounts_count; i++) {
        const struct cell_mount *m = &s->spec->step_mounts[i];
        const bool read_only = m->step.kind == CELL_STEP_IMAGE || m->step.kind == CELL_STEP_SECRET;
        struct mount_attr a = {.attr_set = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV,
                               .attr_clr = MOUNT_ATTR_NOEXEC};
        a.attr_set |= read_only ? MOUNT_ATTR_RDONLY : 0;
        if (s->trees[i] > 0 && mount_setattr(s->trees[i], "", AT_EMPTY_PATH, &a, sizeof a) != 0) {
            return mount_fail(m, strerror(errno), msg);
        }
    }
    return status_ok();
}
