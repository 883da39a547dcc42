#include "agent/gpu/inject_root.h"

#include "agent/gpu/cuda_compat.h"
#include "agent/gpu/inject_internal.h"
#include "common/cleanup.h"
#include "common/log.h"
#include "common/rootfs/root_open.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LINKS_MAX = 8, TARGET_BYTES = 256 };

static bool is_within(const char *path, const char *directory)
{
    const size_t size = strlen(directory);
    return strncmp(path, directory, size) == 0 && (path[size] == '/' || path[size] == '\0');
}

bool inject_root_shows(const char *path)
{
    return is_within(path, "/usr") || is_within(path, "/lib") || is_within(path, "/lib64") ||
           is_within(path, "/bin") || is_within(path, "/sbin");
}

/* Finds the path in the first layer that has it, from *layer on, and moves *layer behind that one.
 * A whiteout, a file or a link hides the layers below. */
static bool layer_find(const struct cell_spec *spec, const char *path, size_t *layer,
                       char out[static PATH_MAX])
{
    while (*layer <= spec->root_layers_count) {
        const char *top =
            *layer < spec->root_layers_count ? spec->root_layers[*layer].source : spec->root;
        AUTO_CLOSE int root = open(top, O_PATH | O_CLOEXEC);
        AUTO_CLOSE int fd =
            root >= 0 ? root_open_path(root, path, O_NOFOLLOW, RESOLVE_NO_SYMLINKS) : -1;
        struct stat st;
        ++*layer;
        if (fd >= 0 || errno != ENOENT) {
            return fd >= 0 && fstat(fd, &st) == 0 && !S_ISCHR(st.st_mode) &&
                   snprintf(out, PATH_MAX, "%s%s", top, path) < PATH_MAX;
        }
    }
    return false;
}

/* Finds the host's next path for a path in the cell. *layer starts at 0. Returns false if the root
 * has no further source. */
static bool source_of(const struct cell_spec *spec, const char *path, size_t *layer,
                      char out[static PATH_MAX])
{
    if (spec->root_layers_count > 0) {
        return layer_find(spec, path, layer, out);
    }
    return (*layer)++ == 0 &&
           (spec->root[0] != '\0' || inject_root_shows(path) || strncmp(path, "/etc/", 5) == 0) &&
           snprintf(out, PATH_MAX, "%s%s", spec->root, path) < PATH_MAX;
}

/* ---- Symbolic links ---- */

struct walk {
    char done[TARGET_BYTES]; /* has no links */
    char rest[TARGET_BYTES];
    unsigned links;
};

static void walk_up(struct walk *w)
{
    char *slash = strrchr(w->done, '/');
    *(slash != NULL ? slash : w->done) = '\0';
}

/* An image's author chooses the link's text. */
static bool walk_link(struct walk *w, const char *source)
{
    char text[TARGET_BYTES];
    const ssize_t size = readlink(source, text, sizeof text);
    if (size <= 0 || (size_t)size + strlen(w->rest) >= sizeof w->rest || ++w->links > LINKS_MAX) {
        return false;
    }
    for (ssize_t i = 0; i < size; i++) {
        if (text[i] < ' ' || text[i] > '~') {
            return false;
        }
    }
    memmove(w->rest + size, w->rest, strlen(w->rest) + 1);
    memcpy(w->rest, text, (size_t)size);
    if (text[0] == '/') {
        w->done[0] = '\0';
    }
    walk_up(w);
    return true;
}

/* Takes the next component. The last component is not followed, because the mount replaces it. */
static bool walk_step(struct walk *w, const struct cell_spec *spec)
{
    const char *name = w->rest + strspn(w->rest, "/");
    const size_t size = strcspn(name, "/"), used = strlen(w->done);
    const bool dots = size <= 2 && strspn(name, ".") == size;
    if (used + 1 + size >= sizeof w->done) {
        return false;
    }
    if (!dots) {
        w->done[used] = '/';
        memcpy(w->done + used + 1, name, size);
        w->done[used + 1 + size] = '\0';
    } else if (size == 2) {
        walk_up(w);
    }
    memmove(w->rest, name + size, strlen(name + size) + 1);
    char source[PATH_MAX];
    struct stat st;
    if (dots || w->rest[0] == '\0' || !source_of(spec, w->done, &(size_t){0}, source)) {
        return true;
    }
    if (lstat(source, &st) != 0) {
        return errno == ENOENT;
    }
    return S_ISLNK(st.st_mode) ? walk_link(w, source) : S_ISDIR(st.st_mode);
}

/* Resolves the path into w->done as the cell would, so that no link leads out of the root. */
static bool walk_all(struct walk *w, const struct cell_spec *spec, const char *path)
{
    *w = (struct walk){.links = 0};
    bool good = snprintf(w->rest, sizeof w->rest, "%s", path) < TARGET_BYTES;
    while (good && w->rest[0] != '\0') {
        good = walk_step(w, spec);
    }
    return good;
}

/* ---- The image's own libcuda ---- */

