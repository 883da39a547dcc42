/* Which tokens may call which functions without the leader. A permit is renewed whenever rights may
 * have changed, also while nobody uses it, so that it is valid when an outage begins. */
#include "scheduler/router/router_internal.h"

#include <stdio.h>
#include <string.h>

enum {
    /* Beyond these, permits without open calls are dropped. */
    SPACE_PERMITS_MAX = 2000,
    PERMITS_MAX = 100000,
    CALLEES_MAX = 64,
    LOOKS_A_TICK = 512,
    RENEW_US = 300000000,
    /* So often a token's call passes the leader, which notes that its rights are in use. */
    GATE_US = 60000000,
    GRACE_US = 5000000,        /* for a stream whose right has ended, in case it comes back */
    OFFLINE_US_MIN = 10000000, /* for a stream, which must outlast an election */
};
#define UNUSED_US (UINT64_C(24) * 3600 * 1000 * MS_US)

struct router_space {
    struct name name;
    uint32_t permits;
    UT_hash_handle hh;
};

/* ---- The table ---- */

static struct router_function *function_get(struct router *r, const struct name *name)
{
    struct router_function *f = router_function_find(r, name->text);
    struct name space = {.text = ""};
    if (f != nullptr) {
        return f;
    }
    f = mem_must(mem_zalloc(1, sizeof *f));
    f->name = *name;
    HASH_ADD_STR(r->functions, name.text, f);
    qname_namespace(name->text, &space);
    HASH_FIND_STR(r->spaces, space.text, f->space);
    if (f->space == nullptr) {
        f->space = mem_must(mem_zalloc(1, sizeof *f->space));
        f->space->name = space;
        HASH_ADD_STR(r->spaces, name.text, f->space);
    }
    return f;
}

static void name_fill(struct name *out, const char *text)
{
    memcpy(out->text, text, strnlen(text, sizeof out->text - 1));
}

void router_permit_key_fill(struct router_permit_key *key, const struct digest *token,
                            const struct call *call)
{
    name_fill(&key->function, call->function);
    if (call->caller_count == 1) {
        key->token = call->caller->revision;
        key->boot = call->caller->boot;
        name_fill(&key->caller, call->caller->function);
    } else {
        key->token = *token;
        key->kind = call->kind == ITEM_KIND_HTTP ? ITEM_KIND_HTTP : ITEM_KIND_NONE;
    }
}

struct router_permit *router_permit_find(const struct router *r,
                                         const struct router_permit_key *key)
{
    struct router_permit *p;
    HASH_FIND(hh, r->permits, key, sizeof *key, p);
    return p;
}

static struct router_permit *permit_get(struct router *r, const struct router_permit_key *key)
{
    struct router_permit *p = router_permit_find(r, key);
    if (p == nullptr) {
        p = mem_must(mem_zalloc(1, sizeof *p));
        p->key = *key;
        p->function = function_get(r, &key->function);
        p->function->permits++;
        p->function->space->permits++;
        HASH_ADD(hh, r->permits, key, sizeof p->key, p);
        DL_PREPEND(r->idle, p); /* The next tick looks there first. */
    }
    return p;
}

/* It has no calls. */
static void permit_free(struct router *r, struct router_permit *p)
{
    struct router_function *f = p->function;
    struct router_space *space = f->space;
    for (size_t k = 0; k < r->renewing_count && p->renewing; k++) {
        r->renewing[k] = r->renewing[k] == p ? nullptr : r->renewing[k];
    }
    DL_DELETE(r->idle, p);
    HASH_DEL(r->permits, p);
    mem_free(p);
    if (--f->permits == 0) {
        HASH_DEL(r->functions, f);
        mem_free(f->places);
        mem_free(f);
    }
    if (--space->permits == 0) {
        HASH_DEL(r->spaces, space);
        mem_free(space);
    }
}

void router_permits_free(struct router *r)
{
    while (r->idle != nullptr) {
        permit_free(r, r->idle);
    }
}

void router_permit_join(struct router *r, struct router_time now, struct router_permit *p,
                        struct router_call *c)
{
    if (p->calls == nullptr) {
        DL_DELETE(r->idle, p);
        DL_APPEND(r->active, p);
    }
    DL_APPEND2(p->calls, c, permit_prev, permit_next);
    c->permit = p;
    p->used_us = now.mono_us;
}

