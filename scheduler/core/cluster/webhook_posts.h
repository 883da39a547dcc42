/* When the leader posts to the alert webhook and to the heartbeat URL, and how the posts went. The
 * edge sends them (scheduler/server/webhooks.h):
 *
 *     webhook_posts_take -> HTTP request -> webhook_posts_report
 *
 * Each URL has at most one such post in flight, so neither waits for the other. All of this is soft
 * state, and begins again with a new leader or URL.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_CLUSTER_WEBHOOK_POSTS_H
#define SCHEDULER_CORE_CLUSTER_WEBHOOK_POSTS_H

#include "scheduler/core/cluster/alert_queue.h"

enum {
    WEBHOOK_HEARTBEAT_MS = 30 * 1000,
    /* Between posts of alerts, since Slack takes one a second. It doubles with each failure. */
    WEBHOOK_PAUSE_MS = 2 * 1000,
    WEBHOOK_PAUSE_MS_MAX = 30 * 1000,
};

struct webhook_post {
    enum webhook_kind kind;
    bool test;
    uint64_t term, webhook_index;
    struct alert_notice notices[ALERT_NOTICES_MAX];
    size_t count;
};

/* False: no post to that URL is due. */
bool webhook_posts_take(struct core *c, struct core_time now, enum webhook_kind kind,
                        struct webhook_post *out);
/* Makes a test post, which may be in flight beside another post. NOT_FOUND; CONFLICT: paused. */
struct status webhook_posts_test(const struct core *c, enum webhook_kind kind,
                                 struct webhook_post *out, struct errmsg *msg);
/* Reports the end of a post. failure: NULL if the receiver has accepted it. */
void webhook_posts_report(struct core *c, struct core_time now, const struct webhook_post *post,
                          const char *failure);

/* Queues what a finished pass of the alerts has changed. */
void webhook_posts_follow(struct core *c, struct core_time now);
/* Raises webhook_fails and webhook_paused. */
void webhook_posts_alert(struct core *c, struct core_time now);
/* Forgets everything, as a scheduler does that stops leading. */
void webhook_posts_clear(struct core *c);

#endif