static uint32_t compat_branch_in(const char *directory)
{
    static const char prefix[] = "libcuda.so.";
    struct stat st;
    DIR *dir = lstat(directory, &st) == 0 && S_ISDIR(st.st_mode) ? opendir(directory) : NULL;
    if (dir == NULL) {
        return 0;
    }
    uint32_t branch = 0;
    for (size_t seen = 0; branch == 0 && seen < INJECT_ROOT_ENTRIES_MAX; seen++) {
        const struct dirent *e = readdir(dir);
        if (e == NULL) {
            break;
        }
        if (e->d_type != DT_CHR && strncmp(e->d_name, prefix, strlen(prefix)) == 0) {
            branch = cuda_compat_branch(e->d_name + strlen(prefix));
        }
    }
    (void)closedir(dir);
    return branch;
}

uint32_t inject_root_compat_branch(const struct cell_spec *spec)
{
    struct walk w;
    if (spec->root[0] == '\0' || !walk_all(&w, spec, CUDA_COMPAT_LIBRARIES "/libcuda.so.1")) {
        return 0;
    }
    walk_up(&w);
    char source[PATH_MAX];
    uint32_t branch = 0;
    size_t layer = 0;
    while (branch == 0 && source_of(spec, w.done, &layer, source)) {
        branch = compat_branch_in(source);
    }
    return branch;
}

/* ---- Mounts ---- */

static const struct cell_mount *overlap_find(const struct cell_spec *spec, const char *path)
{
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (is_within(path, spec->mounts[i].target) || is_within(spec->mounts[i].target, path)) {
            return &spec->mounts[i];
        }
    }
    return NULL;
}

static bool is_reserved(const char *path)
{
    return is_within(path, "/proc") || is_within(path, "/dev") || is_within(path, "/sys") ||
           is_within(path, "/tmp") || is_within(path, CELL_SECRETS_FOLDER) ||
           is_within(CELL_SECRETS_FOLDER, path);
}

static size_t names_count(const char *source)
{
    struct stat st;
    size_t count = 0;
    DIR *dir = lstat(source, &st) == 0 && S_ISDIR(st.st_mode) ? opendir(source) : NULL;
    if (dir == NULL) {
        return 0;
    }
    for (const struct dirent *e = readdir(dir); e != NULL && count <= INJECT_ROOT_ENTRIES_MAX;
         e = readdir(dir)) {
        count += strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0;
    }
    (void)closedir(dir);
    return count;
}

/* Counts the entries of the directories above the path that no other mount has rebuilt. */
static size_t entries_count(const struct cell_spec *spec, struct walk w)
{
    size_t count = 0;
    for (walk_up(&w); w.done[0] != '\0' && overlap_find(spec, w.done) == NULL; walk_up(&w)) {
        char source[PATH_MAX];
        for (size_t layer = 0; source_of(spec, w.done, &layer, source);) {
            count += names_count(source);
        }
    }
    return count;
}

/* A cell opens its sources as the agent's user, but without capabilities on the host. A daemon
 * may keep its socket in a directory that only its own user can search. */
static bool is_reachable(const char *source)
{
    for (const char *at = strchr(source + 1, '/'); at != NULL; at = strchr(at + 1, '/')) {
        char directory[PATH_MAX];
        struct stat st;
        (void)snprintf(directory, sizeof directory, "%.*s", (int)(at - source), source);
        if (stat(directory, &st) == 0 && st.st_uid != geteuid() &&
            (st.st_mode & (st.st_gid == getegid() ? S_IXGRP : S_IXOTH)) == 0) {
            return false;
        }
    }
    return true;
}

/* Returns why the cell does not get the file, or NULL. */
static const char *file_add(struct cell_spec *spec, struct cdi_path file, size_t *entries)
{
    struct walk w;
    if (!walk_all(&w, spec, file.inside)) {
        return "its path cannot be resolved in the cell's root";
    }
    const struct cell_mount *other = overlap_find(spec, w.done);
    if ((other != NULL && strcmp(other->source, file.outside) == 0) ||
        (spec->root[0] == '\0' && inject_root_shows(w.done) && access(w.done, F_OK) == 0)) {
        return NULL;
    }
    if (other != NULL || is_reserved(w.done)) {
        return "the cell has another mount there";
    }
    if (!is_reachable(file.outside)) {
        return "it is in another user's private directory";
    }
    const size_t total = *entries + entries_count(spec, w);
    if (total > INJECT_ROOT_ENTRIES_MAX || spec->mounts_count == CELL_MOUNTS_MAX) {
        return "the cell would have too many mounts";
    }
    struct cell_mount *m = &spec->mounts[spec->mounts_count];
    if (snprintf(m->source, sizeof m->source, "%s", file.outside) >= (int)sizeof m->source) {
        return "its path is too long";
    }
    (void)snprintf(m->target, sizeof m->target, "%s", w.done);
    m->volume = 0;
    spec->mounts_count++;
    *entries = total;
    return NULL;
}

void inject_root_add(struct cell_spec *spec, const struct cdi_path *files, size_t count)
{
    size_t entries = 0;
    for (size_t i = 0; i < count; i++) {
        const char *why = file_add(spec, files[i], &entries);
        if (why == NULL && is_within(files[i].inside, "/run")) {
            /* The driver looks for its sockets in /var/run, which not every root links to /run. */
            char inside[PATH_MAX];
            (void)snprintf(inside, sizeof inside, "/var%s", files[i].inside);
            why = file_add(spec, (struct cdi_path){files[i].outside, inside}, &entries);
        }
        if (why != NULL) {
            LOG_WARN("CDI mount skipped", LOG_STR("path", files[i].inside), LOG_STR("why", why));
        }
    }
}
