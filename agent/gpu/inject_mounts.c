/* The driver's libraries, programs and other files in a GPU cell, and the links to them. All
 * libraries share a directory, so only their base names matter. */
#include "agent/gpu/inject_internal.h"
#include "agent/gpu/soname.h"
#include "common/cleanup.h"
#include "common/folders.h"

#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

enum { LINK_DEPTH_MAX = 8 };

/* ---- Kinds of files ---- */

static bool is_library(const char *path)
{
    const char *name = cdi_base_name(path), *dot = strrchr(name, '.');
    return strstr(name, ".so.") != nullptr || (dot != nullptr && strcmp(dot, ".so") == 0);
}

/* Returns the cell's directory for a library or a program, and NULL for any other file. */
static const char *directory_of(const char *inside)
{
    if (is_library(inside)) {
        return CELL_DRIVER_LIBRARIES;
    }
    const bool is_program =
        strstr(inside, "/bin/") != nullptr || strstr(inside, "/sbin/") != nullptr;
    return is_program ? CELL_DRIVER_PROGRAMS : nullptr;
}

const char *inject_mounts_find_missing(const struct cdi_edits *edits)
{
    for (size_t i = 0; i < edits->mounts_count; i++) {
        const struct cdi_path *m = &edits->mounts[i];
        struct stat st;
        if (directory_of(m->inside) != nullptr &&
            (stat(m->outside, &st) != 0 || !S_ISREG(st.st_mode))) {
            return m->outside;
        }
    }
    return nullptr;
}

/* Reads the library's DT_SONAME, which may be empty. Returns false for a 32-bit library, which
 * would take the name of its 64-bit counterpart. */
static bool library_read(const char *path, char name[static SONAME_BYTES])
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat st;
    name[0] = '\0';
    if (fd < 0 || fstat(fd, &st) != 0 || st.st_size < EI_NIDENT) {
        return true;
    }
    uint8_t *bytes = mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (bytes == MAP_FAILED) {
        return true;
    }
    if (!soname_of(bytes_of(bytes, (size_t)st.st_size), name)) {
        name[0] = '\0';
    }
    const bool usable = memcmp(bytes, ELFMAG, SELFMAG) != 0 || bytes[EI_CLASS] != ELFCLASS32;
    (void)munmap(bytes, (size_t)st.st_size);
    return usable;
}

/* The cell has directories of its own there. */
static bool is_reserved(const char *path)
{
    static const char *const own[] = {"/proc", "/dev", "/sys", "/tmp", CELL_SECRETS_FOLDER};
    for (size_t i = 0; i < countof(own); i++) {
        if (path_is_within(path, own[i])) {
            return true;
        }
    }
    return path_is_within(CELL_DRIVER_FILES, path);
}

/* A cell opens its sources as the agent's user, but without capabilities on the host. A daemon
 * may keep its socket in a directory that only its own user can search. */
