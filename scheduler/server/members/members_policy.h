/* Decides which member is dead for good (the policy behind the setting schedulers.dead_after), and
 * how often one asks the others.
 *
 * Thread: any; there is no state. */
#ifndef SCHEDULER_SERVER_MEMBERS_MEMBERS_POLICY_H
#define SCHEDULER_SERVER_MEMBERS_MEMBERS_POLICY_H

#include <stddef.h>
#include <stdint.h>

/* The shortest time after which a member may count as dead. */
enum { MEMBERS_DEAD_AFTER_MS_MIN = 10 * 1000 };

struct policy_member {
    bool voter;
    uint64_t silent_ms; /* 0: connected, or this member itself */
};

/* Returns the index of the member to remove: the one that has been silent longest, for at least
 * dead_after_ms. -1: none, also when the connected members would be no majority of the voters that
 * remain, or when no other voter would be left. dead_after_ms 0: the policy is off. */
int members_policy_dead(const struct policy_member *m, size_t count, uint64_t dead_after_ms);

/* How long a member waits after it has asked for the authority's key so many times: at first as
 * long as a leader needs to see it as a member, then longer each time. */
enum { MEMBERS_ASK_MS_MIN = 250, MEMBERS_ASK_MS_MAX = 30 * 1000 };
uint64_t members_policy_ask_ms(unsigned asked);

#endif
