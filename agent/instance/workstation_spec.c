#include "agent/instance/workstation_spec.h"

#include "common/manifest/root.h"
#include "common/manifest/sizes.h"
#include "common/runner/workstation.h"
#include "proto/holds.h"

enum {
    INODE_BYTES = 1280, /* the kernel's memory for a file in a tmpfs */
    SHM_ONE_IN = 16,    /* the least part of the files' memory for /dev/shm */
    INODES_ONE_IN = 16, /* the least part of a tmpfs's memory for its inodes */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

bool workstation_spec_applies(const struct start *s)
{
    return s->hold == HOLD_EXEC && spec_has_workstations(s->spec);
}

static void files_bound(struct cell_spec *spec)
{
    const uint64_t shm = cell_shm_bytes(spec);
    uint64_t left = spec->memory_bytes - workstation_reserve_bytes(spec->memory_bytes);
    if (spec->root_disk[0] == '\0') {
        const uint64_t tmp = left - left / SHM_ONE_IN;
        spec->tmp_bytes = smaller(spec->tmp_bytes, tmp - tmp / INODES_ONE_IN);
        spec->tmp_inodes = smaller(cell_tmp_inodes(spec), (tmp - spec->tmp_bytes) / INODE_BYTES);
        left -= spec->tmp_bytes + spec->tmp_inodes * INODE_BYTES;
    }
    spec->shm_bytes = smaller(shm, left - left / INODES_ONE_IN);
}

void workstation_spec_fill(struct cell_spec *spec, const struct function_spec *f)
{
    spec->workstation = 1;
    spec->interfaces = 1;
    spec->tmp_exec = f->tmp_exec || (f->sizes_omitted & SIZE_TMP_EXEC) != 0;
    files_bound(spec);
}
