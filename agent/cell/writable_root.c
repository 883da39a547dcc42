#include "agent/cell/writable_root.h"

#include "agent/cell/driver_layer.h"
#include "agent/cell/id_map.h"
#include "agent/cell/image_overlay.h"
#include "agent/cell/mount_point.h"
#include "agent/cell/step_mounts.h"
#include "agent/cell/workdir.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/rootfs/root_open.h"
#include "proto/volumes.h"

#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#define STEP "step writable root:"

enum {
    INODES_MIN = 16 << 10,
    SHARED_MODE = 01777,
};

/* ---- Mount points ---- */

int writable_root_point(int root_fd, const char *path, bool is_file)
{
    const mode_t mask = umask(022);
    const int error = mount_point_make(root_fd, path, is_file, O_NOFOLLOW, nullptr) ? 0 : errno;
    (void)umask(mask);
    return error;
}

static struct status target_make(int root_fd, const struct cell_mount *m,
                                 const struct host_ids *ids, struct errmsg *msg)
{
    struct stat st;
    if (m->volume != 0) {
        AUTO_CLOSE int fd = root_open_path(root_fd, m->target, 0, RESOLVE_NO_SYMLINKS);
        if (fd < 0 && errno == ELOOP) {
            return status_fail(msg, STATUS_INVALID,
                               "step mount %.160s: is behind a symbolic link in the image",
                               m->target);
        }
    }
    const bool is_file = m->volume == 0 && lstat(m->source, &st) == 0 && !S_ISDIR(st.st_mode);
    return mount_point_make(root_fd, m->target, is_file, O_NOFOLLOW, ids)
               ? status_ok()
               : file_error(msg, STEP " create", m->target);
}

