/* Results on their way to the leader. That of a call is held until a leader's connection takes it.
 * If leadership has moved meanwhile, the caller still waits at the former leader: that scheduler
 * gets the result first, and the new leader a copy without the output, which frees the slot.
 *
 * That of a durable attempt is kept until a leader says that its end is committed:
 *
 *     made -> unsent -> sent -> acknowledged (gone)
 *               ^        | no acknowledgement for RESULT_AGAIN_MS, another leader or connection
 *               +--------+
 *
 * A scheduler takes a result any number of times and commits the first; so sending again does no
 * harm. No kept result is dropped to make space, since its invocation would run again. Instead the
 * agent refuses new attempts at its bounds, which the results of running attempts can exceed. */
#include "agent/core/core_internal.h"

#include "common/check.h"
#include "common/retention.h"
#include "proto/routed.h"

#include <stdio.h>
#include <string.h>

/* How soon a failed durable attempt's result is tried again: the end of its log may be unread. */
enum { RETRY_MS = 5 };
/* A namespace that keeps less than this part of a bound is never refused. */
enum { FLOOR_PART = 16 };

/* The held or the kept results of one namespace. */
struct core_result_share {
    struct name space;
    struct name function; /* any of the namespace */
    uint64_t count, bytes;
    UT_hash_handle hh;
};

struct core_kept_key {
    struct id128 invocation;
    uint64_t attempt;
    uint64_t attempt_term;
};

/* Texts and output lie behind it. */
struct core_kept {
    struct core_kept_key key;
    struct result r;
    struct digest revision; /* r.revision points here */
    struct core_result_share *share;
    size_t bytes;
    uint64_t put_us;
    bool ends_hold;
    bool sent;
    uint64_t again_us; /* sent: when it is sent again */
    struct core_kept *prev, *next;
    UT_hash_handle hh;
};

static struct core_result_share *share_find(struct core_result_share *all, const char *function)
{
    struct name space;
    struct core_result_share *s;
    qname_namespace(function, &space);
    HASH_FIND_STR(all, space.text, s);
    return s;
}

/* Counts a result for the function's namespace. NULL: out of memory. */
static struct core_result_share *share_take(struct core_result_share **all, const char *function,
                                            size_t bytes)
{
    struct core_result_share *s = share_find(*all, function);
    if (s == nullptr) {
        s = mem_zalloc(1, sizeof *s);
        if (s == nullptr) {
            return nullptr;
        }
        qname_namespace(function, &s->space);
        (void)snprintf(s->function.text, sizeof s->function.text, "%s", function);
        HASH_ADD_STR(*all, space.text, s);
        if (!HASH_IN(s)) {
            mem_free(s);
            return nullptr;
        }
    }
    s->count++;
    s->bytes += bytes;
    return s;
}

static void share_give(struct core_result_share **all, struct core_result_share *s, size_t bytes)
{
    s->bytes -= bytes;
    if (--s->count == 0) {
        HASH_DEL(*all, s);
        mem_free(s);
    }
}

/* A lone namespace reaches the bound, the next one half of it, and so on. */
static bool is_below(uint64_t own, uint64_t total, uint64_t max)
{
    return own < max / FLOOR_PART || own + total < 2 * max;
}

static bool result_send(struct agent_core *c, uint64_t peer, const char *function,
                        const struct result *r)
{
    core_peer_await(c, peer);
    return core_send_for(c, peer, function,
                         &(struct message){.type = MESSAGE_RESULT, .result = *r});
}

static bool held_send(struct agent_core *c, uint64_t peer, const struct core_held *h)
{
    return result_send(c, peer, h->share->function.text, &h->r);
}

/* A result follows the held results of its namespace. But a small result does not wait for large
 * ones, for items, or for a gateway. */
static bool must_queue(const struct agent_core *c, const char *function, const struct result *r)
{
    const struct core_held *first = c->held;
    return first != nullptr && share_find(c->held_shares, function) != nullptr &&
           (r->output.size > RESULT_SMALL_BYTES || (!first->routed && first->behind == nullptr &&
                                                    first->r.output.size <= RESULT_SMALL_BYTES));
}

