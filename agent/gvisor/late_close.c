#include "agent/gvisor/late_close.h"

#include "common/cleanup.h"

#include <fcntl.h>
#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

/* Reads the mount table, since a shared volume's directory may not exist yet. */
static bool is_on_moosefs(const char *path)
{
    FILE *table = setmntent("/proc/self/mounts", "re");
    bool found = false;
    if (table == nullptr) {
        return false;
    }
    /* A later mount on a prefix of the path hides the earlier ones. */
    for (const struct mntent *m = getmntent(table); m != nullptr; m = getmntent(table)) {
        const size_t size = strcmp(m->mnt_dir, "/") == 0 ? 0 : strlen(m->mnt_dir);
        if (size > 0 && strncmp(path, m->mnt_dir, size) == 0 &&
            (path[size] == '/' || path[size] == '\0')) {
            found = strcmp(m->mnt_type, "fuse.mfs") == 0 ||
                    (strcmp(m->mnt_type, "fuse") == 0 && strncmp(m->mnt_fsname, "mfs", 3) == 0);
        }
    }
    (void)endmntent(table);
    return found;
}

/* Starting runsc to list its flags takes longer, and its version's form depends on the packager. */
static bool runsc_has_directfs(const char *runsc)
{
    struct stat st;
    AUTO_CLOSE int fd = open(runsc, O_RDONLY | O_CLOEXEC);
    void *program = fd >= 0 && fstat(fd, &st) == 0
                        ? mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0)
                        : MAP_FAILED;
    if (program == MAP_FAILED) {
        return false;
    }
    const bool has = memmem(program, (size_t)st.st_size, "directfs", strlen("directfs")) != nullptr;
    (void)munmap(program, (size_t)st.st_size);
    return has;
}

struct status late_close_check(const struct cell_spec *spec, struct errmsg *msg)
{
    const uint32_t both = CELL_VOLUME_NAMESPACE | CELL_VOLUME_WRITE;
    for (const struct cell_mount *m = spec->mounts; m < spec->mounts + spec->mounts_count; m++) {
        if ((m->volume & both) == both && is_on_moosefs(m->source) &&
            !runsc_has_directfs(spec->runsc)) {
            return status_fail(msg, STATUS_UNSUPPORTED,
                               "volume %.80s: this node's runsc cannot write to MooseFS safely; "
                               "install runsc 20240729 or later, or set write: no",
                               m->target);
        }
    }
    return status_ok();
}
