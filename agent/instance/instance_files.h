/* What an instance is made of: the cell's specification, in memory, since it has the function's
 * environment, and the facts that a later agent needs to adopt the instance, in its folder.
 *
 *     DATA/instances/ID/    0700
 *         meta.json         struct instance_meta
 *         attempts          agent/instance/attempt_file.h
 *         cell.pid, cell.sock, log, exit.json   skep-cell's
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_INSTANCE_INSTANCE_FILES_H
#define AGENT_INSTANCE_INSTANCE_FILES_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/logring.h"
#include "agent/gpu/inject.h"
#include "agent/volume/volume_store.h"
#include "common/buffer.h"
#include "common/function/layer_kind.h"
#include "common/ids.h"
#include "common/manifest/sizes.h"
#include "common/status.h"
#include "common/wall.h"
#include "proto/holds.h"
#include "proto/message.h"

enum { INSTANCE_META_BYTES_MAX = 16384, INSTANCE_PATH_BYTES_MAX = 4096 };

struct instance_meta {
    struct id128 instance;
    struct digest revision;
    struct name function;
    uint32_t concurrency;
    uint32_t cpu_millis;
    uint32_t cpu_limit_millis; /* as in function_spec */
    bool code_apart;           /* spec_code_is_apart */
    bool tmp_exec;             /* only for advice, and not in meta.json */
    uint64_t memory_bytes;
    uint64_t timeout_ms;
    uint64_t stop_grace_ms;           /* from SIGTERM to SIGKILL */
    char cgroup[256];                 /* empty: without */
    uint32_t uid;                     /* as in cell_spec; 0 in files that lack it */
    bool restored;                    /* made from a snapshot: its runner must hear RESTORED */
    struct digest image;              /* zero: without */
    struct digest layers[LAYERS_MAX]; /* zero from layers_count on */
    uint8_t layer_kinds[LAYERS_MAX];  /* enum layer_kind */
    size_t layers_count;
    char gpus[GPUS_MAX][GPU_TEXT_BYTES]; /* uuids of the devices that the instance holds */
    size_t gpus_count;
    uint32_t gpu_share_millis; /* of its device; 0: it holds its devices whole */
    struct volume_ids volumes;
    uint32_t hold;    /* enum hold_kind */
    uint64_t idle_ms; /* the sandbox.idle of a held instance */
};

/* Sets the cell's limits of memory, CPU and /tmp. */
void instance_sizes_fill(struct cell_spec *spec, const struct function_spec *f,
                         struct node_size node);

#define INSTANCE_RESOLV_FILE "/etc/resolv.conf"

/* The places of everything that a cell is made of. */
struct instance_place {
    const char *code;          /* folder of the unpacked revision */
    const char *runners;       /* folder of the runners */
    const char *etc;           /* as in cell_spec, or NULL */
    const char *root;          /* root file system, or NULL */
    const struct pair *layers; /* each one's key and directory, from top to bottom */
    size_t layers_count;
    const char *node;          /* hostname of the cell */
    const char *cgroup;        /* as in cell_spec; empty: without */
    wall_set walls_not_needed; /* as in cell_spec */
    uint64_t io_bps;
    struct node_size node_size;
    const char *netns;  /* as in cell_spec; NULL or empty: one of the cell's own */
    const char *resolv; /* file that is its /etc/resolv.conf; NULL or empty: none */
    const char *runsc;  /* as in cell_spec; NULL or empty: a native cell */
    const char *platform;
    const struct gpu_edits *gpu;      /* for its GPUs; NULL: none */
    bool park;                        /* the runner is to say when it is ready for a snapshot */
    bool cpu_later;                   /* as in cell_spec */
    bool restore;                     /* process 1 is made from a snapshot */
    bool secrets_follow;              /* as in cell_spec */
    bool secrets_watched;             /* likewise */
    const struct cell_mount *volumes; /* its volumes and scratch disk */
    size_t volumes_count;
    bool gpu_files;                      /* as in instance_own */
    uint64_t file_bytes_max;             /* as in cell_spec */
    const struct logring_seal *log_seal; /* NULL: its log is plain */
    bool writable_root;                  /* this and the rest: as in cell_spec */
    const char *root_disk;               /* or NULL */
    uint32_t id_ranges_first, id_ranges_count;
    struct cell_mount *root_layers, *step_mounts;
    size_t root_layers_count, step_mounts_count;
};

/* Whether a snapshot depends on each file that its instance has used in the volume. The cache of
 * GPU kernels names its many files by their content. */
bool spec_watches_volume(const struct volume_use *v);
/* Whether its cell has the folder for secrets. */
bool spec_has_secret_files(const struct function_spec *spec);

void instance_meta_of(const struct start *s, const char *cgroup, struct instance_meta *out);

/* Writes meta.json into the folder, which is there, and the specification to a memory file, which
 * the caller closes. INVALID, LIMIT (with what is wrong), NOMEM, IO. */
struct status instance_files_write(const char *folder, const struct start *s,
                                   const struct instance_place *place,
                                   const struct instance_meta *meta, int *spec_fd,
                                   struct errmsg *msg);
/* Writes FOLDER/meta.json alone. NOMEM, IO. */
struct status instance_meta_write(const char *folder, const struct instance_meta *meta,
                                  struct errmsg *msg);
/* Reads FOLDER/meta.json. NOT_FOUND, IO, CORRUPT. */
struct status instance_meta_read(const char *folder, struct instance_meta *out, struct errmsg *msg);

/* Encode and decode the text of meta.json. NOMEM; CORRUPT names what is wrong. */
struct status instance_meta_encode(const struct instance_meta *m, struct buffer *json);
struct status instance_meta_decode(struct bytes json, struct instance_meta *out,
                                   struct errmsg *msg);

/* The name of the agent's own instances that check a cell or a GPU. They run no user's code. */
#define INSTANCE_CHECK_NAME "skep-check"
bool instance_meta_is_check(const struct instance_meta *m);

#endif
