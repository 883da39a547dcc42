/* The package inventories of nodes, images and functions, a part of the catalog. Equal inventories
 * are stored once. A command whose inventory does not fit still succeeds, and its subject then has
 * no inventory.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_INVENTORIES_H
#define SCHEDULER_STATE_INVENTORIES_H

#include "common/vuln/package_inventory.h"
#include "scheduler/state/catalog.h"

enum {
    INVENTORIES_BYTES_MAX = 64 << 20, /* shared by share_fits; the cluster's count as one holder */
    INVENTORY_USE_BYTES = 256,        /* what a version of a subject counts */
};

/* The state stores these numbers. */
enum subject_kind { SUBJECT_NODE, SUBJECT_IMAGE, SUBJECT_FUNCTION, SUBJECT_KINDS };

struct catalog_inventory {
    struct digest digest;
    struct bytes text;
    struct package_summary summary;
    struct name space;   /* whose share it takes: the first subject's */
    uint64_t scanned_ms; /* of the last report; 0: none since it was last unused */
    bool partial;        /* the last report is not whole */
    uint32_t unfixed, matches;
    uint32_t uses;
    struct inventory_use *users; /* those uses; derived, in no order */
    UT_hash_handle hh;
};

struct inventory_table {
    struct catalog_inventory *inventories;
    struct inventory_subject *subjects;
    uint64_t bytes;
};

/* What a scan covers: a node, a function's current revision, or an image that is the newest of its
 * name or that a current revision uses. The texts are borrowed until the catalog changes. */
struct scan_target {
    enum subject_kind kind;
    const char *name;
    struct name space;                   /* empty: it belongs to the cluster */
    struct digest version;               /* of a revision or an image */
    struct catalog_inventory *inventory; /* NULL: it has none */
    uint64_t since_ms;                   /* since when the subject has that inventory */
    /* Not a target, but an earlier version of a target whose packages are not all known. */
    bool earlier;
};

/* Sorted by inventory, then by namespace. */
struct scan_targets {
    struct scan_target *items;
    size_t count, capacity;
};

void scan_targets_list(const struct catalog *c, struct scan_targets *out);
/* The same, but only the targets with that inventory are sure to be listed. Takes time by its
 * subjects; if one is an image, by the whole catalog. */
void scan_targets_list_of(const struct catalog *c, const struct catalog_inventory *i,
                          struct scan_targets *out);
void scan_targets_close(struct scan_targets *t);
/* Returns how many targets of the namespace have that inventory, and the first of them. */
size_t scan_targets_find(const struct scan_targets *t, const struct digest *inventory,
                         const char *space, const struct scan_target **first);
/* Whether a whole report has covered the target. */
bool scan_target_is_scanned(const struct scan_target *t);
const char *subject_kind_name(enum subject_kind kind);

struct catalog_inventory *inventories_find(const struct catalog *c, const struct digest *digest);
/* NULL: the node has none. */
const struct catalog_inventory *inventories_of_node(const struct catalog *c, const char *node);

struct status inventories_apply_node(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg);
/* Follows any command that has succeeded. */
void inventories_follow(struct catalog *c, const struct command *cmd);
/* Forgets the inventories of whatever the catalog no longer has. */
void inventories_sweep(struct catalog *c);

void inventories_close(struct inventory_table *t);
struct status inventories_export(const struct inventory_table *t, struct arena *a,
                                 struct state_vulns *out);
/* Adds to the table. */
struct status inventories_import(struct inventory_table *t, const struct state_vulns *s,
                                 struct errmsg *msg);
uint64_t inventories_digest(const struct inventory_table *t, uint64_t h);

#endif
