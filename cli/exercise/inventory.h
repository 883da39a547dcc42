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
    INVENTORY_KINDS
};

/* An item is a text that names a kind, an object and its version. */
typedef void (*inventory_each)(void *data, const char *item, const struct record *row);
NODISCARD struct status inventory_walk(struct leader_link *link, inventory_each each, void *data,
                                       struct errmsg *msg);

/* The restored items. All zeros is empty. */
struct inventory {
    struct inventory_item *items;
    uint64_t counts[INVENTORY_KINDS];
    struct arena arena;
};

void inventory_add(struct inventory *restored, const char *item);
void inventory_close(struct inventory *restored);
/* Notes the counts in the trial, and measures `lost`: the backup's functions, secrets and schedules
 * that were not restored, and the live invocations that are older than the backup and were not. */
NODISCARD struct status inventory_compare(const struct inventory *restored,
                                          const struct backup_file *backup,
                                          struct leader_link *live, struct trial *t,
                                          struct errmsg *msg);

#endif
