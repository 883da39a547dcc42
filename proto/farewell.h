/* The last message of a scheduler that stops, to a client or skep-web. It says that the calls and
 * spawns that are still unanswered on this connection have had no effect, so that they can go to
 * another scheduler. */
#ifndef PROTO_FAREWELL_H
#define PROTO_FAREWELL_H

#include "proto/message.h"

constexpr uint64_t FAREWELL_REQUEST = UINT64_MAX - 1;

static inline struct message farewell_make(const char *leader)
{
    return (struct message){
        .type = MESSAGE_REPLY,
        .request = FAREWELL_REQUEST,
        .reply = {.code = STATUS_NOT_LEADER, .message = "the scheduler stops", .leader = leader}};
}

static inline bool farewell_is(const struct message *m)
{
    return m->type == MESSAGE_REPLY && m->request == FAREWELL_REQUEST;
}

static inline bool farewell_covers(enum message_type type)
{
    return type == MESSAGE_CALL || type == MESSAGE_SPAWN;
}

#endif
