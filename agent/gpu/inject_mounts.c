/* The driver's libraries, programs and other files in a GPU cell.
 *
 * A link becomes another mount of its target. The dynamic loader identifies a library by its inode,
 * so it loads the library once. All libraries share a directory, so only base names matter. */
#include "agent/gpu/inject_internal.h"
#include "agent/gpu/soname.h"
#include "common/cleanup.h"

#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

enum { LINK_DEPTH_MAX = 8 };

static bool is_library(const char *path)
{
    const char *name = cdi_base_name(path), *dot = strrchr(name, '.');
    return strstr(name, ".so.") != NULL || (dot != NULL && strcmp(dot, ".so") == 0);
}

/* Returns the cell's directory for a library or a program, and NULL for any other file. */
static const char *directory_of(const char *inside)
{
    const bool program = strstr(inside, "/bin/") != NULL || strstr(inside, "/sbin/") != NULL;
    return is_library(inside) ? INJECT_LIBRARIES : program ? INJECT_PROGRAMS : NULL;
}

/* After a driver upgrade, a cell without an image finds the new files in the node's /usr. */
const char *inject_mounts_find_missing(const struct cdi_edits *edits, bool host_root)
{
    for (size_t i = 0; i < edits->mounts_count; i++) {
        const struct cdi_path *m = &edits->mounts[i];
        struct stat st;
        if (directory_of(m->inside) != NULL && !(host_root && inject_root_shows(m->outside)) &&
            (stat(m->outside, &st) != 0 || !S_ISREG(st.st_mode))) {
            return m->outside;
        }
    }
    return NULL;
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
    uint8_t *bytes = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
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

struct placer {
    struct gpu_edits *e;
    struct cdi_path libraries[CDI_MOUNTS_MAX]; /* under the names that the CDI file gives them */
    size_t libraries_count;
};

static const struct cdi_path *mount_find(const struct gpu_edits *e, const char *name)
{
    return inject_path_find(e->edits.mounts, e->edits.mounts_count, name);
}

static struct status mount_add(struct gpu_edits *e, const char *outside, const char *directory,
                               const char *name)
{
    char inside[PATH_MAX];
    (void)snprintf(inside, sizeof inside, "%s/%s", directory, cdi_base_name(name));
    return mount_find(e, name) != NULL
               ? status_ok()
               : inject_path_add(&e->arena, e->edits.mounts, &e->edits.mounts_count,
                                 (struct cdi_path){outside, inside});
}

static struct status mount_place(struct placer *p, struct cdi_path m)
{
    struct gpu_edits *e = p->e;
    char real[PATH_MAX], soname[SONAME_BYTES] = "";
    const char *directory = directory_of(m.inside);
    const bool library = is_library(m.inside);
    /* A daemon's socket exists only while the daemon runs. */
    if (realpath(m.outside, real) == NULL || (library && !library_read(real, soname))) {
        e->left_out++;
        return status_ok();
    }
    m.outside = real;
    if (directory == NULL) {
        return inject_path_add(&e->arena, e->files, &e->files_count, m);
    }
    e->libraries = e->libraries || library;
    e->programs = e->programs || !library;
    TRY(library ? inject_path_add(&e->arena, p->libraries, &p->libraries_count, m) : status_ok());
    return mount_add(e, real, directory, soname[0] != '\0' ? soname : m.inside);
}

/* Follows links to a library or a program. Returns its path on the host, or NULL. */
static const char *target_find(const struct placer *p, const char *name)
{
    const struct cdi_edits *edits = &p->e->edits;
    for (size_t depth = 0; depth < LINK_DEPTH_MAX && name != NULL; depth++) {
        const struct cdi_path *m = mount_find(p->e, name);
        m = m != NULL ? m : inject_path_find(p->libraries, p->libraries_count, name);
        if (m != NULL) {
            return m->outside;
        }
        m = inject_path_find(edits->links, edits->links_count, name);
        name = m != NULL ? m->outside : NULL;
    }
    return NULL;
}

static struct status alias_add(struct placer *p, const char *name, const char *target)
{
    const char *outside = target_find(p, target), *directory = directory_of(name);
    if (outside == NULL || directory == NULL || mount_find(p->e, name) != NULL) {
        return status_ok();
    }
    if (p->e->edits.mounts_count >= INJECT_MOUNTS_MAX) {
        p->e->left_out++;
        return status_ok();
    }
    return mount_add(p->e, outside, directory, name);
}

struct status inject_mounts_place(struct gpu_edits *e)
{
    struct placer p = {.e = e};
    const size_t count = e->edits.mounts_count;
    e->files = arena_zalloc(&e->arena, count, sizeof *e->files);
    if (e->files == NULL) {
        return status_of(STATUS_NOMEM);
    }
    /* Each entry gives at most one mount, so the list can be rewritten in place. */
    e->edits.mounts_count = 0;
    for (size_t i = 0; i < count; i++) {
        TRY(mount_place(&p, e->edits.mounts[i]));
    }
    /* `cc -lcuda` needs this link, which older toolkits do not list. */
    TRY(alias_add(&p, "libcuda.so", "libcuda.so.1"));
    for (size_t i = 0; i < e->edits.links_count; i++) {
        TRY(alias_add(&p, e->edits.links[i].inside, e->edits.links[i].outside));
    }
    for (size_t i = 0; i < p.libraries_count; i++) {
        TRY(alias_add(&p, p.libraries[i].inside, p.libraries[i].inside));
    }
    e->libcuda = mount_find(e, "libcuda.so") != NULL && mount_find(e, "libcuda.so.1") != NULL;
    return status_ok();
}