/* Copies the result's text and output to `tail`. */
static struct result result_copy(const struct result *r, uint8_t *tail)
{
    size_t text = strlen(r->message) + 1;
    struct result copy = *r;
    memcpy(tail, r->message, text);
    copy.message = (const char *)tail;
    if (r->output.size > 0) {
        memcpy(tail + text, r->output.data, r->output.size);
    }
    copy.output = bytes_of(tail + text, r->output.size);
    copy.revision.size = 0;
    return copy;
}

/* ---- Results of calls ---- */

static bool held_admits(const struct agent_core *c, const char *function)
{
    const struct core_result_share *s = share_find(c->held_shares, function);
    return s == nullptr ||
           (is_below(s->count, c->stats.results_held, RESULTS_HELD_BUSY) &&
            is_below(s->bytes, c->stats.results_held_bytes, RESULTS_HELD_BUSY_BYTES));
}

void core_held_drop(struct agent_core *c, struct core_held *h)
{
    if (h->behind != nullptr) {
        core_stream_free(c, h->behind);
    }
    DL_DELETE(c->held, h);
    share_give(&c->held_shares, h->share, h->bytes);
    c->stats.results_held--;
    c->stats.results_held_bytes -= h->bytes;
    mem_free(h);
}

/* Results that wait for a lost gateway must not keep other callers out. */
bool core_held_admits(struct agent_core *c, const char *function)
{
    struct core_held *h, *next;
    if (!c->holds_orphans || held_admits(c, function)) {
        return held_admits(c, function);
    }
    c->holds_orphans = false;
    DL_FOREACH_SAFE(c->held, h, next) {
        if (h->routed && !core_peer_is_open(c, h->origin)) {
            core_held_drop(c, h);
            c->stats.results_held_dropped++;
        }
    }
    return held_admits(c, function);
}

/* The oldest result of the namespace that holds the most: its caller is the likeliest to have given
 * up. */
static struct core_held *held_victim(const struct agent_core *c, bool by_bytes)
{
    const struct core_result_share *most = c->held_shares;
    for (const struct core_result_share *s = most; s != nullptr; s = s->hh.next) {
        most = (by_bytes ? s->bytes > most->bytes : s->count > most->count) ? s : most;
    }
    struct core_held *h = c->held;
    while (h->share != most) {
        h = h->next;
    }
    return h;
}

/* False: out of memory. */
static bool held_add(struct agent_core *c, uint64_t now_us, const struct result *r,
                     const char *function, uint64_t origin, struct core_stream *behind)
{
    const size_t size = sizeof(struct core_held) + strlen(r->message) + 1 + r->output.size;
    const size_t bytes = size + (behind == nullptr ? 0 : core_stream_unsent_bytes(behind));
    while (c->held != nullptr && (c->stats.results_held >= RESULTS_HELD_MAX ||
                                  c->stats.results_held_bytes + bytes > c->config.held_bytes_max)) {
        core_held_drop(c, held_victim(c, c->stats.results_held < RESULTS_HELD_MAX));
        c->stats.results_held_dropped++;
    }
    struct core_held *h = mem_alloc(size);
    struct core_result_share *share =
        h == nullptr ? nullptr : share_take(&c->held_shares, function, bytes);
    if (share == nullptr) {
        mem_free(h);
        c->stats.results_held_dropped++;
        return false;
    }
    *h = (struct core_held){.r = result_copy(r, (uint8_t *)(h + 1)),
                            .share = share,
                            .behind = behind,
                            .origin = origin,
                            .put_us = now_us,
                            .bytes = bytes};
    DL_APPEND(c->held, h);
    c->stats.results_held++;
    c->stats.results_held_bytes += bytes;
    return true;
}

void core_held_put_behind(struct agent_core *c, uint64_t now_us, const struct result *r,
                          const char *function, uint64_t origin, struct core_stream *stream)
{
    if (!held_add(c, now_us, r, function, origin, stream)) {
        core_stream_free(c, stream);
    }
}

