/* What a builder (proto/builders.h) may ask of the leader, and in whose name.
 *
 * A builder has no credential. The leader notes who sends each call to its hold, and for a short
 * time takes the builder's requests as that caller's. The gate authorizes them like the caller's
 * own. A new leader therefore takes none until the owner's next call. */
#ifndef SCHEDULER_CORE_ACCESS_BUILDER_RIGHTS_H
#define SCHEDULER_CORE_ACCESS_BUILDER_RIGHTS_H

#include "common/function/web_address.h"
#include "scheduler/core/base/parts.h"

struct peer;

struct builder_owner {
    struct identity who;
    struct digest token; /* zero: the owner has a certificate */
    uint64_t seen_us;
    char host[WEB_HOST_BYTES_MAX + 1]; /* as in struct peer */
};

/* The kind of the function of that name; BUILDER_NONE if there is no such function. */
unsigned builder_of_function(const struct core *c, const char *function);

/* DENIED if the function is a builder. Every call and spawn that is not part of a hold must pass
 * this check: a builder's instance runs any command that it is sent. */
struct status builder_work_check(const struct function_spec *spec, struct errmsg *msg);

/* Called for each admitted call to a held instance. */
void builder_owner_note(const struct core *c, struct core_time now, struct instance *i,
                        const struct peer *caller);
/* The owner of a builder that runs on that agent, borrowed until the next event; NULL: the leader
 * knows of none. */
const struct builder_owner *builder_owner_find(const struct core *c, struct core_time now,
                                               uint64_t agent, struct id128 instance);
/* DENIED for a request that no deploy in the builder's namespace needs. */
struct status builder_request_check(const struct core *c, struct id128 instance,
                                    const struct message *m, struct errmsg *msg);

#endif