static bool is_reachable(const char *source)
{
    for (const char *at = strchr(source + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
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

/* ---- Links ---- */

static const struct cdi_path *link_find(const struct gpu_edits *e, const char *directory,
                                        const char *name)
{
    for (const struct cdi_path *link = e->links; link < e->links + e->links_count; link++) {
        if (path_is_below(link->inside, directory) &&
            strcmp(link->inside + strlen(directory) + 1, name) == 0) {
            return link;
        }
    }
    return nullptr;
}

/* Links DIRECTORY/name to the target, unless that name is taken. */
static struct status link_add(struct gpu_edits *e, const char *directory, const char *name,
                              const char *target)
{
    char path[PATH_MAX];
    if (link_find(e, directory, name) != nullptr) {
        return status_ok();
    }
    if (e->links_count == CELL_DRIVER_LINKS_MAX) {
        return status_of(STATUS_LIMIT);
    }
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    return inject_path_add(&e->arena, e->links, &e->links_count, (struct cdi_path){target, path});
}

static bool is_linked_against(const char *short_name)
{
    static const char *const names[] = {"libcuda.so", "libnvidia-ml.so", "libnvcuvid.so",
                                        "libnvidia-encode.so", "libnvidia-opticalflow.so"};
    for (size_t i = 0; i < countof(names); i++) {
        if (strcmp(short_name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* A library has its file's name, and the name that the loader asks for. Some have NAME.so too. */
static struct status library_links_add(struct gpu_edits *e, const char *name, const char *soname,
                                       const char *target)
{
    char short_name[NAME_MAX + 1];
    const char *version = strstr(name, ".so.");
    e->libraries = true;
    TRY(link_add(e, CELL_DRIVER_LIBRARIES, name, target));
    if (soname[0] != '\0') {
        TRY(link_add(e, CELL_DRIVER_LIBRARIES, soname, target));
    }
    if (version == nullptr) {
        return status_ok();
    }
    (void)snprintf(short_name, sizeof short_name, "%.*s.so", (int)(version - name), name);
    return is_linked_against(short_name) ? link_add(e, CELL_DRIVER_LIBRARIES, short_name, target)
                                         : status_ok();
}

static struct status file_links_add(struct gpu_edits *e, const char *path, const char *target)
{
    TRY(link_add(e, "", path + 1, target));
    /* The driver looks for its sockets in /var/run, which not every root links to /run. */
    return path_is_below(path, "/run") ? link_add(e, "/var", path + 1, target) : status_ok();
}

/* Follows the CDI file's links to a name in the directory. Returns the mount's path, or NULL. */
static const char *target_find(const struct gpu_edits *e, const char *directory, const char *name)
{
    for (size_t depth = 0; depth < LINK_DEPTH_MAX; depth++) {
        const struct cdi_path *link = link_find(e, directory, cdi_base_name(name));
        if (link != nullptr) {
            return link->outside;
        }
        link = inject_path_find(e->edits.links, e->edits.links_count, name);
        if (link == nullptr) {
            return nullptr;
        }
        name = link->outside;
    }
    return nullptr;
}

static struct status cdi_links_add(struct gpu_edits *e)
{
    for (size_t i = 0; i < e->edits.links_count; i++) {
        const struct cdi_path *link = &e->edits.links[i];
        const char *directory = directory_of(link->inside);
        const char *target =
            directory != nullptr ? target_find(e, directory, link->outside) : nullptr;
        if (target != nullptr) {
            TRY(link_add(e, directory, cdi_base_name(link->inside), target));
        }
    }
    return status_ok();
}

/* ---- Mounts ---- */

/* A mount cannot lie in another, which is read-only. */
static bool overlaps(const struct gpu_edits *e, const char *target)
{
    for (size_t i = 0; i < e->edits.mounts_count; i++) {
        const char *other = e->edits.mounts[i].inside;
        if (path_is_within(target, other) || path_is_within(other, target)) {
            return true;
        }
    }
    return false;
}

static struct status mount_place(struct gpu_edits *e, struct cdi_path m)
{
    char real[PATH_MAX], target[PATH_MAX], soname[SONAME_BYTES] = "";
    const char *name = cdi_base_name(m.inside);
    const bool library = is_library(m.inside);
    const bool is_other = directory_of(m.inside) == nullptr;
    (void)snprintf(target, sizeof target, CELL_DRIVER_FILES "%s", m.inside);
    /* A daemon's socket exists only while the daemon runs. */
    if (realpath(m.outside, real) == nullptr || !is_reachable(real) || overlaps(e, target) ||
        (is_other && is_reserved(m.inside)) || (library && !library_read(real, soname))) {
        e->left_out++;
        return status_ok();
    }
    TRY(inject_path_add(&e->arena, e->edits.mounts, &e->edits.mounts_count,
                        (struct cdi_path){real, target}));
    if (library) {
        return library_links_add(e, name, soname, target);
    }
    if (is_other) {
        return file_links_add(e, m.inside, target);
    }
    e->programs = true;
    return link_add(e, CELL_DRIVER_PROGRAMS, name, target);
}

static const char *libcuda_find(const struct gpu_edits *e)
{
    const struct cdi_path *link = link_find(e, CELL_DRIVER_LIBRARIES, "libcuda.so.1");
    for (size_t i = 0; link != nullptr && i < e->edits.mounts_count; i++) {
        if (strcmp(e->edits.mounts[i].inside, link->outside) == 0) {
            return e->edits.mounts[i].outside;
        }
    }
    return nullptr;
}

struct status inject_mounts_place(struct gpu_edits *e)
{
    const size_t count = e->edits.mounts_count;
    e->links = arena_zalloc(&e->arena, CELL_DRIVER_LINKS_MAX, sizeof *e->links);
    if (e->links == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    /* Each entry gives at most one mount, so the list can be rewritten in place. */
    e->edits.mounts_count = 0;
    for (size_t i = 0; i < count; i++) {
        TRY(mount_place(e, e->edits.mounts[i]));
    }
    TRY(cdi_links_add(e));
    e->libcuda = libcuda_find(e);
    return status_ok();
}
