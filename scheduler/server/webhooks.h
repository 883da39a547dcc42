/* Sends the posts that the core asks for (scheduler/core/cluster/webhook_posts.h), and the tests of
 * `skep webhook test`. Each request runs on a thread of its own.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_WEBHOOKS_H
#define SCHEDULER_SERVER_WEBHOOKS_H

struct server;

void webhooks_tick(struct server *s);
/* Cancels the requests, and calls next when their threads have ended. */
void webhooks_stop(struct server *s, void (*next)(struct server *s));

#endif
