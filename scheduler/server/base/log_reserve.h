/* Decides what enters the log while the leader's disk is nearly full, or no quorum has space.
 * Commands that delete or revoke still pass, and so do the logins and audit records that they and
 * reads need. They share REPLICA_RESERVE_BYTES by common/share.h. Each namespace is a holder, so no
 * flood of one kind keeps an operator from deleting. A Raft snapshot renews the reserve.
 *
 * Thread: the loop's; no I/O. */
#ifndef SCHEDULER_SERVER_BASE_LOG_RESERVE_H
#define SCHEDULER_SERVER_BASE_LOG_RESERVE_H

#include "scheduler/core/core.h"
#include "scheduler/replica/replica.h"

enum { LOG_RESERVE_ENTRY_BYTES = 96 }; /* that framing and encryption add to a command */

/* All zeros: nothing is used. */
struct log_reserve {
    struct log_reserve_holder *holders;
    uint64_t bytes;
    uint64_t snapshot_index;
    struct errmsg why; /* of the last verdict, if that is LOG_RESERVE_REFUSED; otherwise empty */
};

enum log_reserve_verdict {
    LOG_RESERVE_ORDINARY, /* replica_propose decides. */
    LOG_RESERVE_GRANTED,
    LOG_RESERVE_REFUSED,
};

/* Judges a command of that encoded size, and counts it if the reserve is granted. */
enum log_reserve_verdict log_reserve_admit(struct log_reserve *r, struct core *c,
                                           const struct replica_status *st,
                                           const struct command *cmd, size_t bytes);
void log_reserve_close(struct log_reserve *r);

#endif
