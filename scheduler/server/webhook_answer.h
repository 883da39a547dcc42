/* The start of a webhook receiver's response body, and the parts of it that may be shown. A body
 * may repeat the URL, which is a secret.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_SERVER_WEBHOOK_ANSWER_H
#define SCHEDULER_SERVER_WEBHOOK_ANSWER_H

#include "common/buffer.h"

enum { WEBHOOK_ANSWER_BYTES_MAX = 256 };

/* All zeros is an empty body. */
struct webhook_answer {
    char text[WEBHOOK_ANSWER_BYTES_MAX + 1];
    size_t size;
    bool is_cut;
};

/* Adds the next piece of the body. Returns false once the body has exceeded the limit. */
bool webhook_answer_add(struct webhook_answer *a, struct bytes piece);
/* Returns the body if it is only an error code, such as Slack's "no_service"; otherwise "". */
const char *webhook_answer_code(const struct webhook_answer *a, const char *url);
/* Writes the body as one line of printable UTF-8, with "*" for each word that comes from the
 * URL. */
void webhook_answer_quote(const struct webhook_answer *a, const char *url,
                          char out[WEBHOOK_ANSWER_BYTES_MAX + 1]);

#endif
