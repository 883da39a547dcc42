/* The functions that one open release concerns: those that have a canary, and the others of their
 * application. A tree of invocations stays on one side in all of them.
 *
 * If they call each other, the release ends gradually (scheduler/state/releases.h):
 *
 *     decided -> the winner has its instances, and gets all roots -> the loser's trees have ended,
 *     or have had their time -> ended */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_GROUPS_H
#define SCHEDULER_CORE_RELEASES_RELEASE_GROUPS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/releases/release_evidence.h"
#include "scheduler/state/releases.h"

enum { RELEASE_BROWSERS = 4096 };

struct release_group {
    uint64_t key;                   /* release_key of its canaries */
    struct function_state *members; /* those with a canary come first */
    uint32_t changed;               /* how many have a canary; at least 1 */
    uint32_t joined;                /* how many have had one */
    uint64_t step_us, moved_index;  /* when its members last moved, and by which command */
    uint32_t proposed;              /* the state that a move in flight goes to; 0: none */
    uint64_t again_us;              /* after a failed proposal, the next waits until then */
    bool old_is_closed;             /* it is promoting, and the old side gets no more roots */
    bool traced;                    /* runs_new_code of its members is up to date */

    /* release_results.c */
    struct release_evidence roots; /* of all members */
    bool worse;                    /* by those, or by the results of one member */
    uint64_t window;               /* tells it from all other groups */
    uint64_t open;                 /* roots on the canary's side that are not counted yet */
    uint64_t looked_us;
    uint64_t anew_us; /* when a deploy last began it again; earlier attempts do not count */
    uint8_t rejected[RELEASE_BROWSERS / 8]; /* the browsers for which a 4xx has been counted */

    /* release_split.c: the canary is due once credit reaches threshold. */
    int32_t credit, threshold;
    uint64_t canary_us; /* when the canary's side last got a root */
    UT_hash_handle hh;
};

/* Follows the function's application and canary. */
void release_group_follow(struct core *c, struct function_state *f);
void release_group_leave(struct core *c, struct function_state *f);

/* The record of its first member. All members have the same state and steps. */
const struct state_release *release_group_record(const struct release_group *g);
/* Whether it divides the invocations, which a staged deploy does not. g may be NULL. */
bool release_group_splits(const struct release_group *g);
/* g may be NULL. */
bool release_group_is_ending(const struct release_group *g);
bool release_group_is_promoting(const struct release_group *g);
/* How many comparisons decide it: release_rule.h. */
uint32_t release_group_tests(const struct release_group *g);
/* Whether the member's only revision has come with this release, and so is on the canary's side. */
bool release_group_is_newcomer(const struct function_state *f);
/* Whether the member runs no new code, not even in its descendants. */
bool release_group_is_bystander(const struct function_state *f);
/* The longest timeout of its members' revisions. */
uint64_t release_group_timeout_ms(const struct release_group *g);
/* Whether a move to that state must be gradual. */
bool release_group_ends_gradually(const struct release_group *g, uint32_t state);

/* Called each round while it is ending. True: it may end. */
bool release_group_settle(struct core_time now, struct release_group *g);
/* How long that may still take. */
uint64_t release_group_left_ms(struct core_time now, const struct release_group *g);
/* Whether the instance is on the losing side, and its sessions and streams have had their time. */
bool release_group_ends_sessions(struct core_time now, const struct instance *i);

#endif
