/* What the files behind fleet.h share.
 *
 *     fleet.c          the fleet, its gains and totals
 *     fleet_nodes.c    nodes: their facts, labels and stock
 *     fleet_groups.c   what functions ask for, whom they avoid, where their instances are
 *     fleet_holds.c    what instances hold
 *     fleet_volumes.c  disks, caches and directories
 *     fleet_checks.c   whether an instance fits a node
 *     fleet_index.c    keeps the nodes in their trees (node_tree.h) and in the packer (packer.h)
 *     fleet_rank.c     which of two nodes that fit is the better
 *     fleet_search.c   finds the best without looking at all
 *     fleet_choose.c   a decision, and what is remembered of it
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_FLEET_INTERNAL_H
#define SCHEDULER_PLACEMENT_FLEET_INTERNAL_H

#include "common/arena.h"
#include "proto/volumes.h"
#include "scheduler/placement/devices.h"
#include "scheduler/placement/fleet.h"
#include "scheduler/placement/node_tree.h"
#include "scheduler/placement/packer.h"
#include "scheduler/placement/tags.h"

enum {
    SHARE_ONE = 1000000,
    FLEET_PLAIN_TREES = 32,   /* Nodes without GPUs are in one of these, by their size. */
    FLEET_FEW_NODES_MAX = 16, /* A tag with no more nodes needs no mark. */
};

constexpr uint64_t FLEET_FLOOR_FULL = UINT64_MAX;

/* What a node can do, and a function needs. The bits lie above the marks of tags. */
#define ABLE_EGRESS (UINT64_C(1) << TAG_MARKS_MAX)
#define ABLE_GVISOR (ABLE_EGRESS << 1)
#define ABLE_IMAGES (ABLE_EGRESS << 2)
#define ABLE_SHARES (ABLE_EGRESS << 3)
#define ABLE_PHI (ABLE_EGRESS << 4)
#define ABLE_COMMON (ABLE_EGRESS << 5) /* The node is not reserved. */

/* A cache or a directory of a node. The node's set of tags holds the reference. */
struct node_volume {
    struct tag *tag;
    uint64_t bytes;                           /* of a cache */
    const struct directory_report *directory; /* NULL: it is a cache */
};

struct node_volumes {
    uint64_t disk_bytes;
    bool shared; /* see fleet_disks_share */
    struct node_volume *all;
    size_t count;
};

/* The volumes of one instance. It holds a reference of each tag. */
struct volume_needs {
    struct tag *space;
    uint64_t scratch_bytes;
    bool phi;
    size_t count;
    struct volume_need {
        struct tag *tag;
        uint64_t bytes; /* of a cache; 0: it is a directory */
        bool write;
    } all[VOLUMES_MAX];
};

struct fleet_node {
    struct tag_set tags; /* labels and stock; first, so that a carrier of a tag is its node */
    uint64_t cpu_millis, memory_bytes;
    struct fleet_use use;
    uint64_t able;
    uint32_t reads; /* UINT32_MAX: not known */
    bool ready, normal, encrypted_only;
    bool writable_root; /* its tags include TAG_WRITABLE_ROOT */
    struct placement_devices devices;
    struct node_volumes volumes;
    uint64_t id;                /* never given twice */
    struct packer_node *packed; /* NULL unless it has GPUs and takes instances */
    struct node_name name;
    void *owner;
    struct tag **labels; /* in the order of the description */
    size_t labels_count;
    struct tag *reserved_for;       /* NULL: nobody; `tags` holds the reference */
    struct fleet_hold *holds;       /* the oldest first */
    uint64_t gained;                /* the fleet's gains at its last one */
    struct fleet_node *prev, *next; /* the latest gain first */
    struct node_branch branch;
};

struct fleet_hold {
    struct fleet_group *group;
    struct fleet_node *node;
    struct fleet_hold *prev, *next;             /* of the node */
    struct fleet_hold *group_prev, *group_next; /* of the group */
    struct digest revision;
    uint64_t memory_bytes;
    uint32_t cpu_millis;
    uint32_t gpu_millis;          /* of each device */
    uint64_t devices;             /* bits by the node's devices */
    uint64_t run;                 /* of its group, when it has a share */
    struct volume_needs *volumes; /* NULL: none */
    void *owner;
    size_t uuids_count;
    char uuids[]; /* each with its NUL */
};

/* A number that a group keeps about a node or a label. */
struct fleet_tally {
    uint64_t id, value;
    UT_hash_handle hh;
};

struct tag_list {
    struct tag **all;
    size_t count;
};

/* What a group asks for. It holds a reference of each tag. */
struct group_ask {
    struct shape shape;
    uint64_t able;
    uint32_t version; /* that an agent must read */
    bool spread_nodes;
    struct tag *spread_key;
    struct tag *snapshot, *image;
    struct tag_list require, prefer;
    struct tag *own; /* its namespace, which one of these lists holds; NULL: FLEET_REACH_COMMON */
    struct tag *writable_root;    /* likewise in one of these lists, or NULL */
    struct volume_needs *volumes; /* NULL: none */
    struct digest revision;
};

