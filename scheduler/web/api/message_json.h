/* Messages as JSON, field by field (message_fields.h). IDs and digests are their usual texts. Bytes
 * are NAME_base64; a request may give NAME as text instead. A missing field is zero or empty.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_MESSAGE_JSON_H
#define SCHEDULER_WEB_API_MESSAGE_JSON_H

#include "scheduler/web/api/message_fields.h"
#include "scheduler/web/base/json_in.h"
#include "scheduler/web/base/json_out.h"

#define MESSAGE_JSON_BASE64 "_base64"

/* *out borrows from the object and the arena. INVALID names the field; NOMEM. */
struct status message_json_read(const struct json_in *object, enum message_type type,
                                struct arena *a, struct message *out, struct errmsg *msg);
/* The same for a query, from the query string of a URL. */
struct status message_json_read_query(const char *text, const char *what, struct arena *a,
                                      struct message *out, struct errmsg *msg);
/* The same for an action, from {"name": ..., "args": {...}}. arguments: as request_arguments
 * returns them. */
struct status message_json_read_action(const struct json_in *object, const char *arguments,
                                       struct arena *a, struct admin *out, struct errmsg *msg);

/* Writes an object, without the fields of message_json_omits. */
void message_json_write(struct json_out *o, const struct message *m);
/* A failure is a problem, so the answer that is written has no use for its status. */
bool message_json_omits(const struct message_field *f);

#endif
