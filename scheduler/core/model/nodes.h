/* Nodes as the leader sees them. */
#ifndef SCHEDULER_CORE_MODEL_NODES_H
#define SCHEDULER_CORE_MODEL_NODES_H

#include "common/build_version.h"
#include "common/wall.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/core/model/image_chains.h"
#include "scheduler/core/nodes/isolation.h"
#include "scheduler/core/scaling/claims.h"
#include "scheduler/core/scaling/drain.h"

enum {
    NODE_ADDRESS_BYTES = 256,
    NODE_IMAGES_MAX = 32,
    NODE_INSTANCES_MAX = 4096, /* as an agent runs at most: AGENT_INSTANCES_MAX */
    NODE_GVISOR_BYTES = 16,
    NODE_GVISOR_WHY_BYTES = 256,
    NODE_IMAGES_WHY_BYTES = 128,
    NODE_ENCRYPTION_BYTES = 16,
    NODE_ENCRYPTION_TEXT_BYTES = 256,
    NODE_CELLS_WHY_BYTES = 384,
};

/* How the node protects user data on its disk, as in node_register. */
struct node_encryption {
    char method[NODE_ENCRYPTION_BYTES]; /* empty until its agent registers */
    char why[NODE_ENCRYPTION_TEXT_BYTES];
    char plaintext[NODE_ENCRYPTION_TEXT_BYTES];
};

enum { NODE_DISK_PATH_BYTES = 256 };

struct node {
    char name[NAME_BYTES_MAX + 1];
    uint64_t peer;   /* 0: not connected */
    bool registered; /* has reported under this term */
    bool silent;     /* it gets no new work, and its instances are replaced: node_events.h */
    bool lost;
    bool agent_stops;                /* its agent has announced its exit */
    bool answers_former;             /* as in node_register */
    uint32_t reads;                  /* the highest version that its agent speaks; 0: not known */
    char build[BUILD_VERSION_BYTES]; /* of its last agent; empty: not known */
    const struct architecture *architecture; /* of its last registration; NULL: not known */
    bool refused;                            /* for that architecture: node_architecture.h */
    uint64_t boot;
    uint64_t routed_us;              /* when a gateway last had work for it; 0: never */
    bool dials;                      /* it was last told to connect to the gateways */
    uint64_t gateways_told;          /* core.gateways_changes, as its agent knows it */
    char gateways[REASON_BYTES_MAX]; /* that its agent is connected to, as a comma list */
    uint64_t seen_us;                /* when its lease began */
    bool redials;                    /* its agent gave up the connection while the leader paused */
    bool admitted;                   /* the catalog has it */
    bool admission_waits;            /* for room among the changes in flight */
    bool counted;                    /* in core.nodes_reported */
    uint32_t mode;                   /* the catalog's: enum node_mode */
    struct wheel_entry lease, look;
    struct fleet_node *placed;
    struct instance *instances;
    uint32_t instances_count;
    uint32_t stopping;    /* of them */
    struct stray *strays; /* instances that were told to stop without being adopted */
    struct capacity_scope scope;
    struct node *skipped_next; /* while scale.c looks for a node that is not reserved */
    uint32_t cpu_millis;
    uint64_t memory_bytes;
    struct arena claims_arena, labels_arena;
    struct pair *claims; /* the labels that its agent reports */
    struct pair *labels; /* the labels that count: label_updates.h */
    size_t claims_count, labels_count;
    struct name reserved_for; /* a namespace (reserved_nodes.h); empty: all share the node */
    uint32_t processors;      /* of its machine; 0: not known */
    struct instance *wave;    /* the starts that need those processors */
    uint64_t overbooked_us;   /* since when more than its CPU is at work; 0: not so */
    bool egress;              /* can give instances a network */
    bool clock_told;
    int64_t clock_ms; /* what its clock is ahead of this process's monotonic one */
    /* the address where other agents get snapshots and images from it; "": nowhere */
    char address[NODE_ADDRESS_BYTES];
    char no_cells[NODE_CELLS_WHY_BYTES];   /* as in node_register */
    char no_images[NODE_IMAGES_WHY_BYTES]; /* why it cannot mount images; empty: it can */
    bool writable_root;                    /* these two as in node_register */
    char writable_root_why[NODE_CELLS_WHY_BYTES];
    /* images that instances have run in since its agent began */
    struct digest images[NODE_IMAGES_MAX];
    uint32_t images_count;             /* of them all; only the last ones are kept */
    struct prefetch_order *prefetches; /* scaling/prefetch.h */
    struct node_chains chains;
    struct arena gpu_arena;
    struct gpu_inventory gpu; /* the last one; what it points to is in gpu_arena */
    bool gpu_said;            /* the agent has reported GPUs; false while the node is lost */
    uint32_t cards_max;       /* the most physical GPUs that its agents have reported */
    struct arena snapshots_arena;
    struct snapshot_inventory snapshots; /* the last one; what it points to is in the arena */
    /* the agent has reported snapshots; false while the node is lost */
    bool snapshots_said;
    uint64_t snapshots_term, snapshots_peer; /* of the last inventory that came to a leader */
    bool walls_known;   /* an agent has registered, and named the walls that it does without */
    bool interruptible; /* as in node_register */
    char egress_why[NODE_CELLS_WHY_BYTES];   /* as in heartbeat */
    char walls_not_needed[WALLS_TEXT_BYTES]; /* "landlock, cgroup_io" */
    char python[8];                          /* MAJOR.MINOR; empty: not known */
    char gvisor[NODE_GVISOR_BYTES];          /* the platform of runsc; empty: none */
    char gvisor_why[NODE_GVISOR_WHY_BYTES];
    /* An instance has ended, at that time, and the agent has not reported its devices clean since,
     * or a CUDA check is pending. The devices are expected to be usable in a moment. */
    bool gpu_unchecked;
    uint64_t gpu_doubt_us;
    struct arena volumes_arena;
    struct volume_inventory volumes; /* the last one; what it points to is in the arena */
    struct disk_report disk;         /* the last report; zeros if the agent sends none */
    char disk_path[NODE_DISK_PATH_BYTES];
    struct node_isolation isolation;
    struct node_encryption encryption;
    struct drain drain;
    uint64_t agent_clock_us; /* as in its last heartbeat or registration */
    struct heartbeat beat;   /* the last one, without its lists */
    struct meter *meter;     /* usage_levels.h; may be NULL */
    uint64_t counted_term;   /* the last term in which it was lost with counted instances */
    UT_hash_handle hh;
};

