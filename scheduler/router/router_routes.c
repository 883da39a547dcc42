/* The router itself, what it hears from the leader, and the choice of an instance. */
#include "scheduler/router/router_internal.h"

#include <string.h>

enum {
    SESSION_WAIT_US = 3000000,
    DEPOSED_US = 10000000 /* of silence, after which a lower term counts: that of a new cluster */
};

struct router *router_new(const struct router_env *env)
{
    struct router *r = mem_must(mem_zalloc(1, sizeof *r));
    r->env = *env;
    return r;
}

void router_free(struct router *r)
{
    router_reports_free(r);
    router_links_free(r);
    router_permits_free(r);
    mem_free(r);
}

bool router_is_on(const struct router *r)
{
    return r->term != 0;
}

void router_offer_nested(struct router *r, bool offers)
{
    r->owner_takes_nested = offers;
}

bool router_serves_offline(const struct router *r, struct router_time now)
{
    return router_is_on(r) && r->links != nullptr && !router_has_leader(r, now) &&
           now.mono_us - r->heard_us < r->offline_ms * MS_US;
}

bool router_is_healthy_offline(const struct router *r, struct router_time now)
{
    return router_serves_offline(r, now) && !r->is_outdated;
}

bool router_is_hurried(const struct router *r, struct router_time now)
{
    return r->busy != nullptr && !router_has_leader(r, now);
}

/* A leader says better why, but each new leader counts the timeout anew. */
static struct router_call *first_late(const struct router *r, struct router_time now)
{
    now.mono_us -= router_has_leader(r, now) ? ROUTER_SILENT_US : 0;
    for (const struct router_function *f = r->busy; f != nullptr; f = f->next) {
        for (struct router_call *c = f->waiting; c != nullptr; c = c->next) {
            if (router_call_is_late(now, c)) {
                return c;
            }
        }
    }
    return nullptr;
}

void router_tick(struct router *r, struct router_time now)
{
    struct router_function *f, *next;
    DL_FOREACH_SAFE(r->busy, f, next) {
        router_calls_retry(r, now, f);
    }
    if (now.mono_us - r->swept_us >= ROUTER_TICK_MS * MS_US / 2) {
        r->swept_us = now.mono_us;
        for (struct router_call *c; (c = first_late(r, now)) != nullptr;) {
            router_call_fail(r, now, c, STATUS_TIMEOUT, ROUTER_LATE_TEXT);
        }
        router_links_tick(r, now);
        router_permits_tick(r, now);
        router_reports_tick(r, now);
    }
}

/* ---- Routes ---- */

struct router_function *router_function_find(const struct router *r, const char *name)
{
    struct router_function *f;
    HASH_FIND_STR(r->functions, name, f);
    return f;
}

struct router_place *router_place_find(const struct router_function *f, struct id128 instance)
{
    for (size_t k = 0; k < f->places_count; k++) {
        if (id_compare(f->places[k].said.instance, instance) == 0) {
            return &f->places[k];
        }
    }
    return nullptr;
}

static void route_take(struct router_function *f, uint64_t term, const struct route_update *route)
{
    const size_t count =
        route->instances_count < ROUTE_INSTANCES_MAX ? route->instances_count : ROUTE_INSTANCES_MAX;
    struct router_place *places = mem_must(mem_zalloc(count + 1, sizeof *places));
    for (size_t k = 0; k < count; k++) {
        const struct router_place *before = router_place_find(f, route->instances[k].instance);
        places[k] = before != nullptr ? *before : places[k];
        places[k].said = route->instances[k];
    }
    mem_free(f->places);
    f->places = places;
    f->places_count = count;
    f->term = term;
    f->open = route->open;
    f->affinity = route->affinity;
    f->plain = route->plain;
    f->slots = route->slots;
    f->timeout_ms = route->timeout_ms;
}

static void news_take(struct router *r, struct router_time now, const struct message *m)
{
    if (m->term != r->term || m->router_news.session != r->leader_session) {
        r->session++; /* All permits are renewed, and the leader then sends their routes. */
        for (struct router_function *f = r->functions; f != nullptr; f = f->hh.next) {
            f->term = 0;
        }
    }
    r->is_outdated = false;
    r->term = m->term;
    r->leader_session = m->router_news.session;
    r->rights_index = m->router_news.rights_index;
    r->offline_ms = m->router_news.offline_ms;
    r->heard_us = now.mono_us;
}

bool router_obeys(const struct router *r, struct router_time now, uint64_t term)
{
    return term >= r->term || now.mono_us - r->heard_us >= DEPOSED_US;
}

