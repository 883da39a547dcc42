/* What a function's history records about its revisions, from version 10 on: which
 * have served, in which order they became current, which were rolled back, and which rollout
 * finished last. It also records the function's last restart.
 *
 * The revisions that are not rolled back form a stack in the order of the history, with the current
 * revision on top. A deploy pushes a revision, and a rollback pops all revisions above its target.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_REVISION_HISTORY_H
#define SCHEDULER_STATE_REVISION_HISTORY_H

#include "scheduler/state/catalog.h"

/* UNKNOWN -> UNTRIED -> FAILED -> SERVED. A revision may skip states, and never goes back. */
enum revision_proof {
    PROOF_UNKNOWN, /* it was deployed before version 10, and may have served */
    PROOF_UNTRIED, /* no instance of it has been ready */
    PROOF_FAILED,  /* the same, and a start has failed by the revision's own fault */
    PROOF_SERVED,  /* an instance of it has been ready */
};

static inline bool proof_may_have_served(uint32_t proof)
{
    return proof == PROOF_SERVED || proof == PROOF_UNKNOWN;
}

/* Begins the record of each function that has none, after an upgrade or a backup restore. */
void revision_history_begin(struct catalog *c);
/* Records that r becomes the current revision. Call it before f->current changes. */
void revision_history_use(const struct catalog *c, struct catalog_function *f,
                          struct catalog_revision *r);
/* Records that r becomes a canary. */
void revision_history_try(const struct catalog *c, struct catalog_revision *r);
/* The revision that a full history drops for a new revision: the oldest, unless a rollback from the
 * new revision would need it. */
struct catalog_revision *revision_history_expendable(const struct catalog *c,
                                                     const struct catalog_function *f);
/* The same for a canary, which must displace neither the current revision nor the target of its
 * rollback. */
struct catalog_revision *revision_history_expendable_beside(const struct catalog_function *f);
/* The revision that the deploy drops: as above, but one of d->in_use only if no other can go. NULL:
 * it drops none. */
struct catalog_revision *revision_history_displaced(const struct catalog *c,
                                                    const struct catalog_function *f,
                                                    const struct command_deploy *d, bool beside);
/* The revision that was current before the current one; NULL: it is not recorded. */
const struct catalog_revision *revision_history_replaced(const struct catalog_function *f);
/* Whether r may still get invocations: it is current, a canary, or in a rollout that has not
 * finished. */
bool revision_history_may_serve(const struct catalog_function *f, const struct catalog_revision *r);
/* Applies a command_revision_record. NOT_FOUND, INVALID. */
struct status revision_history_apply(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg);
/* Has the instances of the function replaced. */
void revision_history_restart_function(const struct catalog *c, struct catalog_function *f);
/* Applies a command_function_restart. NOT_FOUND. */
struct status revision_history_restart(struct catalog *c, const struct command *cmd,
                                       struct errmsg *msg);

#endif
