/* What the OpenAPI document says of the routes that the table of requests gives.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_OPENAPI_REQUESTS_H
#define SCHEDULER_WEB_API_OPENAPI_REQUESTS_H

#include "scheduler/web/base/json_out.h"

/* The schema of a path's variable, which begins with its '{'. */
void openapi_variable_write(struct json_out *o, const char *variable);
/* The parameters of a query, into a list. */
void openapi_query_write(struct json_out *o);
/* The schema of any message that a token can send, or of any answer to one. */
void openapi_message_write(struct json_out *o, bool answer);
/* The schemas that those refer to, into an object. */
void openapi_messages_write(struct json_out *o);

#endif
