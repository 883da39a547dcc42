/* A leader that lacks uploaded chunks refuses with CONFLICT and a code in the reply's detail. Older
 * leaders and clients know only the beginning of the message, so never reword it.
 *
 * Thread: any; no state. */
#ifndef PROTO_UPLOAD_REFUSAL_H
#define PROTO_UPLOAD_REFUSAL_H

#include "proto/message.h"

#include <string.h>

#define UPLOAD_INCOMPLETE_DETAIL "upload_incomplete"
#define UPLOAD_INCOMPLETE_PREFIX "not all chunks of the "
#define UPLOAD_INCOMPLETE(what) UPLOAD_INCOMPLETE_PREFIX what " have been uploaded"

static inline bool upload_is_incomplete(const struct message *m)
{
    static const char code[] = UPLOAD_INCOMPLETE_DETAIL, prefix[] = UPLOAD_INCOMPLETE_PREFIX;
    return m->type == MESSAGE_REPLY && m->reply.code == STATUS_CONFLICT &&
           (bytes_equal(m->reply.detail, bytes_of(code, strlen(code))) ||
            strncmp(m->reply.message, prefix, strlen(prefix)) == 0);
}

#endif
