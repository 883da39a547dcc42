/* The query `sandboxes`: the holds that have not ended (docs/internals/holds.md). */
#include "proto/holds.h"
#include "scheduler/core/access/demands.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"

void put_hold_ending(const struct core *c, struct table *t, const struct instance *i)
{
    const struct hold_ending ending = hold_ending_of(c, i);
    if (ending.reason[0] != '\0') {
        put(t, "notice", VALUE_TEXT, ending.reason);
        put_number(t, "ends_in_ms", ending.in_ms);
    }
}

/* The names that an owner has chosen may be those of customers, so others do not see them. */
static void choices_put(const struct core *c, struct table *t, const struct job *j)
{
    const bool own = c->gate.asker != nullptr && invocation_is_own(c, c->gate.asker, j);
    struct arena a = {};
    struct state_job content;
    jobs_content(&c->catalog.jobs, j, &a, &content);
    put_bool(t, "own", own);
    put(t, "key", VALUE_TEXT, own ? content.key : "");
    put(t, "saved", VALUE_TEXT, own && j->has_options ? content.options->saved : "");
    put(t, "subdirectory", VALUE_TEXT, own && j->has_options ? content.options->subdirectory : "");
    put(t, "ports", VALUE_TEXT, j->has_options ? content.options->ports : "");
    const bool has_labels = own && content.labels_count > 0;
    put(t, "application", VALUE_TEXT, has_labels ? content.labels->application : "");
    put(t, "name", VALUE_TEXT, has_labels ? content.labels->name : "");
    put(t, "tags", VALUE_TEXT, has_labels ? content.labels->tags : "");
    put_number(t, "left_ms",
               j->running == nullptr
                   ? content.timeout_ms
                   : (uint64_t)hold_timeout_left_us(c, c->gate.now, j->running) / 1000);
    arena_close(&a);
}

static void sandbox_row(const struct core *c, struct table *t, const struct job *j)
{
    const struct instance *i = hold_instance(j);
    row_begin(t);
    put_id(t, "invocation", j->id, INVOCATION_PREFIX);
    put(t, "function", VALUE_TEXT, j->function->name);
    put(t, "tenant", VALUE_TEXT, j->tenant->name);
    put(t, "sandbox", VALUE_TEXT, hold_kind_name(j->function->hold));
    put(t, "state", VALUE_TEXT, i != nullptr ? "running" : j->has_held ? "ending" : "waiting");
    put_number(t, "created_ms", j->created_ms);
    put_id_or_none(t, "instance", i != nullptr ? i->id : (struct id128){}, INSTANCE_PREFIX);
    put(t, "node", VALUE_TEXT, i != nullptr ? i->node->name : "");
    put_number(t, "memory_bytes", i != nullptr ? i->usage.memory_bytes : 0);
    choices_put(c, t, j);
    put_hold_ending(c, t, i);
    put_internal(c, t, j->function->name);
}

struct status ask_sandboxes(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    TRY(query_selection_check(c, q, msg));
    const struct job_function *f = c->catalog.jobs.functions;
    for (; f != nullptr; f = jobs_function_next(f)) {
        const bool listed = f->hold != HOLD_NONE && query_selects(c, q, f->name);
        const struct job *j = listed ? f->lists[JOB_LIST_QUEUED] : nullptr;
        for (; j != nullptr; j = j->list_next) {
            sandbox_row(c, t, j);
        }
    }
    return status_ok();
}
