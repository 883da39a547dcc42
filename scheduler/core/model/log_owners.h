/* Whose log an instance's log is. The leader knows its live instances and those that ended lately
 * under it. For any other instance, the agent that keeps the log names the function
 * (scheduler/server/relay_logs.c), and the request is authorized again with that name. */
#ifndef SCHEDULER_CORE_MODEL_LOG_OWNERS_H
#define SCHEDULER_CORE_MODEL_LOG_OWNERS_H

#include "scheduler/core/core.h"

/* What a request for logs is about. */
struct log_subject {
    struct id128 instance;   /* zero: the function's instances */
    struct id128 invocation; /* not zero: only its lines, in any instance */
    struct name function;    /* empty: not known */
    bool unknown;            /* the agents must be asked for the function first */
    bool unconfirmed;        /* only the request names the function */
    size_t functions; /* of the application that the request names; `function` is the first */
};

/* The functions of an application, for Logs.functions and log_stream_config.floors_ms. */
struct log_members {
    struct text *functions;
    uint64_t *floors_ms;
    size_t count;
};

/* A request names an application, a function, an instance or an invocation in `selector`. After the
 * agents were asked, it has the ID in `instance` or `invocation`, and in `selector` the function
 * that they named, if any. */
struct log_subject log_subject_of(const struct core *c, const struct logs *request);

/* Copies into the arena. The list is empty unless the request names an application. */
struct log_members log_members_of(const struct core *c, const struct logs *request,
                                  struct arena *a);

/* Whether the instance was started before the function's namespace was created, and so belongs to
 * a deleted namespace of the same name. */
bool log_predates_namespace(const struct core *c, const char *function, struct id128 instance);

/* Instances that were started before this time belong to a deleted function or namespace of the
 * same name, and are no part of the subject. */
uint64_t log_floor_ms(const struct core *c, const struct log_subject *subject);

/* The time for the ID of a new instance: the clock's, unless the two functions above or
 * restart_generation would then be wrong because the clock differs from the cluster's time. */
uint64_t log_start_ms(const struct core *c, struct core_time now, const char *function);

#endif
