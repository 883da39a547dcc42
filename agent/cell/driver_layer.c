#include "agent/cell/driver_layer.h"

#include "agent/cell/filter/arch.h"
#include "agent/cell/loader_cache.h"
#include "agent/cell/mount_point.h"
#include "agent/cell/root_scan.h"
#include "common/arena.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/rootfs/root_open.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define STEP "step driver:"
#define COMPAT_DIRECTORY "/usr/local/cuda/compat"

enum { COMPAT_LIBRARIES_MAX = 64, COMPAT_ENTRIES_MAX = 1024 };

struct driver_layer_writer {
    const struct cell_spec *spec;
    int root;  /* shows the root without the layer; an image's links are not trusted */
    int layer; /* the same descriptor, if the root is a writable overlay */
    const struct host_ids *ids;
    struct errmsg *msg;
    struct arena arena;
    const char *libraries[CELL_DRIVER_LINKS_MAX + COMPAT_LIBRARIES_MAX]; /* their names */
    size_t libraries_count;
    /* Most links follow another in the same directory. */
    char directory[PATH_MAX];
    int directory_fd;
};

/* ---- Paths in the root ---- */

static bool has_host_root(const struct driver_layer_writer *w)
{
    return w->spec->root[0] == '\0' && w->spec->writable_root == 0;
}

/* Returns an O_PATH descriptor, or -1. */
static int root_find(const struct driver_layer_writer *w, const char *path, uint64_t flags)
{
    if (has_host_root(w) && !root_scan_shows(w->spec, path)) {
        return -1;
    }
    return root_open_path(w->root, path, flags, 0);
}

static bool root_has(const struct driver_layer_writer *w, const char *path, uint64_t flags)
{
    AUTO_CLOSE int fd = root_find(w, path, flags);
    return fd >= 0;
}

/* Writes the descriptor's path, which is empty for "/". */
static bool path_read(int fd, char out[static PATH_MAX])
{
    char link[32];
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    const ssize_t size = readlink(link, out, PATH_MAX - 1);
    out[size > 1 ? size : 0] = '\0';
    return size > 0;
}

/* Follows the root's links, as far as the directory exists. Otherwise a directory of the layer
 * would hide a link such as /lib. */
static bool directory_resolve(const struct driver_layer_writer *w, const char *path,
                              char out[static PATH_MAX])
{
    char existing[PATH_MAX], top[PATH_MAX];
    (void)snprintf(existing, sizeof existing, "%s", path);
    AUTO_CLOSE int fd = -1;
    while (existing[0] != '\0' && (fd = root_find(w, existing, O_DIRECTORY)) < 0) {
        *strrchr(existing, '/') = '\0';
    }
    const char *rest = path + strlen(existing);
    if (!path_read(w->root, top) || !path_read(fd >= 0 ? fd : w->root, existing)) {
        return false;
    }
    errno = ENAMETOOLONG;
    return path_is_within(existing, top) &&
           snprintf(out, PATH_MAX, "%s%s", existing + strlen(top), rest) < PATH_MAX;
}

/* Whether a file or a dangling link stands where the directory or one of its parents would be. */
static bool directory_is_blocked(const struct driver_layer_writer *w, const char *directory)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s", directory);
    for (; path[0] != '\0' && !root_has(w, path, O_DIRECTORY); *strrchr(path, '/') = '\0') {
        if (root_has(w, path, O_NOFOLLOW)) {
            return true;
        }
    }
    return false;
}

/* ---- Files of the layer ---- */

/* Creates the directory in the layer, and opens it as w->directory_fd. */
static struct status directory_enter(struct driver_layer_writer *w, const char *path)
{
    char resolved[PATH_MAX];
    if (w->directory_fd >= 0 && strcmp(path, w->directory) == 0) {
        return status_ok();
    }
    cleanup_close(&w->directory_fd);
    w->directory_fd = -1;
    if (!directory_resolve(w, path, resolved) ||
        (resolved[0] != '\0' && !mount_point_make(w->layer, resolved, false, 0, w->ids))) {
        return file_error(w->msg, STEP " create", path);
    }
    w->directory_fd =
        root_open_path(w->layer, resolved[0] != '\0' ? resolved : "/", O_DIRECTORY, 0);
    (void)snprintf(w->directory, sizeof w->directory, "%s", path);
    return w->directory_fd >= 0 ? status_ok() : file_error(w->msg, STEP " open", path);
}

