/* The part of wire.h that needs no type of libraft's.
 *
 * Thread: any; there is no shared state. */
#ifndef SCHEDULER_REPLICA_WIRE_HEAD_H
#define SCHEDULER_REPLICA_WIRE_HEAD_H

#include "common/buffer.h"

enum wire_type {
    WIRE_APPEND = 1,
    WIRE_APPEND_RESULT = 2,
    WIRE_VOTE = 3,
    WIRE_VOTE_RESULT = 4,
    WIRE_PART = 5,
    WIRE_TIMEOUT_NOW = 6,
    WIRE_PART_ACK = 7,
};

/* What the first bytes of a message say. */
struct wire_head {
    enum wire_type type;
    uint64_t term;     /* not of a part's acknowledgement */
    uint64_t index;    /* of appends, their results, parts and votes: the sender has this entry */
    uint64_t log_term; /* of a vote: the term of that entry */
    bool rejected;     /* of an append's result */
};
/* Reads the head without decoding the message. False: wire_decode would refuse the message. */
bool wire_peek(struct bytes in, struct wire_head *out);

#endif
