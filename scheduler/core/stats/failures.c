#include "scheduler/core/stats/failures.h"

#include "common/share.h"
#include "common/trace_context.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/stats/activity.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

struct failure_share {
    struct name space;
    uint64_t count;
    UT_hash_handle hh;
};

/* NULL without memory. */
static struct failure_share *share_get(struct failure_shares *all, const char *function)
{
    struct name space;
    struct failure_share *share;
    qname_namespace(function, &space);
    HASH_FIND_STR(all->namespaces, space.text, share);
    if (share == nullptr && (share = mem_zalloc(1, sizeof *share)) != nullptr) {
        share->space = space;
        HASH_ADD_STR(all->namespaces, space.text, share);
    }
    return share;
}

static void oldest_remove(struct failure_shares *all, struct failures *own)
{
    struct failure_entry *e = own->entries;
    DL_DELETE(own->entries, e);
    mem_free(e);
    own->count--;
    own->unsent = own->unsent < own->count ? own->unsent : own->count;
    all->count--;
    if (--own->share->count == 0) {
        HASH_DEL(all->namespaces, own->share);
        mem_free(own->share);
    }
    own->share = own->count == 0 ? nullptr : own->share;
}

void failures_clear(struct failure_shares *all, struct failures *own)
{
    while (own->count > 0) {
        oldest_remove(all, own);
    }
}

void failures_expire(struct core *c, struct core_time now, struct failures *own)
{
    while (own->count > 0 && quote_has_expired(c, now, own->entries->failure.time_ms)) {
        oldest_remove(&c->activities->failure_shares, own);
    }
}

static struct failure_entry *entry_new(const struct failure *from)
{
    const char *texts[] = {from->message, from->node, from->trace_id};
    const size_t sizes[] = {strnlen(texts[0], REASON_BYTES_MAX - 1),
                            strnlen(texts[1], NAME_BYTES_MAX),
                            strnlen(texts[2], TRACE_ID_STRING_BYTES - 1)};
    struct failure_entry *e = mem_zalloc(1, sizeof *e + sizes[0] + sizes[1] + sizes[2] + 3);
    if (e != nullptr) {
        e->failure = *from;
        e->failure.message = memcpy(e->texts, texts[0], sizes[0]);
        e->failure.node = memcpy(e->texts + sizes[0] + 1, texts[1], sizes[1]);
        e->failure.trace_id = memcpy(e->texts + sizes[0] + sizes[1] + 2, texts[2], sizes[2]);
    }
    return e;
}

void failures_add(struct failure_shares *all, struct failures *own, const char *function,
                  const struct failure *failure)
{
    struct failure_entry *e = entry_new(failure);
    if (e == nullptr ||
        (own->share == nullptr && (own->share = share_get(all, function)) == nullptr)) {
        mem_free(e);
        return;
    }
    DL_APPEND(own->entries, e);
    own->count++;
    own->unsent++;
    own->share->count++;
    all->count++;
    while (own->count > FAILURES_MAX ||
           (own->count > FAILURES_ASSURED &&
            !share_fits((struct share_use){own->share->count, all->count}, FAILURES_SHARED_MAX))) {
        oldest_remove(all, own);
    }
}

static bool is_sensitive(const struct core *c, const struct function_state *f,
                         const struct instance *i)
{
    const struct catalog_function *known = catalog_function_find(&c->catalog, f->name);
    const struct catalog_revision *ran =
        i == nullptr ? f->current : catalog_revision_find(known, &i->side->id);
    return ran == nullptr || spec_is_sensitive(&ran->spec) || spec_is_sensitive(&f->current->spec);
}

/* The error of a call that never ran may quote the last failed start. If that was long ago, this
 * entry would keep the quote beyond its retention limit. */
static void message_keep(const struct core *c, uint64_t now_ms, const struct function_state *f,
                         const struct instance *i, const char *message, char out[REASON_BYTES_MAX])
{
    (void)snprintf(out, REASON_BYTES_MAX, "%s", is_sensitive(c, f, i) ? "" : message);
    if (i == nullptr && f->trial.words_ms != 0 &&
        f->trial.words_ms + jobs_retention(&c->catalog.jobs).step_ms < now_ms) {
        (void)quote_erase(out, REASON_BYTES_MAX);
    }
}

uint64_t usage_end_us(struct core_time now, const struct usage_end *end)
{
    return !end->refused && now.mono_us > end->since_us ? now.mono_us - end->since_us : 0;
}

/* The instance is usually gone with its node, and its revision is then unknown. */
static void report_take(const struct reported_failure *from, struct failure *to)
{
    const uint64_t ago_ms = from->ago_us / 1000;
    to->time_ms -= ago_ms < to->time_ms ? ago_ms : 0;
    to->invocation = from->invocation;
    to->attempt = from->node[0] != '\0';
    to->instance = from->instance;
    to->node = from->node;
    to->trace_id = from->trace_id;
}

void failures_note(struct core *c, struct core_time now, const struct function_state *f,
                   const struct instance *i, const struct usage_end *end)
{
    struct activity *own =
        f->current == nullptr ? nullptr : activity_get(c, ACTIVITY_FUNCTION, f->name);
    if (own == nullptr) {
        return;
    }
    /* A flood of refusals must not displace the failures of calls that ran. */
    struct failure *last =
        own->failures.unsent == 0 ? nullptr : &own->failures.entries->prev->failure;
    const struct attempt *a = end->attempt;
    if (end->refused && last != nullptr && last->code == end->code &&
        id_is_zero(last->invocation)) {
        last->count += end->more + UINT64_C(1);
        return;
    }
    char trace_id[TRACE_ID_STRING_BYTES] = "", message[REASON_BYTES_MAX] = "";
    struct failure failure = {.time_ms = durable_wall_ms(c, now),
                              .durable = end->durable,
                              .code = end->code,
                              .message = message,
                              .node = i == nullptr ? "" : i->node->name,
                              .duration_us = usage_end_us(now, end),
                              .http_status = end->http_status,
                              .count = end->more + UINT64_C(1),
                              .trace_id = trace_id};
    if (end->message != nullptr && !end->durable) {
        message_keep(c, failure.time_ms, f, i, end->message, message);
    }
    if (a != nullptr) {
        failure.invocation = a->id;
        failure.attempt = a->attempt;
        failure.http_status = a->stream.http_status;
        trace_context_id(attempt_trace(a), trace_id);
    }
    if (end->reported != nullptr) {
        report_take(end->reported, &failure);
    }
    if (i != nullptr) {
        failure.instance = i->id;
        failure.revision = i->side->id;
    }
    failures_add(&c->activities->failure_shares, &own->failures, f->name, &failure);
}
