/* Which bootstrap a member's log comes from, and which Raft messages may therefore pass. The owner
 * of a replica asks here before it hands a message to replica_receive or to the network, and tells
 * its peers each change of the ID before any further message. The daemon and the simulator run this
 * same code.
 *
 *     empty disk -> PROPOSED --commits as leader, or meets its ID as permanent--> BOOTSTRAPPED
 *                      | meets a peer with a log
 *                   WAITING --is sent entries--> the leader's ID and kind
 *     log without an ID -> UPGRADING --leads after the migration, or follows--> UPGRADED
 *
 * Every member draws an ID at its first start. Until its ID is permanent, a member stores the ID of
 * a leader before it takes that leader's entries. So once an entry is committed, a majority has the
 * ID of the leader that committed it, and so has every later leader.
 *
 * A member without a log cannot tell whether it is new or has lost its disk. Once it knows of a
 * log, it does not vote, since it may have acknowledged entries that a candidate lacks. After a
 * leader has reached it, it votes only for candidates that have all that this leader had, until it
 * has caught up itself. Until then it does not lead either: open its replica with the record's
 * catch_up_index.
 *
 * Thread: the replica's. No I/O but through `store`. */
#ifndef SCHEDULER_REPLICA_LOG_ORIGIN_H
#define SCHEDULER_REPLICA_LOG_ORIGIN_H

#include "proto/cluster_id.h"
#include "scheduler/replica/replica.h"

/* What is stored with the log. All zeros: nothing is. */
struct log_origin_record {
    struct cluster_id cluster;
    uint64_t catch_up_term, catch_up_index; /* the entry to catch up with; term 0: none */
};

struct log_origin {
    struct log_origin_record record;
    struct replica *replica;
    /* Makes the record durable. False stops the member: no further message passes. */
    bool (*store)(void *data, const struct log_origin_record *record);
    /* The record has changed. */
    void (*changed)(void *data);
    void *data;
    bool failed;
};

/* Call it after the replica is opened and before its first turn, with the fields above `failed`
 * set. `drawn` is a new random ID, used if the log has none. */
void log_origin_start(struct log_origin *o, struct id128 drawn);
/* Takes note of the ID in a peer's hello. False: the peer has another history, or names no ID. */
bool log_origin_meet(struct log_origin *o, const struct cluster_id *peer);
/* Whether the replica may be given this message. */
bool log_origin_admits(struct log_origin *o, uint64_t from_id, const struct cluster_id *peer,
                       struct bytes message);
/* Whether this message of the replica may be sent. */
bool log_origin_sends(struct log_origin *o, const struct cluster_id *peer, struct bytes message);
/* Call it when the replica reports that it leads, before any proposal, and when the cluster version
 * rises. Does nothing on a follower. */
void log_origin_lead(struct log_origin *o, uint32_t cluster_version);

#endif
