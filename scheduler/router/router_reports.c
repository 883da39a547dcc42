/* What the leader cannot learn from an agent: the calls that this gateway has failed itself, and
 * the stalls, in which a function's calls wait for a silent node or for a leader and none succeeds.
 * Both are kept until a leader has answered their report. */
#include "scheduler/router/router_internal.h"

#include "common/duration_bucket.h"
#include "common/trace_context.h"

#include <stdio.h>
#include <string.h>

enum {
    REPORT_NOTES_MAX = 1024,
    TEXT_BYTES = 256,
    STALL_GAP_US_MAX = 15000000, /* between two bad moments of a stall, as at the leader */
};

/* All bytes of it are the key. */
struct note_key {
    struct name function;
    struct id128 invocation; /* zero in a sum of failures, and in a stall */
    uint32_t code, bucket;   /* of a sum */
    bool is_stall;
};

struct router_note {
    struct note_key key;
    uint32_t count;    /* of failures, or of the changes of a stall */
    uint32_t reported; /* the part of `count` that is in the open report */
    uint64_t end_us, duration_us;
    enum status_code code;
    char text[TEXT_BYTES];
    /* Of a single call. */
    struct id128 instance;
    struct name node;
    bool node_lost;
    struct router_origin origin;
    char trace_id[TRACE_ID_STRING_BYTES];
    UT_hash_handle hh;
};

/* ---- Notes ---- */

static struct note_key key_of(const char *function)
{
    struct note_key key;
    memset(&key, 0, sizeof key);
    memcpy(key.function.text, function, strnlen(function, sizeof key.function.text - 1));
    return key;
}

/* NULL for a note that no share bounds: a function has one stall, and one such sum for each
 * code. */
static struct share_table *shares_of(struct router *r, const struct note_key *key)
{
    if (!id_is_zero(key->invocation)) {
        return &r->single_notes;
    }
    return key->bucket != 0 ? &r->summed_notes : nullptr;
}

static bool note_fits(const struct share_table *shares, const char *function)
{
    return share_table_fits(shares, share_holder_of_function(function), 1, ROUTER_NOTES_MAX);
}

static struct router_note *note_find(const struct router *r, const struct note_key *key)
{
    struct router_note *n;
    HASH_FIND(hh, r->notes, key, sizeof *key, n);
    return n;
}

static struct router_note *note_get(struct router *r, const struct note_key *key)
{
    struct router_note *n = note_find(r, key);
    if (n != nullptr) {
        return n;
    }
    n = mem_must(mem_zalloc(1, sizeof *n));
    memcpy(&n->key, key, sizeof *key);
    HASH_ADD(hh, r->notes, key, sizeof n->key, n);
    struct share_table *shares = shares_of(r, key);
    if (shares != nullptr) {
        share_table_add(shares, share_holder_of_function(key->function.text), 1);
    }
    return n;
}

static void note_free(struct router *r, struct router_note *n)
{
    struct share_table *shares = shares_of(r, &n->key);
    if (shares != nullptr) {
        share_table_remove(shares, share_holder_of_function(n->key.function.text), 1);
    }
    HASH_DEL(r->notes, n);
    mem_free(n);
}

void router_reports_free(struct router *r)
{
    while (r->notes != nullptr) {
        note_free(r, r->notes);
    }
}

/* ---- Stalls ---- */

/* The function's calls have waited from then until now. Of the stalls that no leader has taken yet,
 * the longest stays. */
static void stall_extend(struct router *r, struct router_time now, struct router_function *f,
                         uint64_t from_us)
{
    from_us = from_us > f->success_us ? from_us : f->success_us;
    const bool goes_on = f->stalled_us != 0 && from_us <= f->stalled_us + STALL_GAP_US_MAX;
    if (!goes_on || from_us < f->stall_began_us) {
        f->stall_began_us = from_us;
    }
    f->stalled_us = now.mono_us;
    struct note_key key = key_of(f->name.text);
    key.is_stall = true;
    struct router_note *n = note_get(r, &key);
    const uint64_t duration_us = now.mono_us - f->stall_began_us;
    if (duration_us >= n->duration_us) {
        n->count = n->reported + 1;
        n->end_us = now.mono_us;
        n->duration_us = duration_us;
    }
}

void router_note_success(struct router_time now, struct router_function *f)
{
    f->success_us = now.mono_us;
    f->stalled_us = 0;
}

static bool is_unreachable(const struct router_link *l)
{
    return l->silent || l->gone_until_us != 0;
}

/* A call may have run well until its node was last heard. */
static void link_wait_note(struct router *r, struct router_time now, const struct router_call *c)
{
    if (c->link != nullptr && is_unreachable(c->link) && !c->committed) {
        const uint64_t heard_us = c->link->heard_us;
        stall_extend(r, now, c->permit->function, c->began_us > heard_us ? c->began_us : heard_us);
    }
}

static void links_look(struct router *r, struct router_time now, const struct router_link *list)
{
    for (const struct router_link *l = list; l != nullptr; l = l->next) {
        for (const struct router_call *c = l->calls; c != nullptr; c = c->next) {
            link_wait_note(r, now, c);
        }
    }
}

static bool runs_calls(const struct router_function *f)
{
    for (size_t k = 0; k < f->places_count; k++) {
        if (f->places[k].load > 0) {
            return true;
        }
    }
    return false;
}

/* A wait behind busy instances is no stall. A leader sees the waits in its own queue. */
void router_reports_tick(struct router *r, struct router_time now)
{
    links_look(r, now, r->silent);
    links_look(r, now, r->gone);
    if (router_has_leader(r, now)) {
        return;
    }
    for (struct router_function *f = r->busy; f != nullptr; f = f->next) {
        if (!runs_calls(f)) {
            stall_extend(r, now, f, f->waiting->began_us);
        }
    }
}