void router_leader_receive(struct router *r, struct router_time now, const struct message *m)
{
    if (!router_obeys(r, now, m->term)) {
        return;
    }
    if (m->type == MESSAGE_ROUTER_NEWS) {
        news_take(r, now, m);
        return;
    }
    if (r->owner_takes_nested) {
        router_permits_expect_calls(r, now, &m->route_update);
    }
    struct router_function *f = router_function_find(r, m->route_update.function);
    if (f != nullptr) {
        route_take(f, m->term, &m->route_update);
    }
}

/* ---- Choosing ---- */

bool router_function_is_leaderless(const struct router *r, struct router_time now,
                                   const struct router_function *f)
{
    if (!router_has_leader(r, now)) {
        return true;
    }
    bool reaches = false;
    for (size_t k = 0; r->leaderless_links > 0 && k < f->places_count; k++) {
        const struct router_link *l = router_link_for(r, &f->places[k].said);
        if (l != nullptr && !l->leaderless && !f->affinity) {
            return false;
        }
        reaches = reaches || (l != nullptr && l->leaderless);
    }
    return reaches;
}

static bool takes_try(const struct router *r, struct router_time now,
                      const struct router_function *f, const struct router_place *p)
{
    return p->load < f->slots && now.mono_us >= p->refused_us &&
           (now.mono_us >= p->failed_us || router_function_is_leaderless(r, now, f)) &&
           router_link_for(r, &p->said) != nullptr;
}

/* Only the leader knows where a session without a cookie is, and whether an unlisted instance still
 * serves its sessions. If no leader returns soon, the router decides. */
static bool places_sessions(const struct router *r, struct router_time now,
                            const struct router_function *f)
{
    if (router_has_leader(r, now)) {
        return router_function_is_leaderless(r, now, f);
    }
    return now.mono_us - r->heard_us >= SESSION_WAIT_US;
}

/* Whether the instance has ended, or its node is lost. A leader would take it off the route. */
static bool has_left(const struct router *r, struct router_time now, const struct router_place *p)
{
    if (router_has_leader(r, now)) {
        return false;
    }
    if (router_link_for(r, &p->said) != nullptr) {
        return now.mono_us < p->closed_us;
    }
    return p->said.key == 0 || !router_link_may_return(r, now, &p->said);
}

/* The leader's rule for a new session. */
static struct router_place *session_place(const struct router *r, struct router_time now,
                                          struct router_function *f, uint64_t session)
{
    struct router_place *best = nullptr;
    for (struct router_place *p = f->places; p < f->places + f->places_count; p++) {
        if (router_link_for(r, &p->said) == nullptr || has_left(r, now, p)) {
            continue;
        }
        if (best == nullptr || session_score(session, p->said.instance) >
                                   session_score(session, best->said.instance)) {
            best = p;
        }
    }
    return best;
}

/* Load is spread over the instances that stay in any case. Beyond those it is packed, so that a
 * surplus becomes idle. Without a leader nothing stops, so all count as staying. */
static struct router_place *any_place(const struct router *r, struct router_time now,
                                      struct router_function *f)
{
    const bool spreads = router_function_is_leaderless(r, now, f);
    struct router_place *best = nullptr;
    for (size_t k = 1; k <= f->places_count && (best == nullptr || best->load > 0); k++) {
        struct router_place *p = &f->places[(f->turn + k) % f->places_count];
        if ((p->said.needed || spreads) && (best == nullptr || p->load < best->load) &&
            takes_try(r, now, f, p)) {
            best = p;
        }
    }
    f->turn = best != nullptr ? (uint32_t)(best - f->places) : f->turn;
    for (size_t k = 0; k < f->places_count && best == nullptr; k++) {
        best = takes_try(r, now, f, &f->places[k]) ? &f->places[k] : nullptr;
    }
    return best;
}

struct router_place *router_place_choose(const struct router *r, struct router_time now,
                                         struct router_function *f, const struct call *call)
{
    if (!f->affinity || (call->session == 0 && id_is_zero(call->instance))) {
        return any_place(r, now, f);
    }
    struct router_place *p = router_place_find(f, call->instance);
    if ((p == nullptr || has_left(r, now, p)) && places_sessions(r, now, f)) {
        if (call->session == 0) {
            return any_place(r, now, f); /* A browser opens a page, and gets a new cookie. */
        }
        p = session_place(r, now, f, call->session);
    }
    return p != nullptr && takes_try(r, now, f, p) ? p : nullptr;
}
