/* A leader that lacks uploaded chunks refuses with CONFLICT and a code in the reply's detail.
 *
 * Thread: any; no state. */
#ifndef PROTO_UPLOAD_REFUSAL_H
#define PROTO_UPLOAD_REFUSAL_H

#include "proto/message.h"

#include <string.h>

#define UPLOAD_INCOMPLETE_DETAIL "upload_incomplete"
#define UPLOAD_INCOMPLETE(what) "not all chunks of the " what " have been uploaded"

static inline bool upload_is_incomplete(const struct message *m)
{
    static const char code[] = UPLOAD_INCOMPLETE_DETAIL;
    return m->type == MESSAGE_REPLY && m->reply.code == STATUS_CONFLICT &&
           bytes_equal(m->reply.detail, bytes_of(code, strlen(code)));
}

#endif