void core_held_put_routed(struct agent_core *c, uint64_t now_us, const struct result *r,
                          const char *function, uint64_t gateway, struct core_stream *behind)
{
    const bool queues = r->output.size > RESULT_SMALL_BYTES && must_queue(c, function, r);
    if (behind == nullptr && gateway != 0 && !queues && result_send(c, gateway, function, r)) {
        return;
    }
    if (held_add(c, now_us, r, function, gateway, behind)) {
        c->held->prev->routed = true;
        core_due(c, now_us);
    } else if (behind != nullptr) {
        core_stream_free(c, behind);
    }
}

bool core_held_resume(struct agent_core *c, const struct invoke *v, uint64_t gateway)
{
    struct core_held *h = c->held;
    while (h != nullptr && (!h->routed || h->r.attempt != v->attempt ||
                            id_compare(h->r.invocation, v->invocation) != 0)) {
        h = h->next;
    }
    if (h == nullptr || (h->behind != nullptr && !core_stream_bind(h->behind, gateway))) {
        return false;
    }
    h->origin = gateway;
    return true;
}

static void routed_flush(struct agent_core *c, uint64_t now_us, struct core_held *h)
{
    const bool is_next = h->behind == nullptr || core_stream_unsent_bytes(h->behind) == 0;
    const bool is_open = core_peer_is_open(c, h->origin);
    if (is_open ? is_next && held_send(c, h->origin, h)
                : now_us >= after_ms(h->put_us, ROUTED_RESUME_MS)) {
        core_held_drop(c, h);
    } else if (!is_open) {
        c->holds_orphans = true;
        core_due(c, after_ms(h->put_us, ROUTED_RESUME_MS));
    }
}

bool core_held_of(const struct agent_core *c, struct id128 instance)
{
    const struct core_held *h = c->held;
    while (h != nullptr && (h->r.code != STATUS_OK || id_compare(h->r.instance, instance) != 0)) {
        h = h->next;
    }
    return h != nullptr;
}

void core_held_put(struct agent_core *c, uint64_t now_us, const struct result *r,
                   const char *function, uint64_t origin)
{
    bool lease = agent_core_has_lease(c, now_us);
    bool former = core_is_former_leader(c, origin, r->attempt_term);
    if (!former && lease && !must_queue(c, function, r) && result_send(c, c->leader, function, r)) {
        return;
    }
    (void)held_add(c, now_us, r, function, origin, nullptr);
    if (former || lease) {
        core_due(c, now_us);
    }
}

/* A connection refuses results by their namespace, so each result is offered. */
void core_held_flush(struct agent_core *c, uint64_t now_us)
{
    const bool lease = agent_core_has_lease(c, now_us);
    struct core_held *h, *next;
    core_streams_flush(c, now_us);
    DL_FOREACH_SAFE(c->held, h, next) {
        if (h->routed) {
            routed_flush(c, now_us, h);
            continue;
        }
        if (h->behind != nullptr && core_stream_unsent_bytes(h->behind) > 0) {
            continue;
        }
        if (core_is_former_leader(c, h->origin, h->r.attempt_term)) {
            if (!held_send(c, h->origin, h)) {
                continue;
            }
            h->origin = 0;
            h->r.output = bytes_of(nullptr, 0);
            h->r.run_us = 0; /* The run is counted once. */
        }
        if (lease && held_send(c, c->leader, h)) {
            core_held_drop(c, h);
        }
    }
}

/* ---- Results of durable attempts ---- */

bool core_kept_admits(const struct agent_core *c, const char *function)
{
    const struct core_result_share *s = share_find(c->kept_shares, function);
    return s == nullptr ||
           (is_below(s->count, c->stats.results_kept, RESULTS_KEPT_MAX) &&
            is_below(s->bytes, c->stats.results_kept_bytes, RESULTS_KEPT_BYTES_MAX));
}

