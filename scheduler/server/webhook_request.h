/* One post to a webhook: its JSON body, and its HTTP request.
 *
 * Thread: any. */
#ifndef SCHEDULER_SERVER_WEBHOOK_REQUEST_H
#define SCHEDULER_SERVER_WEBHOOK_REQUEST_H

#include "common/buffer.h"
#include "scheduler/core/cluster/webhook_posts.h"
#include "scheduler/server/webhook_answer.h"

#include <stdatomic.h>

/* Less than a client waits for the result of a test. */
enum { WEBHOOK_REQUEST_S = 8 };

struct webhook_request {
    char *url;
    char *ca; /* PEM; empty: the system's CAs */
    struct buffer body;
    atomic_bool canceled;
};

/* Appends the body, whose field `text` suits Slack's incoming webhooks. NOMEM. */
struct status webhook_request_body(const struct webhook_post *post, const char *cluster,
                                   struct buffer *out);
/* Blocks until the receiver has answered, and succeeds if the status is 2xx. Either way, msg
 * describes the outcome, without any part of the URL. The body is added to *answer. */
struct status webhook_request_run(const struct webhook_request *r, struct webhook_answer *answer,
                                  struct errmsg *msg);

#endif
