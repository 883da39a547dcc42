/* The nodes as placement sees them, what instances hold of them, and where the next instance goes.
 * The owner tells every change when it happens; a decision then looks at a few nodes, however many
 * there are.
 *
 *     fleet_node_add -> fleet_node_describe (again at each change) -> fleet_node_remove
 *     fleet_group_new -> fleet_group_ask -> fleet_choose -> fleet_take -> fleet_give
 *
 * Equal sequences of calls give equal decisions. Out of memory ends the process.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_FLEET_H
#define SCHEDULER_PLACEMENT_FLEET_H

#include "proto/message.h"

struct fleet;
struct fleet_node;
struct fleet_group; /* the instances of one function, of all its revisions */
struct fleet_hold;  /* what one instance holds of its node */

/* How nodes with GPUs are filled: the setting placement.policy. */
enum fleet_policy { FLEET_POLICY_ROOM, FLEET_POLICY_FGD, FLEET_POLICY_BEST_FIT };

struct fleet *fleet_new(void);
/* All holds, groups and nodes are gone before. */
void fleet_free(struct fleet *f);
void fleet_policy_set(struct fleet *f, enum fleet_policy policy);
/* Does a bounded piece of the work that no decision waits for. The owner calls it with each
 * tick. */
void fleet_tick(struct fleet *f);

/* ---- Nodes ---- */

/* What a node has, apart from what instances hold. Labels and GPUs are borrowed until the next
 * description; those of the last one are not read again, and may be freed before the call. */
struct fleet_facts {
    bool ready;    /* connected and registered, within its lease */
    uint32_t mode; /* enum node_mode */
    uint64_t cpu_millis, memory_bytes;
    uint32_t reads;      /* the highest version that its agent speaks; 0: not known */
    bool gvisor;         /* runsc works there */
    bool no_images;      /* it cannot mount images */
    bool writable_root;  /* it can give an instance a writable root */
    bool egress;         /* it can give an instance a network */
    bool no_phi;         /* functions with data_class phi must stay off it */
    bool encrypted_only; /* and they may write only to directories that are declared encrypted */
    const char *reserved_for; /* the only namespace that may run there; NULL or empty: any */
    const struct pair *labels;
    size_t labels_count;
    const struct gpu_inventory *gpus; /* NULL: none were reported */
};

/* name is borrowed for the node's life. The node is not ready until it is described so. */
struct fleet_node *fleet_node_add(struct fleet *f, const char *name, void *owner);
/* Cheap where nothing has changed that placement looks at: each heartbeat with GPUs comes here. */
void fleet_node_describe(struct fleet *f, struct fleet_node *n, const struct fleet_facts *facts);
/* Nothing is held on it. */
void fleet_node_remove(struct fleet *f, struct fleet_node *n);
void *fleet_node_owner(const struct fleet_node *n);

/* What makes a start fast: a memory snapshot, named by its revision, or an image, by its digest. */
enum fleet_stock { FLEET_STOCK_SNAPSHOT, FLEET_STOCK_IMAGE };
/* Says that the node has it, or has it no longer. Saying it twice changes nothing. */
void fleet_node_stock(struct fleet *f, struct fleet_node *n, enum fleet_stock kind,
                      const struct digest *id, bool has);
/* Lists up to max ready nodes that have it. turn spreads who is first. Returns how many. */
size_t fleet_stock_nodes(const struct fleet *f, enum fleet_stock kind, const struct digest *id,
                         uint64_t turn, struct fleet_node **out, size_t max);

/* Sets the node's disk capacity, caches and directories. The inventory is borrowed until the next
 * call, and must stay as it is; NULL: the node has none. */
void fleet_node_volumes(struct fleet *f, struct fleet_node *n, const struct volume_inventory *v);
/* The bytes of the scratch disks and caches that instances hold on the node. */
uint64_t fleet_node_disk(const struct fleet_node *n);
/* Whether a namespace may hold only its share of a node's disk (common/share.h). */
void fleet_disks_share(struct fleet *f, bool shared);

/* What the ready nodes have together. */
struct fleet_totals {
    uint64_t nodes, cpu_millis, memory_bytes, gpus;
};
struct fleet_totals fleet_totals(const struct fleet *f);

/* ---- Functions ---- */

/* name is the function's, by which others name it in placement.anti_affinity; it is borrowed for
 * the group's life. */
struct fleet_group *fleet_group_new(struct fleet *f, const char *name);
/* It holds nothing. */
void fleet_group_free(struct fleet *f, struct fleet_group *g);
/* What the function's next instances need. spec is borrowed until the next call, and the last one
 * is not read again; NULL: the function starts none. image: NULL without one. */
void fleet_group_ask(struct fleet *f, struct fleet_group *g, const struct function_spec *spec,
                     const struct digest *revision, const struct digest *image);
/* Which nodes the group's namespace uses. None uses the nodes that are reserved for another. */
enum fleet_reach {
    FLEET_REACH_COMMON,    /* it has no reserved nodes */
    FLEET_REACH_OWN_FIRST, /* its own nodes count as a preferred label */
    FLEET_REACH_OWN_ONLY,  /* they count as a required label */
};
/* Holds from the next fleet_group_ask on. */
void fleet_group_reach(struct fleet_group *g, enum fleet_reach reach);
/* The node has refused to start what the group asks for: until then all others come first, and of
 * such nodes the one whose time ends first. 0: forgets it. Another revision forgets all. */
void fleet_group_avoid(struct fleet *f, struct fleet_group *g, struct fleet_node *n,
                       uint64_t until_us);

/* ---- Decisions ---- */

