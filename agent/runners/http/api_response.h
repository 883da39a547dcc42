/* Turns ANSWERs into the responses of the HTTP API (docs/reference/http-api.md).
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_API_RESPONSE_H
#define AGENT_RUNNERS_HTTP_API_RESPONSE_H

#include "agent/runners/http/api_request.h"

#include <jansson.h>

/* Each of these four answers the request, which is then no longer the caller's. */
/* For a route that is not a batch. */
void api_response_send(struct http_request *r, const struct api_request *q,
                       const struct runner_answer *a);
/* For an answer that is an error. */
void api_response_problem(struct http_request *r, const struct runner_answer *a);
void api_response_refuse(struct http_request *r, enum status_code code, const char *text);
/* items: for each ASK what api_response_item has made, or NULL if it is pending. */
void api_response_batch(struct http_request *r, const struct api_request *q, json_t *const *items);

/* Whether more answers to the same ASK follow. */
static inline bool api_answer_goes_on(const struct runner_answer *a)
{
    return a->code == STATUS_OK && (a->flags & (RUNNER_ANSWER_ITEM | RUNNER_ANSWER_CREDIT)) != 0;
}

/* Appends the line of JSON that ends a stream after this last answer. NOMEM. */
struct status api_response_verdict(const struct runner_answer *a, struct buffer *out);

/* What a batch says of one ASK; the caller owns it. NULL: no memory. */
json_t *api_response_item(const struct runner_ask *ask, const struct runner_answer *a);

/* The refusal_format of struct http_config. */
const char *api_response_refusal_format(void *data, const struct http_refusal *refusal,
                                        struct buffer *body);

#endif
