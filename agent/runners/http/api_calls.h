/* The open requests of the instance's socket, from their ASKs to their responses. The agent repeats
 * nothing, so an ASK is repeated from here if it changes nothing or has certainly not been done.
 *
 * Pure: the owner runs HTTP sessions with api_calls_http_config, passes each ANSWER to
 * api_calls_answer, and calls api_calls_advance once due_ms has come. A client that leaves drops
 * its ASKs, which cancels a call.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_API_CALLS_H
#define AGENT_RUNNERS_HTTP_API_CALLS_H

#include "common/http/http.h"
#include "common/runner/runner_frames.h"

enum {
    API_SENT_MAX = 1024, /* the agent's limit for an instance; further ASKs wait */
    API_ASKS_MAX = 8192, /* of all open requests; more: 429 */
    API_PATIENCE_MS = 10 * 1000,
    API_CHECK_MS = 3000,
};

struct api_exchange;
struct api_step;

/* The owner zeroes it, sets the first three fields, and keeps now_ms current. */
struct api_calls {
    void *data;
    void (*send)(void *data, const struct runner_frame *frame);
    bool for_snapshot; /* every request is refused */
    uint64_t now_ms;

    struct api_exchange *open; /* oldest first; NULL: nothing is ever due */
    uint64_t due_ms;
    size_t asks_count, sent_count;
    bool is_crowded; /* an ASK waits for a place in `sent` */
    uint64_t id_last;
    struct api_step *sent[API_SENT_MAX]; /* by the remainder of the ASK's id */
};

struct http_config api_calls_http_config(struct api_calls *all);
/* Ignores an answer to an ASK that is not open. */
void api_calls_answer(struct api_calls *all, const struct runner_frame *frame);
void api_calls_advance(struct api_calls *all);
/* After the sessions have closed: cancels the calls that have outlived their requests. */
void api_calls_close(struct api_calls *all);

#endif
