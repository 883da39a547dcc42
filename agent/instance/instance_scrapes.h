/* Has an instance's runner fetch the metrics of its server. A scrape is no attempt: it takes no
 * slot, and the agent's core does not learn of it. Requests that arrive during a scrape share its
 * result. The runner is the tenant's, so the limits are kept here.
 *
 *     instance_scrape_request -> the table's event `scraped`, once
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_INSTANCE_SCRAPES_H
#define AGENT_INSTANCE_INSTANCE_SCRAPES_H

#include "agent/instance/instance_table.h"
#include "common/runner/runner_frames.h"

enum { SCRAPE_WAITERS_MAX = 4, SCRAPES_A_SECOND_MAX = 10 }; /* of one instance */

struct agent_instance;

/* All zeros: the instance has not been scraped. */
struct instance_scrape {
    struct scrape_waiter {
        uint64_t peer, request;
    } waiters[SCRAPE_WAITERS_MAX];
    size_t waiters_count; /* 0: no scrape is open */
    uint64_t begun_us;    /* also the ID of its frames */
    uint64_t second_us;   /* when the second began in which so many requests came */
    uint32_t second_count;
};

/* Takes the leader's metrics_query for an instance. NOT_FOUND, UNAVAILABLE, UNSUPPORTED, LIMIT; no
 * event follows then. */
struct status instance_scrape_request(struct instance_table *t, uint64_t peer,
                                      const struct message *m, struct errmsg *msg);
/* Takes the runner's SCRAPE. */
void instance_scrape_take(struct agent_instance *i, const struct runner_frame *f);
/* Fails the open scrape, if there is one. */
void instance_scrape_fail(struct agent_instance *i, enum status_code code, const char *why);
/* Fails the scrapes that are over their time. */
void instance_scrapes_tick(struct instance_table *t);

#endif