/* An instance that its node has reported, and that the leader does not know. */
struct stray {
    struct id128 id;
    struct name function;
    UT_hash_handle hh;
};

struct node *node_find(const struct core *c, const char *name);
/* A round looks at the node's drain, isolation checks and CPU by then; 0: the next one. */
void node_look_at(struct core *c, struct node *n, uint64_t due_us);
/* Borrows from the node. pools/pool_template.c must keep each field that this reads. */
struct fleet_facts node_facts(const struct core *c, const struct node *n);
/* Tells placement what the node is now. Follows each change of its state, labels or GPUs at once:
 * placement borrows them. */
void node_describe(struct core *c, struct node *n);
/* Follow what the catalog says of one node, or of all. */
void node_sync(struct core *c, const char *name);
void nodes_sync(struct core *c);
/* Lists up to max ready nodes from which others can fetch it: name and address, borrowed from the
 * nodes. turn spreads who is first. Returns how many. */
size_t nodes_with(const struct core *c, enum fleet_stock kind, const struct digest *id,
                  uint64_t turn, struct pair *out, size_t max);
bool node_ready(const struct node *n);
/* Says what waits for a silent node, and for how long. False: it is not silent. */
bool node_silence_explain(struct core_time now, const struct node *n, char out[REASON_BYTES_MAX]);
/* Whether the node can also start instances. Those that its agent has adopted serve either way. */
bool node_starts_cells(const struct node *n);
/* Whether the agent has tried to start a cell, and failed. */
bool node_cells_fail(const struct node *n);
/* Whether the agent has yet to say if gVisor works. */
bool node_probes_gvisor(const struct node *n);
/* Whether all that a new instance leaves on the node's disk is encrypted, provided that the cluster
 * has a key. */
bool node_encrypts(const struct node *n);
/* Returns the node whose agent the peer is; NULL when it is none, or when a newer connection took
 * over. */
struct node *node_of_peer(const struct core *c, uint64_t peer);
/* An instance runs on the node, or has ended there: its agent must say anew that it holds
 * nothing. */
void drain_changed(struct node *n);
bool node_has_label(const struct node *n, const struct pair *label);
/* Computes the node's labels from the catalog and its claims, and adds node=NAME, also beside
 * another value of that key. node_describe must follow. */
void label_updates_follow(const struct core *c, struct node *n);
/* Takes the node's admission, mode and labels from the catalog. */
void node_follow_catalog(struct core *c, struct node *n);
/* Follows an instance that the agent reports and the leader does not track, until it has ended. */
void strays_note(struct node *n, const struct instance_report *r);
void strays_clear(struct node *n);

#endif
