/* How an agent lists a snapshot that it has deleted. The leader compares the text, which makes it
 * part of the protocol: never reword it.
 *
 * Thread: any; no state. */
#ifndef PROTO_SNAPSHOT_DELETED_H
#define PROTO_SNAPSHOT_DELETED_H

#include "proto/message.h"

#include <string.h>

#define SNAPSHOT_DELETED_MARK "it was deleted"

static inline bool snapshot_is_deleted(const struct snapshot_report *s)
{
    return s->state == SNAPSHOT_QUARANTINED && strcmp(s->why, SNAPSHOT_DELETED_MARK) == 0;
}

#endif
