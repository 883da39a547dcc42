/* Fetches the server's metrics for the agent, on a connection of its own: a scrape is no
 * invocation, and takes no relay. It follows no redirect. The agent keeps the time limit, so a
 * scrape that gets no response lasts until the next one replaces it.
 *
 *     scrape_begin -> scrape_on_event* -> a SCRAPE frame to the agent
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_SCRAPE_H
#define AGENT_RUNNERS_HTTP_SCRAPE_H

#include "agent/runners/channel.h"
#include "agent/runners/http/backend.h"
#include "common/http/response.h"

/* The owner sets the first four fields, and the others to zero. The struct may not move. */
struct scrape {
    struct channel *channel;
    const struct backend *backend;
    int epoll_fd;
    uint32_t event; /* data.u32 of its epoll events */

    bool is_open;
    int fd;
    uint64_t id;           /* of the agent's frame */
    struct buffer request; /* empty once it is sent */
    struct http_response response;
    struct buffer body;
};

/* Takes a SCRAPE frame. */
void scrape_begin(struct scrape *s, const struct runner_frame *frame);
void scrape_on_event(struct scrape *s);
/* Abandons the scrape that is open, if any. */
void scrape_close(struct scrape *s);

#endif