static struct status points_make(int root_fd, const struct cell_spec *spec,
                                 const struct host_ids *ids, struct errmsg *msg)
{
    const bool is_step = spec->build_step != 0;
    const struct {
        const char *path;
        bool skipped, is_file;
        bool shared; /* by all users; only for a name in "/", so that no link is followed */
    } points[] = {
        {.path = "/dev"},
        {.path = "/proc"},
        {.path = "/sys"},
        {.path = "/tmp", .shared = true, .skipped = is_step},
        {.path = SCRATCH_PATH, .shared = true, .skipped = is_step || spec->root_disk[0] == '\0'},
        {.path = "/etc/hosts", .is_file = true, .skipped = is_step},
        {.path = CELL_SECRETS_FOLDER, .skipped = spec->secret_files == 0},
    };
    for (size_t i = 0; i < countof(points); i++) {
        const char *path = points[i].path;
        if (!points[i].skipped &&
            (!mount_point_make(root_fd, path, points[i].is_file, O_NOFOLLOW, ids) ||
             (points[i].shared && fchmodat(root_fd, path + 1, SHARED_MODE, 0) != 0))) {
            return file_error(msg, STEP " create", path);
        }
    }
    for (size_t i = 0; i < spec->mounts_count; i++) {
        TRY(target_make(root_fd, &spec->mounts[i], ids, msg));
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
    return chdir(disk) == 0 && mkdtemp(name) != nullptr && chdir(name) == 0;
}

/* Keeps a mount of the path open until the process ends. */
static bool tree_keep(const char *path, int fd)
{
    AUTO_CLOSE int tree = mount_staging_clone(path, 0);
    return tree >= 0 && dup3(tree, fd, O_CLOEXEC) >= 0;
}

/* Mounts the overlay, and creates its mount points in that upper directory. */
static struct status overlay_make(const struct cell_spec *spec, struct image_overlay *o,
                                  const char *upper, const struct step_mounts *mounts,
                                  struct errmsg *msg)
{
    AUTO_CLOSE int root = image_overlay_mount(o, upper, spec->restore != 0)
                              ? open(IMAGE_OVERLAY_POINT, O_PATH | O_CLOEXEC)
                              : -1;
    if (root < 0) {
        return file_error(msg, STEP " mount", "the overlay");
    }
    TRY(mounts != nullptr ? step_mounts_points_make(mounts, root, msg) : status_ok());
    return points_make(root, spec, &o->owners, msg);
}

/* The driver's layer is a lower one, so that it reaches no snapshot and no saved image. */
static struct status driver_layer_add(const struct cell_spec *spec, struct image_overlay *o,
                                      struct errmsg *msg)
{
    if (spec->driver_links_count == 0) {
        return status_ok();
    }
    const int root = image_overlay_mount(o, "driver", false)
                         ? open(IMAGE_OVERLAY_POINT, O_PATH | O_CLOEXEC)
                         : -1;
    if (root < 0) {
        return file_error(msg, STEP " mount", "the overlay");
    }
    const struct status written = driver_layer_write(spec, root, &o->owners, msg);
    (void)close(root);
    TRY(written);
    return image_overlay_lower(o, "driver") ? status_ok()
                                            : file_error(msg, STEP " unmount", "the overlay");
}

/* The first upper directory takes the mount points, and then becomes a lower one. */
static struct status step_overlay_make(const struct cell_spec *spec, struct image_overlay *o,
                                       struct errmsg *msg)
{
    __attribute__((cleanup(step_mounts_close))) struct step_mounts mounts = {
        .spec = spec, .ids = o->ids, .owners = o->owners};
    TRY(step_mounts_open(&mounts, msg));
    TRY(overlay_make(spec, o, "points", &mounts, msg));
    if (!image_overlay_lower(o, "points") || !image_overlay_mount(o, "upper", false)) {
        return file_error(msg, STEP " mount", "the overlay");
    }
    return step_mounts_attach(&mounts, IMAGE_OVERLAY_POINT, msg);
}

/* Runs in a new mount namespace, and changes the working directory. */
static struct status root_make(const struct cell_spec *spec, uint32_t first_id, int top_tree,
                               int *root_fd, struct errmsg *msg)
{
    const struct id_map users = id_map_of_image(first_id, spec->user, spec->namespace_user);
    const struct id_map groups = id_map_of_image(first_id, spec->group, spec->namespace_user);
    const bool is_mapped = first_id != 0 || spec->namespace_user != 0;
    AUTO_CLOSE int ids = is_mapped ? id_map_open(&users, &groups) : -1;
    struct image_overlay o = {.ids = ids, .owners = id_map_ids(spec, first_id)};
    if (is_mapped && ids < 0) {
        return file_error(msg, STEP " map", "user IDs");
    }
    if (!(spec->root_disk[0] != '\0' ? disk_enter(spec->root_disk) : memory_enter(spec))) {
        return file_error(msg, STEP " prepare", "its storage");
    }
    if (top_tree >= 0 && !image_overlay_add_tree(&o, top_tree)) {
        return file_error(msg, STEP " mount", "the top layer");
    }
    TRY(status_prefix(msg, image_overlay_add_root(&o, spec, msg), "step writable root"));
    TRY(driver_layer_add(spec, &o, msg));
    TRY(spec->build_step != 0 ? step_overlay_make(spec, &o, msg)
                              : overlay_make(spec, &o, "upper", nullptr, msg));
    if (workdir_find(spec) != nullptr &&
        (mkdir("app", 0700) != 0 || !tree_keep("app", WORKDIR_STORE_FD))) {
        return file_error(msg, STEP " prepare", "the storage of /app");
    }
    /* The agent reads files there, and must not follow the instance's links. */
    struct mount_attr no_links = {.attr_set = MOUNT_ATTR_NOSYMFOLLOW};
    *root_fd =
        tree_keep("upper", CELL_UPPER_FD) && tree_keep(IMAGE_OVERLAY_POINT, CELL_MERGED_FD) &&
                mount_setattr(CELL_MERGED_FD, "", AT_EMPTY_PATH, &no_links, sizeof no_links) == 0
            ? mount_staging_clone(IMAGE_OVERLAY_POINT, AT_RECURSIVE)
            : -1;
    return *root_fd >= 0 ? status_ok() : file_error(msg, STEP " mount", "the overlay");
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
