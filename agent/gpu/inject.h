/* Collects what a cell needs to use its GPUs: device nodes, the driver's files, read-only, and
 * variables.
 *
 * A device gets the entry of a CDI file (cdi.h) that agrees with the driver. Hooks are not run.
 * Without such an entry, a whole GPU gets the usual device nodes. Without a CDI file, or if its
 * libraries are gone, the driver's files are searched (driver_files.h). So only MIG instances need
 * a CDI file.
 *
 * Each file is mounted below CELL_DRIVER_FILES. Links give a library its names in
 * CELL_DRIVER_LIBRARIES, a program its name in CELL_DRIVER_PROGRAMS, and any other file its path.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_GPU_INJECT_H
#define AGENT_GPU_INJECT_H

#include "agent/cell/common/cell.h"
#include "agent/gpu/cdi.h"
#include "agent/gpu/driver_files.h"

struct gpu_wanted {
    const char *uuid;
    const char *index; /* as nvidia-ctk names it: "0", "0:1" */
    bool mig;
    bool has_minor;
    unsigned minor; /* A MIG instance has its parent's. */
};

/* Zeros mean no edits. The texts lie in the arena. */
struct gpu_edits {
    struct arena arena;
    struct cdi_edits edits;
    struct cdi_path *links; /* as in struct cdi_edits, but each leads to one of the mounts */
    size_t links_count;
    const char *libcuda;      /* its path on the host, or NULL */
    bool libraries, programs; /* whether their directories have links */
    uint32_t left_out;        /* files */
    /* The driver's branch, if an image may use a newer libcuda (cuda_compat.h); otherwise 0. */
    uint32_t compat_driver;
};

struct gpu_sources {
    const char *const *folders; /* of CDI files */
    size_t folders_count;
    const char *dev; /* NULL: /dev, where nodes are looked for without CDI files */
    struct driver_place driver;
};

/* Collects the nodes, files and variables for the wanted devices. NOT_FOUND (a device node or
 * libcuda is missing), UNSUPPORTED (a CDI file is needed, or a cell cannot open a device node),
 * LIMIT, NOMEM. Except for NOMEM, msg is "CAUSE; fix: WHAT TO RUN", and each part has less than 250
 * bytes. *out is written only on success. *skipped says why a CDI file was passed over, or is
 * empty. */
struct status gpu_inject(const struct gpu_sources *sources, const struct gpu_wanted *wanted,
                         size_t count, struct gpu_edits *out, struct errmsg *skipped,
                         struct errmsg *msg);
void gpu_edits_close(struct gpu_edits *e); /* zeros are fine */

/* Returns a value that changes with the driver's version, when its libcuda is removed, and when a
 * CDI file is added, changed or removed. It parses nothing. */
uint64_t gpu_sources_stamp(const struct gpu_sources *sources);

#endif
