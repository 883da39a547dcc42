/* A pool's template: what its next machine is expected to register. It is the registration of the
 * pool's newest node, which the leader replicates. Before the first node, the pool's size options
 * fill it. The template is a node of the fleet that is never ready, so placement's checks judge it
 * (scaling/pool_fit.h). */
#ifndef SCHEDULER_CORE_POOLS_POOL_TEMPLATE_H
#define SCHEDULER_CORE_POOLS_POOL_TEMPLATE_H

#include "scheduler/core/model/pool_states.h"

/* Brings the watch's template up to date. */
void pool_template_follow(struct core *c, const struct catalog_pool *p, struct pool_watch *w);
/* What the pool's record should have learned. False: it is up to date. Borrowed until the next
 * pool_template_follow. */
bool pool_template_news(const struct catalog_pool *p, const struct pool_watch *w,
                        struct machine_size *out);

#endif
