/* Requests that agents send on behalf of running invocations: call, spawn, outcome_query,
 * part_put and child_change, each with a caller. The answers are those that users get. A call may
 * also go to a gateway, which routes it (docs/internals/routing.md).
 *
 * Thread: any; no state. */
#ifndef PROTO_NESTED_H
#define PROTO_NESTED_H

#include "proto/message.h"

#include <string.h>

/* Their request numbers have this bit, so that they meet no other number of the agent. */
constexpr uint64_t NESTED_REQUEST = UINT64_C(1) << 61;

enum {
    NESTED_DEPTH_MAX = 8, /* ancestors of an invocation */
    NESTED_ORIGIN_BYTES_MAX = 160,
    /* open requests of one attempt */
    NESTED_PARENT_REQUESTS_MAX = 1024,
    /* unfinished spawned children: of one parent, and by share.h of one namespace's functions */
    NESTED_PARENT_CHILDREN_MAX = 10000,
    NESTED_CHILDREN_MAX = 200000,
    /* open calls and waits for outcomes of one namespace's functions, by share.h */
    NESTED_WAITS_MAX = 50000,
};

/* In child_change.change. */
enum child_change_kind {
    CHILD_CANCEL = 1,
    CHILD_RELEASE = 2,
    /* The caller waits for a call that a former leader runs. Nothing is answered, and a call_cancel
     * of this request ends the wait. */
    CHILD_AWAITED = 3,
    CHILD_FORGET = 4, /* Deletes a finished child of the caller's own function. */
};

/* The caller of a request; NULL: it has none, or is of another type. */
static inline const struct caller *message_caller(const struct message *m)
{
    switch (m->type) {
    case MESSAGE_CALL:
        return m->call.caller_count == 1 ? m->call.caller : nullptr;
    case MESSAGE_SPAWN:
        return m->spawn.caller_count == 1 ? m->spawn.caller : nullptr;
    case MESSAGE_OUTCOME_QUERY:
        return m->outcome_query.caller_count == 1 ? m->outcome_query.caller : nullptr;
    case MESSAGE_PART_PUT:
        return m->part_put.caller_count == 1 ? m->part_put.caller : nullptr;
    case MESSAGE_CHILD_CHANGE:
        return m->child_change.caller_count == 1 ? m->child_change.caller : nullptr;
    default:
        return nullptr;
    }
}

/* Qualifies a function's name as the function `own` means it: without a namespace, it is in the
 * namespace of `own`. INVALID, LIMIT. */
struct status nested_callee(const char *own, const char *text, struct name *out,
                            struct errmsg *msg);
/* Whether `calls` of the spec names that function. */
bool nested_names(const struct function_spec *spec, const char *function);
/* Whether both have the same `application` in the same namespace. */
bool nested_share_application(const struct function_spec *a, const struct function_spec *b);
/* Whether the caller's `calls` or `application` admits the callee. */
bool nested_reaches(const struct function_spec *caller, const struct function_spec *callee);

static inline bool nested_has_application(const struct function_spec *spec)
{
    return spec->application != nullptr && spec->application[0] != '\0';
}

static inline bool nested_may_call(const struct function_spec *spec)
{
    return spec->calls_count > 0 || nested_has_application(spec);
}

/* Whether another function may send it HTTP requests. */
static inline bool nested_takes_http(const struct function_spec *spec)
{
    return spec->web || (spec->runtime != nullptr && strcmp(spec->runtime, "server") == 0);
}

#endif