/* Only a tick frees permits, so that a function outlives the event in which its last call ends. */
void router_permit_leave(struct router *r, struct router_call *c)
{
    struct router_permit *p = c->permit;
    if (p == nullptr) {
        return;
    }
    DL_DELETE2(p->calls, c, permit_prev, permit_next);
    c->permit = nullptr;
    if (p->calls == nullptr) {
        DL_DELETE(r->active, p);
        DL_PREPEND(r->idle, p);
    }
}

/* ---- Judgments ---- */

/* asked_us: no later than the leader has judged. */
static void said_take(struct router_permit *p, uint64_t asked_us, const struct permit *said)
{
    p->index = said->index;
    p->judged_us = asked_us;
    p->until_us = asked_us + said->valid_ms * MS_US;
    p->denied = said->valid_ms == 0;
    p->asks = said->asks;
    (void)snprintf(p->user, sizeof p->user, "%s", said->user);
}

struct router_permit *router_permit_put(struct router *r, struct router_time now,
                                        const struct router_permit_key *key,
                                        const struct permit *said)
{
    struct router_permit *p = permit_get(r, key);
    if (said->index >= p->index || p->session != r->session) {
        said_take(p, now.mono_us, said);
    }
    p->gated_us = now.mono_us;
    return p;
}

static bool is_valid(const struct router *r, struct router_time now, const struct router_permit *p)
{
    return now.mono_us < p->until_us && p->index != 0 && p->index >= r->rights_index;
}

bool router_permit_allows_try(const struct router *r, struct router_time now,
                              const struct router_permit *p)
{
    return is_valid(r, now, p) &&
           (router_has_leader(r, now)
                ? (digest_is_zero(&p->key.token) && p->key.caller.text[0] == '\0') ||
                      (p->gated_us != 0 && now.mono_us - p->gated_us < GATE_US) ||
                      router_function_is_leaderless(r, now, p->function)
                : router_serves_offline(r, now));
}

static struct router_permit_key http_key(const struct digest *token, const char *function)
{
    struct router_permit_key key = {.token = *token, .kind = ITEM_KIND_HTTP};
    name_fill(&key.function, function);
    return key;
}

bool router_permits(const struct router *r, struct router_time now, const struct digest *token,
                    const char *function)
{
    const struct router_permit_key key = http_key(token, function);
    const struct router_permit *p = router_permit_find(r, &key);
    return p != nullptr && router_permit_allows_try(r, now, p);
}

/* The next renewal judges the permit, also if it was denied. */
static struct router_permit *permit_expect(struct router *r, const struct router_permit_key *key)
{
    struct router_permit *p = permit_get(r, key);
    if (p->denied) {
        p->denied = false;
        p->index = 0;
    }
    return p;
}

void router_expect(struct router *r, const char *function)
{
    const struct router_permit_key key = http_key(&(struct digest){}, function);
    permit_expect(r, &key)->expected = true;
}

void router_permits_expect_calls(struct router *r, struct router_time now,
                                 const struct route_update *route)
{
    for (size_t i = 0; i < route->instances_count && i < ROUTE_INSTANCES_MAX; i++) {
        struct caller caller = {.function = route->function,
                                .revision = route->revision,
                                .boot = route->instances[i].boot};
        for (size_t k = 0; k < route->calls_count && k < CALLEES_MAX; k++) {
            struct router_permit_key key = {.kind = 0};
            router_permit_key_fill(&key, nullptr,
                                   &(struct call){.function = route->calls[k].text,
                                                  .caller = &caller,
                                                  .caller_count = 1});
            const struct router_function *f = router_function_find(r, key.function.text);
            if (f == nullptr || f->space->permits < SPACE_PERMITS_MAX / 2 ||
                router_permit_find(r, &key) != nullptr) {
                permit_expect(r, &key)->used_us = now.mono_us;
            }
        }
    }
}

/* ---- Renewals ---- */

static void renewal_add(struct router *r, struct router_time now, struct router_permit *p)
{
    const bool is_due = p->session != r->session || p->index == 0 || p->index < r->rights_index ||
                        now.mono_us - p->judged_us >= RENEW_US;
    if (is_due && !p->renewing && r->renewing_count < ROUTED_PERMITS_MAX) {
        p->renewing = true;
        r->renewing[r->renewing_count++] = p;
    }
}

static void renewal_end(struct router *r)
{
    for (size_t k = 0; k < r->renewing_count; k++) {
        if (r->renewing[k] != nullptr) {
            r->renewing[k]->renewing = false;
        }
    }
    r->renewing_count = 0;
}