struct fleet_group {
    bool asks;
    bool arrived;                /* the packer has counted its next instance */
    uint64_t floor, floor_since; /* see fleet_choose.c */
    enum fleet_reach reach;
    struct group_ask ask;
    struct tag *name;
    struct tag_list shuns;      /* anti_affinity; it outlasts the asking, as the instances do */
    struct fleet_tally *avoids; /* by node: until when */
    struct fleet_tally *crowds; /* by what it spreads over: instances of the asked revision */
    struct fleet_hold *holds;
    struct tag *taken;  /* TAG_TAKEN; NULL before it spreads over nodes */
    struct tag *opened; /* TAG_OPENED; NULL before its first share */
    size_t shares_count;
    /* The latest shares that it took in a row of the same size, and how many of them it holds. */
    uint64_t run;
    uint32_t run_millis;
    size_t run_count;
};

struct fleet {
    enum fleet_policy policy;
    bool disks_shared;
    bool is_copy;             /* for pool_plan.c; it has no packer */
    struct fleet_node *nodes; /* the latest gain first */
    uint64_t ids, gains, decisions, looks;
    size_t groups_count;
    struct fleet_totals totals;
    struct tags tags;
    struct device_kinds kinds;
    struct node_tree plain[FLEET_PLAIN_TREES], with_gpus;
    struct packer *packer; /* NULL before the first node with GPUs */
};

static inline struct fleet_node *fleet_carrier(const struct tag *tag, size_t at)
{
    return (struct fleet_node *)tag->carriers[at];
}

static inline struct fleet_node *fleet_node_of(struct node_branch *b)
{
    return (struct fleet_node *)(void *)((char *)b - offsetof(struct fleet_node, branch));
}

/* ---- fleet.c ---- */

/* Something may fit the node that did not. */
void fleet_gain(struct fleet *f, struct fleet_node *n);

/* ---- fleet_index.c ---- */

/* The indexes follow a change of the node. Before its devices are replaced, it is dropped. */
void fleet_index_put(struct fleet *f, struct fleet_node *n);
void fleet_index_drop(struct fleet *f, struct fleet_node *n);
/* Whether the tag has a mark in the trees, which then stays for this decision. */
bool fleet_index_mark(struct fleet *f, struct tag *tag);
void fleet_index_check(const struct fleet *f);

/* ---- fleet_nodes.c ---- */

/* The node's label with that key; NULL without one. */
const struct tag *fleet_node_label(const struct fleet_node *n, const struct tag *key);

/* Makes a new node like a node of another fleet, but closed, and without instances, stock and
 * caches. repaired: no GPU is dirty, and no directory unavailable. The arena must outlast it. */
void fleet_node_copy(struct fleet *f, struct fleet_node *n, const struct fleet_node *from,
                     bool repaired, struct arena *a);
/* Sets whether the node takes instances. */
void fleet_node_open(struct fleet *f, struct fleet_node *n, bool open);

/* ---- fleet_groups.c ---- */

/* Counts the hold where its group spreads, or counts it no longer. fleet_index_put follows. */
void fleet_group_count(struct fleet *f, const struct fleet_hold *h, bool comes);
/* The instances that the next one would have beside it, by what the group spreads over. UINT32_MAX:
 * the node lacks the label. */
uint32_t fleet_group_crowd(const struct fleet_group *g, const struct fleet_node *n);
uint32_t fleet_group_crowd_of(const struct fleet_group *g, uint64_t id);
/* Whether it asks for a share, and holds none of another size. */
bool fleet_group_shares_equally(const struct fleet_group *g);
/* What the packer takes it for: its shape, or with equal shares a whole device full of them. */
struct shape fleet_group_demand(const struct fleet_group *g);
/* Until when the node is avoided; 0: it is not. */
uint64_t fleet_group_avoids(const struct fleet_group *g, const struct fleet_node *n,
                            uint64_t now_us);
/* Forgets a few refusals whose time is over. */
void fleet_group_forgive(struct fleet_group *g, uint64_t now_us);

/* ---- fleet_holds.c ---- */

/* Holds that count as given back. */
struct gone {
    struct fleet_hold *const *holds;
    size_t count;
    bool all; /* and devices as clean */
};
bool fleet_hold_is_gone(const struct fleet_hold *h, const struct gone *gone);
/* Adds up the node's holds on one of its devices. gone may be NULL. */
struct device_use fleet_holds_on(const struct fleet_node *n, uint32_t device,
                                 const struct gone *gone);
/* Finds the devices of the node's holds again, after the devices have changed. */
void fleet_holds_attach(struct fleet *f, struct fleet_node *n);

/* ---- fleet_volumes.c ---- */

/* Returns NULL for a function without volumes. */
struct volume_needs *volume_needs_new(struct tags *t, const char *function,
                                      const struct function_spec *spec);
/* needs may be NULL. */
void volume_needs_free(struct tags *t, struct volume_needs *needs);
/* The failing checks of disks and directories. gone may be NULL. */
uint32_t fleet_volumes_failing(const struct volume_needs *needs, const struct fleet_node *n,
                               const struct gone *gone);
/* How many of the caches the node does not have. needs may be NULL. */
uint32_t fleet_volumes_missed(const struct volume_needs *needs, const struct fleet_node *n);

/* ---- fleet_checks.c ---- */

/* Whether fleet_failing is 0; it stops at the first check that fails. */
bool fleet_fits(const struct fleet_group *g, const struct fleet_node *n);

#endif
