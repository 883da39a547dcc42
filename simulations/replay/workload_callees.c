#include "simulations/replay/workload_callees.h"

#include "proto/nested.h"

#include <string.h>

static struct status callee_add(const struct workload *w, struct workload_function *f,
                                const char *text, struct errmsg *msg)
{
    struct name name;
    if (text[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "write names between commas, without spaces");
    }
    TRY(nested_callee(f->name.text, text, &name, msg));
    const struct workload_function *callee = workload_function_find(w, name.text);
    if (callee == nullptr) {
        return status_fail(msg, STATUS_INVALID, "no fn line defines the function '%s'", name.text);
    }
    for (size_t i = 0; i < f->callees_count; i++) {
        if (f->callees[i] == callee) {
            return status_fail(msg, STATUS_INVALID, "%s is named twice; give it fan=2", name.text);
        }
    }
    if (f->callees_count == WORKLOAD_CALLEES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d functions", WORKLOAD_CALLEES_MAX);
    }
    f->callees[f->callees_count++] = callee;
    return status_ok();
}

static struct status names_resolve(const struct workload *w, struct workload_function *f,
                                   struct errmsg *msg)
{
    char names[sizeof f->keys.callees];
    memcpy(names, f->keys.callees, sizeof names);
    for (char *rest = names[0] == '\0' ? nullptr : names; rest != nullptr;) {
        const struct status s = callee_add(w, f, strsep(&rest, ","), msg);
        if (!status_is_ok(s)) {
            return status_prefix(msg, s, "callees");
        }
    }
    return status_ok();
}

static struct status depth_raise(struct workload_function *f, struct errmsg *msg)
{
    for (size_t i = 0; i < f->callees_count; i++) {
        f->depth = f->callees[i]->depth >= f->depth ? f->callees[i]->depth + 1 : f->depth;
    }
    if (f->depth > NESTED_DEPTH_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "callees: the calls of %s lead into a cycle, or nest more than %d deep",
                           f->name.text, NESTED_DEPTH_MAX);
    }
    return status_ok();
}

struct status workload_callees_resolve(struct workload *w, struct errmsg *msg)
{
    for (size_t i = 0; i < w->functions_count; i++) {
        struct workload_function *f = w->functions[i];
        TRY(workload_blame(f->place, names_resolve(w, f, msg), msg));
        w->has_callees = w->has_callees || f->callees_count > 0;
    }
    /* Each pass follows every chain at least one call further. */
    for (int pass = 0; pass <= NESTED_DEPTH_MAX; pass++) {
        for (size_t i = 0; i < w->functions_count; i++) {
            TRY(workload_blame(w->functions[i]->place, depth_raise(w->functions[i], msg), msg));
        }
    }
    return status_ok();
}