static bool is_surplus(const struct router *r, struct router_time now,
                       const struct router_permit *p)
{
    const bool is_crowded =
        p->function->space->permits > SPACE_PERMITS_MAX || HASH_COUNT(r->permits) > PERMITS_MAX;
    return p->denied || (!p->expected && (is_crowded || now.mono_us - p->used_us > UNUSED_US));
}

/* The permits of open calls go first. The idle ones take turns. */
static void renewal_begin(struct router *r, struct router_time now)
{
    struct permit_key keys[ROUTED_PERMITS_MAX];
    const bool asks = r->renewing_count == 0 && router_is_on(r) && router_has_leader(r, now);
    for (struct router_permit *p = asks ? r->active : nullptr; p != nullptr; p = p->next) {
        renewal_add(r, now, p);
    }
    for (size_t n = 0, count = HASH_COUNT(r->permits);
         n < LOOKS_A_TICK && n < count && r->idle != nullptr &&
         (!asks || r->renewing_count < ROUTED_PERMITS_MAX);
         n++) {
        struct router_permit *p = r->idle;
        if (is_surplus(r, now, p) && !p->renewing) {
            permit_free(r, p);
            continue;
        }
        DL_DELETE(r->idle, p);
        DL_APPEND(r->idle, p);
        if (asks) {
            renewal_add(r, now, p);
        }
    }
    if (!asks || r->renewing_count == 0) {
        return;
    }
    for (size_t k = 0; k < r->renewing_count; k++) {
        const struct router_permit_key *key = &r->renewing[k]->key;
        keys[k] = (struct permit_key){key->token, key->function.text, key->caller.text};
    }
    r->renewing_us = now.mono_us;
    r->renewing_session = r->session;
    if (!r->env.permits_get(r->env.data,
                            &(struct message){.type = MESSAGE_PERMITS_GET,
                                              .permits_get = {keys, r->renewing_count}})) {
        renewal_end(r);
    }
}

void router_permits_answer(struct router *r, struct router_time now, const struct message *m)
{
    const bool is_whole =
        m->type == MESSAGE_PERMITS && m->permits.permits_count == r->renewing_count;
    bool more = is_whole && r->renewing_count == ROUTED_PERMITS_MAX;
    for (size_t k = 0; is_whole && k < r->renewing_count; k++) {
        struct router_permit *p = r->renewing[k];
        if (p != nullptr && (m->permits.permits[k].index >= p->index || p->session != r->session)) {
            said_take(p, r->renewing_us, &m->permits.permits[k]);
        }
        if (p != nullptr) {
            p->session = r->renewing_session;
        }
        more = more && p != nullptr && p->calls != nullptr;
    }
    renewal_end(r);
    if (more) {
        renewal_begin(r, now);
    }
}

/* ---- Open streams ---- */

static struct router_call *stream_to_end(struct router_time now, struct router_permit *p,
                                         bool offline)
{
    const bool lapsed = now.mono_us >= p->until_us && p->judged_us != 0;
    struct router_call *c = p->calls;
    p->lapsed_us = !lapsed ? 0 : p->lapsed_us != 0 ? p->lapsed_us : now.mono_us;
    const bool ends = offline || (lapsed && now.mono_us - p->lapsed_us >= GRACE_US);
    while (ends && c != nullptr &&
           (c->link == nullptr || (c->call.stream == STREAM_OFF && !c->call.body_follows))) {
        c = c->permit_next;
    }
    return ends ? c : nullptr;
}

/* An owner may end any call when it hears of another's end, so each end begins the search anew. */
static void streams_end(struct router *r, struct router_time now)
{
    const uint64_t silent_us = now.mono_us - r->heard_us;
    const bool offline = silent_us >= r->offline_ms * MS_US && silent_us >= OFFLINE_US_MIN;
    for (struct router_permit *p = r->active; p != nullptr;) {
        struct router_call *c = stream_to_end(now, p, offline);
        if (c == nullptr) {
            p = p->next;
            continue;
        }
        router_call_fail(r, now, c, offline ? STATUS_UNKNOWN : STATUS_DENIED,
                         offline
                             ? "the stream was ended: no leader has answered for " OFFLINE_SETTING
                             : "the stream was ended: its caller may no longer call the function");
        p = p->calls != nullptr ? p : r->active;
    }
}

void router_permits_tick(struct router *r, struct router_time now)
{
    streams_end(r, now);
    r->checked_index = r->rights_index;
    for (const struct router_permit *p = r->active; p != nullptr; p = p->next) {
        r->checked_index = p->index < r->checked_index && !p->denied ? p->index : r->checked_index;
    }
    renewal_begin(r, now);
}