size_t core_kept_unsent(const struct agent_core *c, struct attempt_report *out)
{
    size_t count = 0;
    for (const struct core_kept *k = c->kept_unsent; k != nullptr && count < 2 * RESULTS_KEPT_MAX;
         k = k->next) {
        if (k->r.code == STATUS_OK || k->ends_hold) {
            out[count++] = (struct attempt_report){.invocation = k->r.invocation,
                                                   .attempt = k->r.attempt,
                                                   .attempt_term = k->r.attempt_term,
                                                   .instance = k->r.instance,
                                                   .durable = true};
        }
    }
    return count;
}

static void kept_drop(struct agent_core *c, struct core_kept *k)
{
    if (k->sent) {
        DL_DELETE(c->kept_sent, k);
    } else {
        DL_DELETE(c->kept_unsent, k);
    }
    HASH_DEL(c->kept, k);
    share_give(&c->kept_shares, k->share, k->bytes);
    c->stats.results_kept--;
    c->stats.results_kept_bytes -= k->bytes;
    mem_free(k);
}

static struct core_kept *kept_find(const struct agent_core *c, struct id128 invocation,
                                   uint32_t attempt, uint64_t attempt_term)
{
    const struct core_kept_key key = {invocation, attempt, attempt_term};
    struct core_kept *k;
    HASH_FIND(hh, c->kept, &key, sizeof key, k);
    return k;
}

bool core_kept_has(const struct agent_core *c, struct id128 invocation, uint32_t attempt,
                   uint64_t attempt_term)
{
    return kept_find(c, invocation, attempt, attempt_term) != nullptr;
}

/* Sends what is unsent, oldest first, while the leader takes it. */
static void kept_send(struct agent_core *c, uint64_t now_us)
{
    while (c->kept_unsent != nullptr) {
        struct core_kept *k = c->kept_unsent;
        if (!result_send(c, c->leader, k->share->function.text, &k->r)) {
            core_due(c, k->r.code != STATUS_OK ? after_ms(now_us, RETRY_MS) : NEVER_US);
            return;
        }
        DL_DELETE(c->kept_unsent, k);
        k->sent = true;
        k->again_us = after_ms(now_us, RESULT_AGAIN_MS);
        DL_APPEND(c->kept_sent, k);
        core_due(c, k->again_us);
    }
}

void core_kept_flush(struct agent_core *c, uint64_t now_us, bool all)
{
    if (!agent_core_has_lease(c, now_us)) {
        return;
    }
    if (all && c->kept_sent != nullptr) {
        struct core_kept *k;
        DL_FOREACH(c->kept_sent, k) {
            k->sent = false;
        }
        DL_CONCAT(c->kept_sent, c->kept_unsent);
        c->kept_unsent = c->kept_sent;
        c->kept_sent = nullptr;
    }
    while (c->kept_sent != nullptr && c->kept_sent->again_us <= now_us) {
        struct core_kept *k = c->kept_sent;
        DL_DELETE(c->kept_sent, k);
        k->sent = false;
        DL_APPEND(c->kept_unsent, k);
        c->stats.results_again++;
    }
    if (c->kept_sent != nullptr) {
        core_due(c, c->kept_sent->again_us);
    }
    kept_send(c, now_us);
}

void core_kept_put(struct agent_core *c, uint64_t now_us, const struct result *r,
                   const char *function, bool ends_hold)
{
    struct core_kept *k = kept_find(c, r->invocation, r->attempt, r->attempt_term);
    if (k != nullptr) {
        return; /* The first answer stands. */
    }
    size_t bytes = sizeof *k + strlen(r->message) + 1 + r->output.size;
    k = mem_alloc(bytes);
    struct core_result_share *share =
        k == nullptr ? nullptr : share_take(&c->kept_shares, function, bytes);
    if (share == nullptr) {
        mem_free(k);
        c->stats.results_kept_dropped++;
        return;
    }
    *k = (struct core_kept){.key = {r->invocation, r->attempt, r->attempt_term},
                            .r = result_copy(r, (uint8_t *)(k + 1)),
                            .share = share,
                            .bytes = bytes,
                            .put_us = now_us,
                            .ends_hold = ends_hold};
    if (r->revision.size == sizeof k->revision) {
        memcpy(&k->revision, r->revision.data, sizeof k->revision);
        k->r.revision = bytes_of(&k->revision, sizeof k->revision);
    }
    HASH_ADD(hh, c->kept, key, sizeof k->key, k);
    if (!HASH_IN(k)) {
        share_give(&c->kept_shares, share, bytes);
        mem_free(k);
        c->stats.results_kept_dropped++;
        return;
    }
    DL_APPEND(c->kept_unsent, k);
    c->stats.results_kept++;
    c->stats.results_kept_bytes += bytes;
    core_kept_flush(c, now_us, false);
}

