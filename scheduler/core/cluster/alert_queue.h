/* What the alert webhook has yet to be told. The queue has one entry for each alert, which holds
 * whether the alert fires and whether the receiver knows of it. A difference is a notice to post:
 *
 *     alert fires -> "began" is due -> told -> alert is over -> "ended" is due -> removed
 *
 * So a flapping alert takes one entry, and its notices keep their order. The catalog records the
 * told entries, and a new leader starts from them. A notice is posted at least once. */
#ifndef SCHEDULER_CORE_CLUSTER_ALERT_QUEUE_H
#define SCHEDULER_CORE_CLUSTER_ALERT_QUEUE_H

#include "scheduler/core/model/alerts.h"
#include "scheduler/state/values/webhook_table.h"

enum {
    /* Entries of the cluster's alerts, and those shared among namespaces (share.h). A further
     * alert is queued if it still fires when an entry is free. */
    ALERT_QUEUE_CLUSTER_MAX = 4096,
    ALERT_QUEUE_SHARED_MAX = 1024,
    ALERT_NOTICES_MAX = 20, /* in one post */
    /* How long an alert must stay away to have ended. */
    ALERT_QUEUE_ENDS_MS = 5 * 1000,
    /* The same for an alert of the last leader: most checks must watch for a while first. */
    ALERT_QUEUE_INHERITED_MS = 90 * 1000,
};

struct alert_notice {
    char id[POSTED_ALERT_ID_BYTES]; /* KIND/OBJECT */
    struct name space;              /* empty: the cluster's */
    bool ended;
    uint64_t since_ms;
    char text[ALERT_TEXT_BYTES]; /* empty where it may hold a tenant's words */
    char command[ALERT_COMMAND_BYTES];
};

/* All zeros is empty. */
struct alert_queue {
    struct queued_alert *entries;
    struct queue_share *shares;
    uint64_t of_cluster; /* entries */
};

void alert_queue_close(struct alert_queue *q);
/* Fills an empty queue with the alerts that the catalog records as posted. */
void alert_queue_inherit(struct alert_queue *q, const struct webhook_table *t,
                         struct core_time now);
/* Compares the queue with the alerts of a finished pass. */
void alert_queue_follow(struct alert_queue *q, const struct alerts *alerts, struct core_time now);
uint64_t alert_queue_due(const struct alert_queue *q, struct core_time now);
/* Copies the notices of the next post, and returns their number. Half of a post is for the cluster
 * if it needs that, and the namespaces take turns. */
size_t alert_queue_next(const struct alert_queue *q, struct core_time now,
                        struct alert_notice out[ALERT_NOTICES_MAX]);
/* Notes that the receiver has accepted a notice of alert_queue_next. */
void alert_queue_told(struct alert_queue *q, const struct alert_notice *n);

#endif
