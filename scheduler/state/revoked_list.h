/* The revocations as texts of common/net/revocations.h, for schedulers and agents.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_REVOKED_LIST_H
#define SCHEDULER_STATE_REVOKED_LIST_H

#include "scheduler/state/pool_certificates.h"

enum {
    REVOKED_RANGES_VERSION = 7,   /* agents read ranges and single changes from this version on */
    REVOKED_LONG_VERSION = 20,    /* the revocations of daemons stay as long as those of users */
    REVOKED_FAMILIES_MAX = 10000, /* that an older agent gets in place of the ranges */
};

/* Lists all revocations for a program of that version. The texts borrow from c and the arena. Out
 * of memory ends the process. */
const char **revoked_list(const struct catalog *c, uint32_t version, struct arena *a,
                          size_t *count);

/* Record what the current command changed, in revoked_index and revoked_change. */
void revoked_list_entry_put(struct catalog *c, const struct catalog_revoked *r);
void revoked_list_entry_removed(struct catalog *c);
void revoked_list_range_added(struct catalog *c, struct family_range range);

#endif