void core_kept_ack(struct agent_core *c, const struct result_ack *a)
{
    struct core_kept *k = kept_find(c, a->invocation, a->attempt, a->attempt_term);
    if (k != nullptr) {
        kept_drop(c, k);
        c->stats.results_acked++;
    }
}

void core_results_flush(struct agent_core *c, uint64_t now_us)
{
    const struct core_kept *first = c->kept_unsent;
    const uint64_t held = c->stats.results_held;
    if (c->kept_first) {
        core_kept_flush(c, now_us, false);
        c->kept_first = first != nullptr && c->kept_unsent == first;
        core_held_flush(c, now_us);
    } else {
        core_held_flush(c, now_us);
        core_kept_flush(c, now_us, false);
        c->kept_first = c->stats.results_held < held && c->kept_unsent != nullptr;
    }
}

void agent_core_writable(struct agent_core *c, uint64_t now_us)
{
    core_results_flush(c, now_us);
}

/* ---- Age ---- */

/* Since the spawn or the call, which the invocation's id tells. */
static uint64_t age_ms(const struct agent_core *c, uint64_t now_us, const struct result *r,
                       uint64_t put_us)
{
    uint64_t here_ms = (now_us - put_us) / 1000, made_ms = r->invocation.high >> 16;
    uint64_t unix_ms = c->env.unix_ms == nullptr ? 0 : c->env.unix_ms(c->env.data);
    return unix_ms > made_ms + here_ms ? unix_ms - made_ms : here_ms;
}

/* A node whose clock is days ahead delivers its results all the same. */
static bool is_over(const struct agent_core *c, uint64_t now_us, const struct result *r,
                    uint64_t put_us)
{
    const struct retention times = retention_of(c->retention_ms);
    return now_us - put_us >= times.end_ms * 1000 && age_ms(c, now_us, r, put_us) >= times.kept_ms;
}

void core_results_age(struct agent_core *c, uint64_t now_us)
{
    if (now_us - c->aged_us < retention_of(c->retention_ms).step_ms * 1000) {
        return;
    }
    c->aged_us = now_us;
    struct core_kept *k, *next_kept;
    HASH_ITER(hh, c->kept, k, next_kept) {
        if (is_over(c, now_us, &k->r, k->put_us)) {
            kept_drop(c, k);
            c->stats.results_kept_dropped++;
        }
    }
    struct core_held *h, *next_held;
    DL_FOREACH_SAFE(c->held, h, next_held) {
        if (is_over(c, now_us, &h->r, h->put_us)) {
            core_held_drop(c, h);
            c->stats.results_held_dropped++;
        }
    }
}

static void results_count(struct agent_results *all, const struct result *r, uint64_t ms)
{
    if (all->count++ == 0 || ms > all->age_ms) {
        all->age_ms = ms;
        all->oldest = r->invocation;
    }
}

struct agent_results agent_core_results(const struct agent_core *c, uint64_t now_us)
{
    struct agent_results all = {.count = 0};
    for (const struct core_kept *k = c->kept; k != nullptr; k = k->hh.next) {
        results_count(&all, &k->r, age_ms(c, now_us, &k->r, k->put_us));
    }
    for (const struct core_held *h = c->held; h != nullptr; h = h->next) {
        results_count(&all, &h->r, age_ms(c, now_us, &h->r, h->put_us));
    }
    return all;
}

void core_kept_free(struct agent_core *c)
{
    while (c->kept != nullptr) {
        kept_drop(c, c->kept);
    }
}