static bool owner_set(const struct driver_layer_writer *w, const char *name)
{
    return w->ids == nullptr || fchownat(w->directory_fd, name, host_ids_user(*w->ids, 0),
                                         host_ids_group(*w->ids, 0), AT_SYMLINK_NOFOLLOW) == 0;
}

/* The link replaces an image's file, such as a library of another driver. The node's own root
 * keeps its files, so that on most hosts no directory needs an overlay. */
static struct status link_put(struct driver_layer_writer *w, const char *path, const char *target)
{
    char directory[PATH_MAX];
    if (has_host_root(w) && root_has(w, path, 0)) {
        return status_ok();
    }
    const char *name = strrchr(path, '/') + 1;
    (void)snprintf(directory, sizeof directory, "%.*s", (int)(name - 1 - path), path);
    if (strcmp(directory, w->directory) != 0 && directory_is_blocked(w, directory)) {
        return status_ok();
    }
    TRY(directory_enter(w, directory));
    if (unlinkat(w->directory_fd, name, 0) != 0 && errno == EISDIR) {
        return status_ok();
    }
    if (symlinkat(target, w->directory_fd, name) != 0 || !owner_set(w, name)) {
        return file_error(w->msg, STEP " create", path);
    }
    return status_ok();
}

/* Links a name in one directory to the same name in another. */
static struct status name_link(struct driver_layer_writer *w, const char *name, const char *from,
                               const char *to)
{
    char path[PATH_MAX], target[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%.*s", from, NAME_MAX, name);
    (void)snprintf(target, sizeof target, "%s/%.*s", to, NAME_MAX, name);
    return link_put(w, path, target);
}

static struct status library_note(struct driver_layer_writer *w, const char *name)
{
    for (size_t i = 0; i < w->libraries_count; i++) {
        if (strcmp(w->libraries[i], name) == 0) {
            return status_ok();
        }
    }
    const char *copy = arena_text(&w->arena, name, strlen(name));
    if (copy == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    w->libraries[w->libraries_count++] = copy;
    return status_ok();
}

static struct status spec_links_put(struct driver_layer_writer *w)
{
    for (size_t i = 0; i < w->spec->driver_links_count; i++) {
        const struct cell_mount *link = &w->spec->driver_links[i];
        const char *name = strrchr(link->target, '/') + 1;
        TRY(link_put(w, link->target, link->source));
        if (path_is_below(link->target, CELL_DRIVER_LIBRARIES)) {
            TRY(library_note(w, name));
        } else if (path_is_below(link->target, CELL_DRIVER_PROGRAMS)) {
            TRY(name_link(w, name, "/usr/bin", CELL_DRIVER_PROGRAMS));
        }
    }
    return status_ok();
}

/* ---- The image's own libcuda ---- */

struct compat {
    char names[COMPAT_LIBRARIES_MAX][NAME_MAX + 1];
    size_t count;
    unsigned long branch; /* the first number of its version */
};

static void compat_read(const struct driver_layer_writer *w, struct compat *out)
{
    AUTO_CLOSE int fd = root_find(w, COMPAT_DIRECTORY, O_DIRECTORY);
    DIR *list = fd >= 0 ? folders_list(fd, ".") : nullptr;
    if (list == nullptr) {
        return;
    }
    for (size_t seen = 0; seen < COMPAT_ENTRIES_MAX && out->count < COMPAT_LIBRARIES_MAX; seen++) {
        const struct dirent *e = readdir(list);
        if (e == nullptr) {
            break;
        }
        if (fnmatch("libcuda.so.*.*", e->d_name, 0) == 0) {
            out->branch = strtoul(e->d_name + strlen("libcuda.so."), nullptr, 10);
        }
        if (fnmatch("lib*.so*", e->d_name, 0) == 0) {
            (void)snprintf(out->names[out->count++], sizeof out->names[0], "%s", e->d_name);
        }
    }
    (void)closedir(list);
}

/* The libraries of a later branch take the names of the node's. */
static struct status compat_links_put(struct driver_layer_writer *w)
{
    struct compat compat = {.count = 0};
    if (w->spec->driver_branch == 0 || has_host_root(w)) {
        return status_ok();
    }
    compat_read(w, &compat);
    if (compat.branch <= w->spec->driver_branch) {
        return status_ok();
    }
    for (size_t i = 0; i < compat.count; i++) {
        TRY(name_link(w, compat.names[i], CELL_DRIVER_LIBRARIES, COMPAT_DIRECTORY));
        TRY(library_note(w, compat.names[i]));
    }
    return status_ok();
}

/* ---- The system's directory and the loader's cache ---- */

static struct status system_links_put(struct driver_layer_writer *w)
{
    const char *directory = "/usr/lib";
    if (root_has(w, ARCH_LIBRARY_DIRECTORY, O_DIRECTORY)) {
        directory = ARCH_LIBRARY_DIRECTORY;
    } else if (root_has(w, "/usr/lib64", O_DIRECTORY)) {
        directory = "/usr/lib64";
    }
    for (size_t i = 0; i < w->libraries_count; i++) {
        TRY(name_link(w, w->libraries[i], directory, CELL_DRIVER_LIBRARIES));
    }
    return status_ok();
}

/* Reads nothing unless the root has a regular file there: opening a device may have effects. */
static void cache_read(const struct driver_layer_writer *w, struct buffer *out)
{
    char path[32];
    struct stat st;
    AUTO_CLOSE int found = root_find(w, LOADER_CACHE_DIRECTORY "/" LOADER_CACHE_NAME, 0);
    if (found < 0 || fstat(found, &st) != 0 || !S_ISREG(st.st_mode)) {
        return;
    }
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", found);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || !file_read_all(fd, LOADER_CACHE_BYTES_MAX, out)) {
        out->size = 0;
    }
}

static struct status cache_write(struct driver_layer_writer *w, struct bytes cache)
{
    TRY(directory_enter(w, LOADER_CACHE_DIRECTORY));
    if (unlinkat(w->directory_fd, LOADER_CACHE_NAME, 0) != 0 && errno == EISDIR) {
        return status_ok();
    }
    if (!file_write_path(w->directory_fd, LOADER_CACHE_NAME, O_CREAT | O_EXCL, 0644, cache) ||
        !owner_set(w, LOADER_CACHE_NAME)) {
        return file_error(w->msg, STEP " write", LOADER_CACHE_NAME);
    }
    return status_ok();
}

static struct status cache_put(struct driver_layer_writer *w)
{
    const struct loader_libraries added = {CELL_DRIVER_LIBRARIES, w->libraries, w->libraries_count};
    struct buffer old = {}, cache = {};
    cache_read(w, &old);
    struct status s = loader_cache_add(bytes_of(old.data, old.size), added, &cache);
    if (status_is_ok(s)) {
        s = cache_write(w, bytes_of(cache.data, cache.size));
    } else if (s.code == STATUS_LIMIT) {
        s = status_fail(w->msg, s.code, STEP " the root's " LOADER_CACHE_NAME " is too large");
    }
    buffer_close(&old);
    buffer_close(&cache);
    return s;
}

/* ---- The whole layer ---- */

static struct status files_put(struct driver_layer_writer *w)
{
    TRY(spec_links_put(w));
    if (w->libraries_count == 0) {
        return status_ok();
    }
    TRY(compat_links_put(w));
    TRY(system_links_put(w));
    return cache_put(w);
}

static struct status layer_write(struct driver_layer_writer *w)
{
    const mode_t mask = umask(022);
    w->directory_fd = -1;
    const struct status s = files_put(w);
    cleanup_close(&w->directory_fd);
    arena_close(&w->arena);
    (void)umask(mask);
    return s;
}

struct status driver_layer_make(const struct cell_spec *spec, char out[static PATH_MAX],
                                struct errmsg *msg)
{
    char name[] = "driver.XXXXXX"; /* After a failed restore, the next cell has the same folder. */
    const char *root_path = spec->root[0] != '\0' ? spec->root : "/";
    AUTO_CLOSE int root = open(root_path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (root < 0) {
        return file_error(msg, STEP " open", root_path);
    }
    AUTO_CLOSE int layer = mkdtemp(name) != nullptr ? open(name, O_PATH | O_CLOEXEC) : -1;
    if (layer < 0 || !path_read(layer, out)) {
        return file_error(msg, STEP " create", "its layer");
    }
    struct driver_layer_writer w = {.spec = spec, .root = root, .layer = layer, .msg = msg};
    return layer_write(&w);
}

struct status driver_layer_write(const struct cell_spec *spec, int overlay_fd,
                                 const struct host_ids *ids, struct errmsg *msg)
{
    struct driver_layer_writer w = {
        .spec = spec, .root = overlay_fd, .layer = overlay_fd, .ids = ids, .msg = msg};
    return layer_write(&w);
}
