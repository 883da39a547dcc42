/* What a cluster has, item by item, and the comparison of a restored cluster with the live one.
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_INVENTORY_H
#define CLI_EXERCISE_INVENTORY_H

#include "cli/common/backup_file.h"
#include "cli/common/leader_link.h"
#include "cli/exercise/trial.h"

enum inventory_kind {
    INVENTORY_FUNCTIONS,
    INVENTORY_SECRETS,
    INVENTORY_SCHEDULES,
    INVENTORY_IMAGES,
    INVENTORY_INVOCATIONS,
    INVENTORY_NAMESPACES,
    INVENTORY_ROLES,
    INVENTORY_SETTINGS,
    INVENTORY_DOMAINS,
    INVENTORY_POOLS,
    INVENTORY_BACKUP_SCHEDULE,
    /* The shadow has another CA, so these kinds come from inventory_add_access. */
    INVENTORY_BINDINGS,
    INVENTORY_API_TOKENS,
    INVENTORY_USERS,
    INVENTORY_REVOCATIONS,
    INVENTORY_SSO,
    INVENTORY_KINDS
};

/* An item is a text that names a kind, an object and its version. */
typedef void (*inventory_each)(void *data, const char *item, const struct record *row);
/* Visits the items of the shadow cluster. */
struct status inventory_walk(struct leader_link *link, inventory_each each, void *data,
                             struct errmsg *msg);

/* The restored items. All zeros is empty. */
struct inventory {
    struct inventory_item *items;
    uint64_t counts[INVENTORY_KINDS];
    struct arena arena;
};

void inventory_add(struct inventory *restored, const char *item);
/* Restores a backup's state in memory as under its own CA, and adds the access that comes back. */
struct status inventory_add_access(struct inventory *restored, struct bytes state,
                                   struct errmsg *msg);
void inventory_close(struct inventory *restored);
/* Notes the counts in the trial, and gives the verdict all that the restore lacks. Measures `lost`:
 * the backup's functions, secrets and schedules that were not restored, the missing items that are
 * older than the backup, and all functions if the backup has none. */
struct status inventory_compare(const struct inventory *restored, const struct backup_file *backup,
                                struct leader_link *live, struct exercise_trial *t,
                                struct errmsg *msg);

#endif
