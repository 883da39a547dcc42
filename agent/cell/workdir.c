/* The functions here work in a temporary mount namespace, with the storage as the working
 * directory. They fail with false and errno. */
#include "agent/cell/workdir.h"

#include "agent/cell/id_map.h"
#include "agent/cell/mount_staging.h"
#include "common/cleanup.h"
#include "common/function/layer_kind.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

/* Small code is copied, because file calls are slower in an overlay. Without root, an overlay also
 * cannot rename a lower directory. */
enum { ROOT_COPY_BYTES_MAX = 1 << 20, COPY_BYTES_MAX = 64 << 20, COPY_ONE_IN = 4 };

struct workdir {
    const struct cell_spec *spec;
    const char *sources[1 + CELL_LAYERS_MAX]; /* the code, and then its layers */
    size_t count;
    uint32_t uid, gid;
    uint64_t copy_bytes; /* that a copy would take */
};

const struct cell_mount *workdir_find(const struct cell_spec *spec)
{
    for (size_t i = 0; spec->workstation != 0 && i < spec->mounts_count; i++) {
        const struct cell_mount *m = &spec->mounts[i];
        if (m->volume == 0 &&
            (strcmp(m->target, LAYER_FILES_FOLDER) == 0 ||
             (spec->writable_root == 0 && strcmp(m->target, CODE_APART_FOLDER) == 0))) {
            return m;
        }
    }
    return nullptr;
}

static int tree_clone(const char *path)
{
    return open_tree(AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_SYMLINK_NOFOLLOW);
}

static bool directory_make(const struct workdir *w, const char *path, mode_t mode)
{
    return mkdir(path, mode) == 0 && chown(path, w->uid, w->gid) == 0;
}

