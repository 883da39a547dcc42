/* Container Device Interface: files that say what a container needs to have a device
 * (github.com/cncf-tags/container-device-interface, SPEC.md; versions 0.3 to 0.8 and 1.x), as
 * nvidia-ctk writes them for GPUs.
 *
 * Of containerEdits we take deviceNodes, mounts and env. Hooks are programs to be run outside the
 * container, as root: none is run. The hooks create-symlinks and enable-cuda-compat are read as
 * data.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_GPU_CDI_H
#define AGENT_GPU_CDI_H

#include "common/arena.h"
#include "common/buffer.h"
#include "common/status.h"

#include <stdint.h>

enum {
    CDI_BYTES_MAX = 1 << 20, /* of a file */
    CDI_YAML_VALUES_MAX = 32768,
    CDI_FILES_MAX = 64,
    CDI_FOLDERS_MAX = 8,
    CDI_DEVICES_MAX = 512, /* of a file */
    CDI_LIST_MAX = 4096,   /* of any other list in a file */
    /* These four apply to the requested devices together. */
    CDI_NODES_MAX = 64,
    CDI_MOUNTS_MAX = 256,
    CDI_LINKS_MAX = 256,
    CDI_ENV_MAX = 64,
    CDI_TEXT_BYTES_MAX = 1024,
};

#define CDI_KIND_GPU "nvidia.com/gpu"

/* A path on the machine and its path in the container; both absolute. */
struct cdi_path {
    const char *outside, *inside;
};

struct cdi_edits {
    struct cdi_path *nodes; /* character devices */
    size_t nodes_count;
    struct cdi_path *mounts;
    size_t mounts_count;
    /* `inside` is the link, and `outside` its target, which may be relative. */
    struct cdi_path *links;
    size_t links_count;
    const char **env; /* KEY=VALUE */
    size_t env_count;
    bool cuda_compat; /* It has the hook enable-cuda-compat. */
    uint32_t hooks;   /* other than those two */
};

struct cdi_device {
    const char *name;
    struct cdi_edits edits;
};

/* One file; everything lies in the arena. */
struct cdi_spec {
    struct arena arena;
    const char *name; /* of the file */
    const char *kind;
    struct cdi_edits edits; /* of every device */
    struct cdi_device *devices;
    size_t devices_count;
};

/* Decodes a file's bytes; yaml says which language it is in. INVALID, LIMIT, UNSUPPORTED (another
 * version), NOMEM; msg begins with name. *out is written only on success. */
struct status cdi_parse(const char *name, struct bytes text, bool yaml, struct cdi_spec *out,
                        struct errmsg *msg);
void cdi_spec_close(struct cdi_spec *spec);

/* The files that describe GPUs. The specification prefers later files. */
struct cdi_files {
    struct cdi_spec specs[CDI_FILES_MAX];
    size_t count;
};

/* Reads the directories' files. Missing directories and broken files are skipped. *broken
 * describes the first broken file, or is empty. */
void cdi_files_init(struct cdi_files *files, const char *const *folders, size_t folders_count,
                    struct errmsg *broken);
void cdi_files_close(struct cdi_files *files);

/* Allocates empty lists with the capacity of the limits above. NOMEM. */
struct status cdi_edits_open(struct cdi_edits *edits, struct arena *a);
/* Copies the entries that `to` lacks into the arena. LIMIT, NOMEM. */
struct status cdi_edits_add(struct arena *a, struct cdi_edits *to, const struct cdi_edits *from,
                            struct errmsg *msg);

/* Returns the last component of a path. */
const char *cdi_base_name(const char *path);

/* Returns a hash of the names, sizes, times and inodes of the directories' CDI files. */
uint64_t cdi_stamp(const char *const *folders, size_t folders_count);

#endif