struct fleet_choice {
    struct fleet_node *node;
    size_t gpus[GPUS_MAX]; /* spec->gpu_count indexes into the node's inventory */
    bool snapshot;         /* the node has the revision's memory snapshot */
    bool avoided;          /* the node has refused such a start lately */
};

/* Finds the place of the group's next instance. False: no node passes all checks, and that is
 * exact. The group remembers it, and the next call looks only at nodes that have gained something
 * since; without such nodes it costs nothing. */
bool fleet_choose(struct fleet *f, struct fleet_group *g, uint64_t now_us,
                  struct fleet_choice *out);
/* The node that the group's next instance would get if it could not use n; NULL: there is none.
 * The packer does not learn of the question. */
struct fleet_node *fleet_elsewhere(struct fleet *f, struct fleet_group *g, struct fleet_node *n,
                                   uint64_t now_us);
/* How a node suits a group. */
struct fleet_standing {
    uint32_t missed; /* preferences */
    uint64_t domain; /* the node, or its label, over which the group spreads; 0: none */
};
struct fleet_standing fleet_standing_of(const struct fleet_group *g, const struct fleet_node *n);
/* Whether the group is spread as evenly if one of its instances changes nodes. */
bool fleet_keeps_spread(const struct fleet_group *g, const struct fleet_node *from,
                        const struct fleet_node *to);
/* How many nodes and branches of the index all decisions have looked at: their work, as a count. */
uint64_t fleet_looks(const struct fleet *f);
/* Grows whenever a node may have become able to take an instance that it could not take before. */
uint64_t fleet_gains(const struct fleet *f);

struct fleet_claim {
    const struct digest *revision;
    uint32_t cpu_millis;
    uint64_t memory_bytes;
    const struct text *gpus; /* uuids, copied; the node's inventory may lack them */
    size_t gpus_count;
    uint32_t gpu_share_millis;        /* of the device; 0: each is held whole */
    const struct function_spec *spec; /* for its scratch disk and caches; NULL: not known */
    void *owner;
};
/* Notes what an instance holds: after a choice, or since an agent reports it. What an agent reports
 * is taken even where it is more than the node has, or against a constraint. */
struct fleet_hold *fleet_take(struct fleet *f, struct fleet_group *g, struct fleet_node *n,
                              const struct fleet_claim *claim);
/* Changes the CPU that the hold reserves, even to more than the node has free. */
void fleet_hold_cpu(struct fleet *f, struct fleet_hold *h, uint32_t cpu_millis);
void fleet_hold_memory(struct fleet *f, struct fleet_hold *h, uint64_t memory_bytes);
void fleet_give(struct fleet *f, struct fleet_hold *h);

/* What instances hold of a node. */
struct fleet_use {
    uint64_t cpu_millis, memory_bytes;
};
struct fleet_use fleet_node_use(const struct fleet_node *n);
/* Lists the owners of up to max holds on the device, the oldest first; returns how many there are
 * in all. *millis: what they hold together, 1000 for a whole device. */
size_t fleet_gpu_holders(const struct fleet_node *n, const char *uuid, void **owners, size_t max,
                         uint32_t *millis);
bool fleet_hold_has_gpu(const struct fleet_hold *h, const char *uuid);

/* ---- Checks ---- */

enum fleet_check {
    FLEET_CHECK_READY,
    FLEET_CHECK_MODE,     /* cordoned or draining */
    FLEET_CHECK_RESERVED, /* for another namespace */
    FLEET_CHECK_CONFINED, /* a common node, and the namespace may use only its own */
    FLEET_CHECK_VERSION,
    FLEET_CHECK_LABELS,
    FLEET_CHECK_NETWORK,
    FLEET_CHECK_GVISOR,
    FLEET_CHECK_IMAGES,
    FLEET_CHECK_WRITABLE_ROOT,
    FLEET_CHECK_ENCRYPTION,
    FLEET_CHECK_DIRECTORY,      /* not offered, or not to the namespace, or not writable */
    FLEET_CHECK_DIRECTORY_DOWN, /* offered, but it does not answer */
    FLEET_CHECK_CPU,
    FLEET_CHECK_MEMORY,
    FLEET_CHECK_DISK,
    FLEET_CHECK_DISK_SHARE, /* the disk has the room, but not for this namespace */
    FLEET_CHECK_GPU,        /* too few free ones of the kind, dirty ones counted as free */
    FLEET_CHECK_GPU_DIRTY,  /* enough only if the dirty ones were clean */
    FLEET_CHECK_GPU_SHARED, /* a share is asked for, and the node gives whole devices only */
    FLEET_CHECK_ANTI_AFFINITY,
    FLEET_CHECKS
};

/* Every check that the group's next instance fails on the node, as bits 1 << enum fleet_check; 0:
 * it fits. gone: holds of that node that count as given back. */
uint32_t fleet_failing(const struct fleet_group *g, const struct fleet_node *n,
                       struct fleet_hold *const *gone, size_t gone_count);
/* The same as if nothing were held on the node, and its devices were clean. */
uint32_t fleet_failing_empty(const struct fleet_group *g, const struct fleet_node *n);

/* Whether an anti-affinity names the group, or the group has one. */
bool fleet_group_is_exclusive(const struct fleet_group *g);
/* Whether instances of the two groups, which may be the same, exclude each other from a node. */
bool fleet_groups_clash(const struct fleet_group *a, const struct fleet_group *b);
/* How many of the node's GPUs can be given to instances. */
uint32_t fleet_node_gpus(const struct fleet_node *n);

/* Compares all indexes and counters with a full scan; aborts at a difference. */
void fleet_check(const struct fleet *f);

#endif