/* ---- Failures ---- */

/* Refusals, and the calls beyond the namespace's share, are summed up: by their duration while the
 * sums fit their share too, and then all together. */
static struct router_note *failure_note(struct router *r, struct router_time now,
                                        const struct router_failure *failure)
{
    struct note_key key = key_of(failure->function);
    const uint64_t duration_us = now.mono_us - failure->began_us;
    if (failure->code != STATUS_LIMIT && note_fits(&r->single_notes, failure->function)) {
        key.invocation =
            id_is_zero(failure->invocation) ? router_id_new(r, now) : failure->invocation;
    } else {
        key.code = failure->code;
        key.bucket = duration_bucket(duration_us);
        if (note_find(r, &key) == nullptr && !note_fits(&r->summed_notes, failure->function)) {
            key.bucket = 0;
        }
    }
    struct router_note *n = note_get(r, &key);
    n->count += n->count < UINT32_MAX;
    n->end_us = now.mono_us;
    n->duration_us = duration_us;
    n->code = failure->code;
    (void)snprintf(n->text, sizeof n->text, "%s", failure->text);
    return n;
}

void router_note_failure(struct router *r, struct router_time now,
                         const struct router_failure *failure)
{
    struct router_function *f = router_function_find(r, failure->function);
    (void)failure_note(r, now, failure);
    if (f != nullptr) {
        stall_extend(r, now, f, now.mono_us);
    }
}

/* Strangers must not write into a function's figures. */
static bool is_admitted(const struct router_permit *p)
{
    return p != nullptr && p->judged_us != 0 && !p->denied;
}

void router_note_refusal(struct router *r, struct router_time now,
                         const struct router_request *request, const char *text)
{
    struct router_permit_key key = {.kind = 0};
    router_permit_key_fill(&key, &request->token, request->call);
    if (is_admitted(router_permit_find(r, &key))) {
        const struct router_failure refusal = {.function = key.function.text,
                                               .code = STATUS_LIMIT,
                                               .text = text,
                                               .began_us = now.mono_us};
        router_note_failure(r, now, &refusal);
    }
}

void router_call_note_failure(struct router *r, struct router_time now, struct router_call *c,
                              enum status_code code, const char *text)
{
    if (c->link == nullptr && !is_admitted(c->permit)) {
        return;
    }
    if (c->link == nullptr) {
        c->id = router_id_new(r, now); /* An earlier try may have been counted under its ID. */
    }
    const struct router_failure failure = {.function = c->key.function.text,
                                           .invocation = c->id,
                                           .code = code,
                                           .text = text,
                                           .began_us = c->began_us};
    struct router_note *n = failure_note(r, now, &failure);
    link_wait_note(r, now, c);
    stall_extend(r, now, c->permit->function, now.mono_us);
    if (id_is_zero(n->key.invocation)) {
        return;
    }
    if (!c->committed) { /* Otherwise the trace context is freed. */
        trace_context_id(c->call.trace, n->trace_id);
    }
    if (c->link != nullptr) {
        n->instance = c->instance;
        n->node = c->link->who.name;
        n->node_lost = is_unreachable(c->link);
        n->origin = c->origin;
    }
}

void router_call_note_retry(struct router *r, struct router_time now, const struct router_call *c)
{
    link_wait_note(r, now, c);
    if (note_fits(&r->single_notes, c->key.function.text)) {
        const struct router_failure none = {.function = c->key.function.text,
                                            .invocation = c->id,
                                            .code = STATUS_OK,
                                            .text = "",
                                            .began_us = c->began_us};
        (void)failure_note(r, now, &none);
    }
}

/* ---- Reports ---- */

static struct reported_failure failure_of(struct router_time now, const struct router_note *n)
{
    return (struct reported_failure){.function = n->key.function.text,
                                     .invocation = n->key.invocation,
                                     .count = n->count,
                                     .code = n->code,
                                     .message = n->text,
                                     .duration_us = n->duration_us,
                                     .ago_us = now.mono_us - n->end_us,
                                     .instance = n->instance,
                                     .node = n->node.text,
                                     .node_lost = n->node_lost,
                                     .origin = bytes_of(n->origin.bytes, n->origin.size),
                                     .trace_id = n->trace_id};
}

bool router_report_begin(struct router *r, struct router_time now, struct arena *a,
                         struct web_report *out)
{
    if (r->notes == nullptr || r->is_reporting || !router_has_leader(r, now)) {
        return false;
    }
    const size_t all = HASH_COUNT(r->notes),
                 count = all < REPORT_NOTES_MAX ? all : REPORT_NOTES_MAX;
    *out = (struct web_report){.failures = mem_must(arena_zalloc(a, count, sizeof *out->failures)),
                               .stalls = mem_must(arena_zalloc(a, count, sizeof *out->stalls))};
    struct router_note *n = r->notes;
    for (size_t k = 0; k < count; k++, n = n->hh.next) {
        n->reported = n->count;
        if (n->key.is_stall) {
            out->stalls[out->stalls_count++] =
                (struct gateway_stall){.function = n->key.function.text,
                                       .duration_us = n->duration_us,
                                       .ago_us = now.mono_us - n->end_us};
        } else {
            out->failures[out->failures_count++] = failure_of(now, n);
        }
    }
    r->is_reporting = true;
    return true;
}

void router_report_end(struct router *r, bool taken)
{
    r->is_reporting = false;
    for (struct router_note *n = r->notes, *next; n != nullptr && n->reported > 0; n = next) {
        next = n->hh.next;
        n->count -= taken ? n->reported : 0;
        n->reported = 0;
        if (n->count == 0) {
            note_free(r, n);
        }
    }
}
