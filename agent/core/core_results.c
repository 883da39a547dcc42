/* Results of durable attempts: each is kept until a leader says that its end is committed.
 *
 *     made -> unsent -> sent -> acknowledged (gone)
 *               ^        | no acknowledgement for RESULT_AGAIN_MS, another leader or connection
 *               +--------+
 *
 * A scheduler takes a result any number of times and commits the first; so sending again does no
 * harm. No result is dropped to make space, since its invocation would run again. Instead the agent
 * refuses new attempts at its bounds, which the results of running attempts can exceed. */
#include "agent/core/core_internal.h"

#include "common/check.h"
#include "common/retention.h"

#include <string.h>

/* How soon a result that the leader's connection could not take is tried again. */
enum { KEPT_RETRY_MS = 50 };
/* A namespace that keeps less than this part of a bound is never refused. */
enum { KEPT_FLOOR_PART = 16 };

/* The kept results of one namespace. */
struct core_kept_share {
    struct name space;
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
    struct core_kept_share *share;
    size_t bytes;
    uint64_t put_us;
    bool sent;
    uint64_t again_us; /* sent: when it is sent again */
    struct core_kept *prev, *next;
    UT_hash_handle hh;
};

static struct core_kept_share *share_find(const struct agent_core *c, const char *function)
{
    struct name space;
    struct core_kept_share *s;
    qname_namespace(function, &space);
    HASH_FIND_STR(c->kept_shares, space.text, s);
    return s;
}

/* Counts a result for the function's namespace. NULL: out of memory. */
static struct core_kept_share *share_take(struct agent_core *c, const char *function, size_t bytes)
{
    struct core_kept_share *s = share_find(c, function);
    if (s == NULL) {
        s = mem_zalloc(1, sizeof *s);
        if (s == NULL) {
            return NULL;
        }
        qname_namespace(function, &s->space);
        HASH_ADD_STR(c->kept_shares, space.text, s);
        if (!HASH_IN(s)) {
            mem_free(s);
            return NULL;
        }
    }
    s->count++;
    s->bytes += bytes;
    return s;
}

static void share_give(struct agent_core *c, struct core_kept_share *s, size_t bytes)
{
    s->bytes -= bytes;
    if (--s->count == 0) {
        HASH_DEL(c->kept_shares, s);
        mem_free(s);
    }
}

/* A lone namespace reaches the bound, the next one half of it, and so on. */
static bool is_below(uint64_t own, uint64_t total, uint64_t max)
{
    return own < max / KEPT_FLOOR_PART || own + total < 2 * max;
}

bool core_kept_admits(const struct agent_core *c, const char *function)
{
    const struct core_kept_share *s = share_find(c, function);
    return s == NULL || (is_below(s->count, c->stats.results_kept, RESULTS_KEPT_MAX) &&
                         is_below(s->bytes, c->stats.results_kept_bytes, RESULTS_KEPT_BYTES_MAX));
}

size_t core_kept_unsent(const struct agent_core *c, struct attempt_report *out)
{
    size_t count = 0;
    for (const struct core_kept *k = c->kept_unsent; k != NULL && count < 2 * RESULTS_KEPT_MAX;
         k = k->next) {
        if (k->r.code == STATUS_OK) {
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
    share_give(c, k->share, k->bytes);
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
    return kept_find(c, invocation, attempt, attempt_term) != NULL;
}

/* Sends what is unsent, oldest first, while the leader takes it. */
static void kept_send(struct agent_core *c, uint64_t now_us)
{
    while (c->kept_unsent != NULL) {
        struct core_kept *k = c->kept_unsent;
        const struct message m = {.type = MESSAGE_RESULT, .result = k->r};
        if (!c->env.send(c->env.data, c->leader, &m)) {
            core_due(c, after_ms(now_us, KEPT_RETRY_MS));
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
    if (all && c->kept_sent != NULL) {
        struct core_kept *k;
        DL_FOREACH(c->kept_sent, k) {
            k->sent = false;
        }
        DL_CONCAT(c->kept_sent, c->kept_unsent);
        c->kept_unsent = c->kept_sent;
        c->kept_sent = NULL;
    }
    while (c->kept_sent != NULL && c->kept_sent->again_us <= now_us) {
        struct core_kept *k = c->kept_sent;
        DL_DELETE(c->kept_sent, k);
        k->sent = false;
        DL_APPEND(c->kept_unsent, k);
        c->stats.results_again++;
    }
    if (c->kept_sent != NULL) {
        core_due(c, c->kept_sent->again_us);
    }
    kept_send(c, now_us);
}

void core_kept_put(struct agent_core *c, uint64_t now_us, const struct result *r,
                   const char *function)
{
    struct core_kept *k = kept_find(c, r->invocation, r->attempt, r->attempt_term);
    if (k != NULL) {
        return; /* The first answer stands. */
    }
    size_t text = strlen(r->message) + 1;
    size_t bytes = sizeof *k + text + r->output.size;
    k = mem_alloc(bytes);
    struct core_kept_share *share = k == NULL ? NULL : share_take(c, function, bytes);
    if (share == NULL) {
        mem_free(k);
        c->stats.results_kept_dropped++;
        return;
    }
    uint8_t *tail = (uint8_t *)(k + 1);
    *k = (struct core_kept){.key = {r->invocation, r->attempt, r->attempt_term},
                            .r = *r,
                            .share = share,
                            .bytes = bytes,
                            .put_us = now_us};
    memcpy(tail, r->message, text);
    k->r.message = (const char *)tail;
    if (r->output.size > 0) {
        memcpy(tail + text, r->output.data, r->output.size);
    }
    k->r.output = bytes_of(tail + text, r->output.size);
    HASH_ADD(hh, c->kept, key, sizeof k->key, k);
    if (!HASH_IN(k)) {
        share_give(c, share, bytes);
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
    if (k != NULL) {
        kept_drop(c, k);
        c->stats.results_acked++;
    }
}

/* ---- Age ---- */

/* Since the spawn or the call, which the invocation's id tells. */
static uint64_t age_ms(const struct agent_core *c, uint64_t now_us, const struct result *r,
                       uint64_t put_us)
{
    uint64_t here_ms = (now_us - put_us) / 1000, made_ms = r->invocation.high >> 16;
    uint64_t unix_ms = c->env.unix_ms == NULL ? 0 : c->env.unix_ms(c->env.data);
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
    for (const struct core_kept *k = c->kept; k != NULL; k = k->hh.next) {
        results_count(&all, &k->r, age_ms(c, now_us, &k->r, k->put_us));
    }
    for (const struct core_held *h = c->held; h != NULL; h = h->next) {
        results_count(&all, &h->r, age_ms(c, now_us, &h->r, h->put_us));
    }
    return all;
}

void core_kept_free(struct agent_core *c)
{
    while (c->kept != NULL) {
        kept_drop(c, c->kept);
    }
}
