/* Collects what a cell needs to use its GPUs: device nodes, the driver's libraries and programs,
 * read-only, and variables.
 *
 * Each device gets the entry of a CDI file (cdi.h) that agrees with the driver. Hooks are not run.
 * Instead, each library is mounted in INJECT_LIBRARIES under all of its names, and each program in
 * INJECT_PROGRAMS. Other files keep their paths (inject_root.h).
 *
 * Without CDI files, a GPU has the usual device nodes: nvidiactl, nvidia-uvm and nvidiaN. MIG
 * instances and images need a CDI file.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_GPU_INJECT_H
#define AGENT_GPU_INJECT_H

#include "agent/gpu/cdi.h"

#define INJECT_LIBRARIES "/run/skep-gpu/lib"
#define INJECT_PROGRAMS "/run/skep-gpu/bin"

/* Libraries get further names only up to this number of mounts, so that a cell keeps enough mounts
 * for its layers and volumes. */
enum { INJECT_MOUNTS_MAX = 200 };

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
    struct cdi_path *files; /* the mounts that are neither libraries nor programs */
    size_t files_count;
    bool mig_by_index;        /* Only the UUID that CUDA sees proves that the entry is right. */
    bool libcuda;             /* INJECT_LIBRARIES has libcuda.so and libcuda.so.1. */
    bool libraries, programs; /* the folders above are there */
    uint32_t left_out;        /* mounts */
    /* The driver's branch, if an image may use a newer libcuda (cuda_compat.h); otherwise 0. */
    uint32_t compat_driver;
};

struct gpu_sources {
    const char *const *folders; /* of CDI files */
    size_t folders_count;
    const char *dev; /* NULL: /dev, where nodes are looked for without CDI files */
    bool host_root;  /* The cell has the node's root and its driver, not an image. */
};

/* Collects the nodes, libraries and variables for the wanted devices. NOT_FOUND (a device node is
 * missing, or the CDI files are stale), UNSUPPORTED (a CDI file is needed, or a cell cannot open a
 * device node), LIMIT, NOMEM. Except for NOMEM, msg is "CAUSE; fix: WHAT TO RUN", and each part has
 * less than 250 bytes. *out is written only on success. *broken is set as by cdi_files_init. */
NODISCARD struct status gpu_inject(const struct gpu_sources *sources,
                                   const struct gpu_wanted *wanted, size_t count,
                                   struct gpu_edits *out, struct errmsg *broken,
                                   struct errmsg *msg);
void gpu_edits_close(struct gpu_edits *e); /* zeros are fine */

/* Returns whether a readable CDI file describes GPUs, and the libraries and programs that they
 * share exist. Functions with an image need that. It parses the files. */
bool gpu_has_cdi(const struct gpu_sources *sources);
/* Returns a value that changes when a CDI file is added, changed or removed. It parses nothing. */
uint64_t gpu_cdi_stamp(const struct gpu_sources *sources);

#endif