/* Visits everything below the directory, parents first, and follows no link. */
static bool tree_walk(struct workdir *w, const char *top,
                      bool (*visit)(struct workdir *, const FTSENT *))
{
    FTS *tree =
        fts_open((char *[]){(char *)(uintptr_t)top, nullptr}, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
    if (tree == nullptr) {
        return false;
    }
    const FTSENT *e;
    while ((e = fts_read(tree)) != nullptr) {
        errno = e->fts_errno;
        if (errno != 0 || (e->fts_level > 0 && e->fts_info != FTS_DP && !visit(w, e))) {
            break;
        }
    }
    const int error = errno;
    const bool whole = e == nullptr && error == 0;
    (void)fts_close(tree);
    errno = error;
    return whole;
}

/* ---- A copy ---- */

static bool entry_fits(struct workdir *w, const FTSENT *e)
{
    w->copy_bytes += (uint64_t)e->fts_statp->st_size + (uint64_t)getpagesize();
    return w->copy_bytes <= (geteuid() == 0 ? ROOT_COPY_BYTES_MAX : COPY_BYTES_MAX) &&
           w->copy_bytes <= w->spec->tmp_bytes / COPY_ONE_IN;
}

static bool content_copy(const FTSENT *e, const char *path)
{
    const struct stat *st = e->fts_statp;
    AUTO_CLOSE int from = open(e->fts_path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    AUTO_CLOSE int to = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, st->st_mode & 0777);
    ssize_t size = from >= 0 && to >= 0 ? 1 : -1;
    while (size > 0) {
        size = sendfile(to, from, nullptr, COPY_BYTES_MAX);
    }
    return size == 0 && futimens(to, (struct timespec[]){st->st_atim, st->st_mtim}) == 0;
}

static bool entry_copy(struct workdir *w, const FTSENT *e)
{
    char path[PATH_MAX], target[PATH_MAX] = "";
    (void)snprintf(path, sizeof path, "app/%s", e->fts_path + strlen(w->sources[0]));
    if (e->fts_info == FTS_D) {
        return directory_make(w, path, (e->fts_statp->st_mode & 01777) | S_IRWXU);
    }
    const bool made = e->fts_info == FTS_F ? content_copy(e, path)
                                           : readlink(e->fts_path, target, sizeof target - 1) > 0 &&
                                                 symlink(target, path) == 0;
    return made && lchown(path, w->uid, w->gid) == 0;
}

/* ---- An overlay ---- */

/* ids: the user namespace that maps the owners of the lower directories, or -1. These directories
 * get short names, because the instance can read the options. */
static bool overlay_mount(const struct workdir *w, int ids, const char *features)
{
    char options[128 + (1 + CELL_LAYERS_MAX) * sizeof ":mapped99"], name[32];
    (void)snprintf(options, sizeof options,
                   "upperdir=upper,workdir=work,xino=on,index=off,%s,lowerdir", features);
    for (size_t i = 0; i < w->count; i++) {
        const size_t used = strlen(options);
        (void)snprintf(name, sizeof name, "%s%zu", ids >= 0 ? "mapped" : "", i);
        (void)snprintf(options + used, sizeof options - used, "%c%s", i == 0 ? '=' : ':', name);
        AUTO_CLOSE int tree = tree_clone(w->sources[i]);
        if (tree < 0 || (ids >= 0 && !id_map_apply(ids, tree)) || mkdir(name, 0700) != 0 ||
            move_mount(tree, "", AT_FDCWD, name, MOVE_MOUNT_F_EMPTY_PATH) != 0) {
            return false;
        }
    }
    return mount("overlay", "app", "overlay", MS_NOSUID | MS_NODEV, options) == 0;
}

static bool entry_own(struct workdir *w, const FTSENT *e)
{
    return lchown(e->fts_path, w->uid, w->gid) == 0;
}

/* With metacopy, renaming a large file or changing its owner copies no data. The owners must be
 * changed before Linux 5.19, and on a filesystem without ID-mapped mounts. */
static bool app_make(struct workdir *w, bool is_small, int ids)
{
    const bool is_root = geteuid() == 0;
    const char *features = is_root ? "redirect_dir=on,metacopy=on" : "userxattr";
    if (ids >= 0 && overlay_mount(w, ids, features)) {
        return true;
    }
    if (!is_small && overlay_mount(w, -1, features)) {
        return !is_root || tree_walk(w, "app", entry_own);
    }
    return w->count == 1 && tree_walk(w, w->sources[0], entry_copy);
}

/* ---- The storage ---- */

static int tmp_open(const struct workdir *w)
{
    struct mount_attr attributes = {.attr_set = w->spec->tmp_exec != 0 ? 0 : MOUNT_ATTR_NOEXEC};
    AUTO_CLOSE int tree = directory_make(w, "tmp", 01777) ? tree_clone("tmp") : -1;
    return tree >= 0 && mount_setattr(tree, "", AT_EMPTY_PATH, &attributes, sizeof attributes) == 0
               ? fd_steal(&tree)
               : -1;
}

static bool trees_make(struct workdir *w, int *app, int *tmp)
{
    const bool is_small = w->count == 1 && tree_walk(w, w->sources[0], entry_fits);
    const bool has_tmp = w->spec->writable_root == 0;
    const struct id_map users = id_map_of_owner(0, w->uid), groups = id_map_of_owner(0, w->gid);
    AUTO_CLOSE int ids = geteuid() == 0 && !is_small ? id_map_open(&users, &groups) : -1;
    AUTO_CLOSE int store =
        has_tmp ? tmpfs_open(w->spec->tmp_bytes, cell_tmp_inodes(w->spec)) : WORKDIR_STORE_FD;
    if (!mount_staging_attach(store) || !directory_make(w, "app", 0755) ||
        !directory_make(w, "upper", 0755) || mkdir("work", 0700) != 0 ||
        !app_make(w, is_small, ids)) {
        return false;
    }
    /* Without root, this runs inside the cell, where the agent finds /app itself. */
    AUTO_CLOSE int kept = geteuid() == 0 ? tree_clone("app") : -1;
    if (geteuid() == 0 && (kept < 0 || dup3(kept, CELL_WORKDIR_FD, O_CLOEXEC) < 0)) {
        return false;
    }
    *app = tree_clone("app");
    *tmp = has_tmp && *app >= 0 ? tmp_open(w) : -1;
    return (has_tmp ? *tmp : *app) >= 0;
}

int workdir_open(const struct cell_spec *spec, uint32_t uid, uint32_t gid,
                 struct workdir_trees *out)
{
    const struct cell_mount *code = workdir_find(spec);
    if (code == nullptr) {
        return ENOENT;
    }
    struct workdir w = {
        .spec = spec, .sources = {code->source}, .count = 1, .uid = uid, .gid = gid};
    for (size_t i = 0; i < spec->layers_count; i++) {
        if (strcmp(spec->layers[i].target, code->target) == 0) {
            w.sources[w.count++] = spec->layers[i].source;
        }
    }
    AUTO_CLOSE int app = -1;
    AUTO_CLOSE int tmp = -1;
    struct mount_staging staging;
    if (!mount_staging_enter(&staging, 0)) {
        return errno;
    }
    const int error = trees_make(&w, &app, &tmp) ? 0 : errno;
    if (!mount_staging_leave(&staging)) {
        return errno;
    }
    if (error == 0) {
        *out = (struct workdir_trees){fd_steal(&app), fd_steal(&tmp)};
    }
    return error;
}
