#include "agent/cell/image_overlay.h"

#include "agent/cell/id_map.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#define OPTIONS "xino=on,metacopy=off,redirect_dir=on"

enum { POINTS_BYTES = 4096, POINTS_MAX = 2 * CELL_ROOT_LAYERS_MAX };

/* Only images have owners. The root of a check is a directory, on any filesystem. */
static bool lower_map(const struct image_overlay *o, int tree)
{
    struct statfs fs;
    return o->ids < 0 || id_map_apply(o->ids, tree) ||
           (fstatfs(tree, &fs) == 0 && fs.f_type != EROFS_SUPER_MAGIC_V1);
}

bool image_overlay_add_tree(struct image_overlay *o, int tree)
{
    char name[16];
    const size_t used = strlen(o->names);
    if (o->count == CELL_ROOT_LAYERS_MAX + 2) {
        errno = E2BIG;
        return false;
    }
    (void)snprintf(name, sizeof name, "%u", o->count++);
    (void)snprintf(o->names + used, sizeof o->names - used, "%s%s", used > 0 ? ":" : "", name);
    return lower_map(o, tree) && mkdir(name, 0700) == 0 &&
           move_mount(tree, "", AT_FDCWD, name, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

bool image_overlay_add(struct image_overlay *o, const char *path)
{
    AUTO_CLOSE int tree = mount_staging_clone(path, 0);
    return tree >= 0 && image_overlay_add_tree(o, tree);
}

struct status image_overlay_add_root(struct image_overlay *o, const struct cell_spec *spec,
                                     struct errmsg *msg)
{
    for (size_t i = 0; i <= spec->root_layers_count; i++) {
        const char *source = i < spec->root_layers_count ? spec->root_layers[i].source : spec->root;
        if (source[0] != '\0' && !image_overlay_add(o, source)) {
            return file_error(msg, "mount", source);
        }
    }
    return status_ok();
}

/* The upper directory gives "/" its owner and mode. Every user can enter it. */
static bool upper_make(const char *upper, struct host_ids ids)
{
    struct stat top;
    return stat("0", &top) == 0 && mkdir(upper, 0700) == 0 &&
           chown(upper, host_ids_user(ids, host_ids_inside_user(ids, top.st_uid)),
                 host_ids_group(ids, host_ids_inside_group(ids, top.st_gid))) == 0 &&
           chmod(upper, (top.st_mode & 07777) | 0755) == 0 && host_ids_record(ids, upper);
}

static bool point_mount(unsigned long flags, const char *options)
{
    return (mkdir(IMAGE_OVERLAY_POINT, 0700) == 0 || errno == EEXIST) &&
           mount("overlay", IMAGE_OVERLAY_POINT, "overlay", flags | MS_NOSUID | MS_NODEV,
                 options) == 0;
}

/* With `volatile`, fsync costs nothing: the files end with the instance. */
bool image_overlay_mount(struct image_overlay *o, const char *upper, bool has_index)
{
    char options[192 + sizeof o->tops + sizeof o->names], work[32];
    if (o->count == 0 && (mkdir("empty", 0755) != 0 || !image_overlay_add(o, "empty"))) {
        return false;
    }
    (void)snprintf(work, sizeof work, "%s.work", upper);
    (void)snprintf(options, sizeof options,
                   "upperdir=%s,workdir=%s,volatile," OPTIONS ",index=%s,lowerdir=%s%s", upper,
                   work, has_index ? "on" : "off", o->tops, o->names);
    return upper_make(upper, o->owners) && mkdir(work, 0700) == 0 && point_mount(0, options);
}

bool image_overlay_lower(struct image_overlay *o, const char *upper)
{
    char tops[sizeof o->tops];
    CHECK(snprintf(tops, sizeof tops, "%s:%s", upper, o->tops) < (int)sizeof tops);
    memcpy(o->tops, tops, sizeof tops);
    return umount2(IMAGE_OVERLAY_POINT, 0) == 0;
}

/* ---- A read-only root ---- */

static bool is_needed(const struct cell_spec *spec)
{
    return spec->writable_root == 0 && spec->root_layers_count > 0;
}

static struct status stack_open(const struct cell_spec *spec, int *tree, struct errmsg *msg)
{
    struct image_overlay o = {.ids = -1};
    char options[64 + sizeof o.names];
    AUTO_CLOSE int points = tmpfs_open(POINTS_BYTES, POINTS_MAX);
    if (!mount_staging_attach(points)) {
        return file_error(msg, "mount", "a tmpfs");
    }
    TRY(image_overlay_add_root(&o, spec, msg));
    (void)snprintf(options, sizeof options, OPTIONS ",lowerdir=%s", o.names);
    *tree = point_mount(MS_RDONLY, options) ? mount_staging_clone(IMAGE_OVERLAY_POINT, 0) : -1;
    return *tree >= 0 ? status_ok() : file_error(msg, "mount", "the image's layers");
}

struct status image_overlay_enter(const struct cell_spec *spec, struct mount_staging *before,
                                  struct errmsg *msg)
{
    AUTO_CLOSE int tree = -1;
    if (!is_needed(spec)) {
        return status_ok();
    }
    if (!mount_staging_enter(before, 022)) {
        return file_error(msg, "step root: create", "a mount namespace");
    }
    struct status s = stack_open(spec, &tree, msg);
    if (!mount_staging_leave(before) || !mount_staging_follow(before, 022)) {
        return file_error(msg, "step root: change", "the mount namespace");
    }
    if (status_is_ok(s) &&
        move_mount(tree, "", AT_FDCWD, spec->root, MOVE_MOUNT_F_EMPTY_PATH) != 0) {
        s = file_error(msg, "mount", spec->root);
    }
    if (!status_is_ok(s)) {
        image_overlay_leave(spec, before);
    }
    return status_prefix(msg, s, "step root");
}

/* After a failure, the supervisor only keeps its copies of the host's mounts. */
void image_overlay_leave(const struct cell_spec *spec, const struct mount_staging *before)
{
    if (is_needed(spec)) {
        (void)mount_staging_leave(before);
    }
}
