/* Which requests the CLI and skep-web may send again when the answer is lost.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_RESEND_H
#define PROTO_RESEND_H

#include "proto/message.h"

/* Data that is stored under its own digest or number counts as a read: a second time changes
 * nothing. */
static inline bool message_only_reads(enum message_type type)
{
    return type == MESSAGE_QUERY || type == MESSAGE_METRICS_QUERY || type == MESSAGE_LOGS ||
           type == MESSAGE_CHUNK_QUERY || type == MESSAGE_CHUNK_PUT ||
           type == MESSAGE_PAYLOAD_PUT || type == MESSAGE_AUDIT_GET ||
           type == MESSAGE_OUTCOME_QUERY || type == MESSAGE_PART_PUT || type == MESSAGE_HOLD_SAVE;
}

#endif
