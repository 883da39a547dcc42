/* The scheduler's table of requests (scheduler/core/access/access_rows.h), as the API offers it.
 * Each query, action and user message has a route by its row, or a reason why a token cannot send
 * it.
 *
 * Thread: any; constants. */
#ifndef SCHEDULER_WEB_API_REQUEST_TABLE_H
#define SCHEDULER_WEB_API_REQUEST_TABLE_H

#include "proto/message.h"

enum request_kind { REQUEST_QUERY, REQUEST_ACTION, REQUEST_MESSAGE, REQUEST_KINDS };

struct request_row {
    const char *name;
    const char *permission; /* as the table spells it */
    enum message_type type;
};

/* Up to a NULL name. */
const struct request_row *request_rows(enum request_kind kind);
/* "query", as in a path's variable. */
const char *request_kind_name(enum request_kind kind);
/* NOT_FOUND, with a similar name if there is one. */
struct status request_find(enum request_kind kind, const char *name, const struct request_row **out,
                           struct errmsg *msg);
/* DENIED, with the reason, for what no token can send, whatever its role. */
struct status request_check_token(const struct request_row *row, struct errmsg *msg);

/* The arguments of an action, with blanks between. NAME=WORD is a flag that the word sets, and "*"
 * stands for any name. NULL: they are not listed. */
const char *request_arguments(const char *action);

#endif
