/* The election that begins when the leader's connections close, before any timeout.
 *
 * A follower that has lost all its connections to the leader counts the leader as silent for an
 * election timeout already. It therefore grants votes at once, and asks for pre-votes in the order
 * of the voters' ids, repeatedly, because the others may notice later. Only pre-votes are early:
 * members that still hear the leader refuse them, so no term changes unless a majority has lost
 * the leader. A message of the leader, a new term, or two election timeouts end the early election.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_REPLICA_EARLY_ELECTION_H
#define SCHEDULER_REPLICA_EARLY_ELECTION_H

#include "scheduler/replica/guard.h"

struct early_election {
    uint64_t term; /* the lost leader's; 0: no early election */
    uint64_t ask_ms;
    uint64_t end_ms;
    uint64_t next_term; /* the term that the last early election was for */
};

/* All connections to that member have closed. False: it is not the leader that this member
 * follows, and nothing changes. */
bool early_election_begin(struct early_election *e, struct guard *g, raft_id closed);
/* Asks for pre-votes if that is due. Returns the milliseconds until the next step; 0: none. */
uint64_t early_election_step(struct early_election *e, struct guard *g);
/* True: leave this request for a pre-vote unanswered, because this member is the better candidate
 * and asks at its next step. Two members that grant each other a pre-vote would split the vote. */
bool early_election_contest(struct early_election *e, struct guard *g,
                            const struct raft_request_vote *request);
/* Call it before libraft gets a member's rejection of entries. The winner of an early election then
 * repairs that member's log at once, where libraft would wait for the next heartbeat. */
void early_election_rejected(const struct early_election *e, struct guard *g, raft_id member);

#endif
