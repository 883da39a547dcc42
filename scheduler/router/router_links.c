/* The agents that have dialed this gateway. A route names an agent by the random number of its
 * process, which only that process can know, so a revoked agent gets no call.
 *
 * Agents send heartbeats. A link that is silent for a short time gets no new call, but keeps its
 * calls until it closes.
 *
 * A call that has not streamed outlives its link: the agent reconnects, or its successor adopts the
 * call, and the router resumes it. A stream outlives only an exit that the agent has announced. */
#include "scheduler/router/router_internal.h"

#include <string.h>

enum {
    HEARD_STEP_US = 100000, /* the precision of router_link.heard_us */
    LEADERLESS_US = 1000000,
    OWN_PAUSE_US = 500000,     /* between two ticks */
    ANSWER_GRACE_US = 5000000, /* after a timeout, of which the agent should tell */
    LOOK_US = 1000000,         /* between two searches for overdue calls */
};

static struct router_link *link_find(const struct router *r, uint64_t handle)
{
    struct router_link *l;
    HASH_FIND(hh, r->links, &handle, sizeof handle, l);
    return l;
}

static struct router_link *boot_find(const struct router *r, uint64_t boot)
{
    struct router_link *l;
    HASH_FIND(by_boot, r->links_by_boot, &boot, sizeof boot, l);
    return l;
}

struct router_link *router_link_for(const struct router *r, const struct route_instance *place)
{
    struct router_link *l = place->key == 0 ? nullptr : boot_find(r, place->boot);
    return l != nullptr && !l->stopping && !l->silent ? l : nullptr;
}

static bool is_lost(struct router_time now, const struct router_link *l)
{
    return now.mono_us - l->heard_us >= SILENCE_LONG_MS * MS_US;
}

bool router_link_may_return(const struct router *r, struct router_time now,
                            const struct route_instance *place)
{
    const struct router_link *open = boot_find(r, place->boot);
    if (open != nullptr) {
        return !is_lost(now, open);
    }
    for (const struct router_link *l = r->gone; l != nullptr; l = l->next) {
        if (l->boot == place->boot && !is_lost(now, l)) {
            return true;
        }
    }
    return false;
}

/* A certificate and its renewals begin with the same digits. */
static bool is_same_node(const struct router_link *a, const struct router_link *b)
{
    return strcmp(a->who.name.text, b->who.name.text) == 0 &&
           strncmp(a->who.serial, b->who.serial, SERIAL_FAMILY_DIGITS) == 0;
}

static void calls_resume(struct router *r, struct router_time now, struct router_link *gone,
                         struct router_link *l)
{
    while (gone->calls != nullptr) {
        struct router_call *c = gone->calls;
        DL_DELETE(gone->calls, c);
        DL_APPEND(l->calls, c);
        c->link = l;
        router_stream_resume(r, now, c);
    }
}

/* A call that may run twice does not wait for an agent that may be dead. */
static struct router_call *first_lost(const struct router_link *l, bool all)
{
    struct router_call *c = l->calls;
    while (c != nullptr && !all && (l->stopping || (!c->committed && c->retries == 0))) {
        c = c->next;
    }
    return c;
}

/* Another link of the same node, which is not silent; NULL: there is none. */
static struct router_link *successor_find(const struct router *r, const struct router_link *l)
{
    struct router_link *k = r->heard;
    while (k != nullptr && !is_same_node(k, l)) {
        k = k->next;
    }
    return k;
}

/* Ends the calls that cannot outlive the link, and resumes the others if there is a successor. */
static void calls_hand_over(struct router *r, struct router_time now, struct router_link *l,
                            struct router_link *successor, bool loses_all)
{
    for (struct router_call *c; (c = first_lost(l, loses_all)) != nullptr;) {
        router_call_lose(r, now, c);
    }
    if (successor != nullptr) {
        calls_resume(r, now, l, successor);
    }
}

void router_link_open(struct router *r, struct router_time now, uint64_t link,
                      const struct identity *who, uint64_t boot)
{
    struct router_link *l = mem_must(mem_zalloc(1, sizeof *l)), *before = boot_find(r, boot);
    *l = (struct router_link){.handle = link, .boot = boot, .who = *who, .heard_us = now.mono_us};
    HASH_ADD(hh, r->links, handle, sizeof l->handle, l);
    DL_APPEND(r->heard, l);
    if (before != nullptr && is_same_node(before, l)) {
        HASH_DELETE(by_boot, r->links_by_boot, before);
        before = nullptr;
    }
    if (before == nullptr) {
        HASH_ADD(by_boot, r->links_by_boot, boot, sizeof l->boot, l);
    }
    for (struct router_link *gone = r->gone; gone != nullptr; gone = gone->next) {
        if (is_same_node(gone, l)) {
            calls_resume(r, now, gone, l);
        }
    }
    /* The agent has given such a link up, but its reset was lost. */
    for (struct router_link *k = r->silent; k != nullptr; k = k->next) {
        if (is_same_node(k, l)) {
            calls_hand_over(r, now, k, l, false);
        }
    }
}

static void list_leave(struct router *r, struct router_link *l)
{
    struct router_link **list = l->silent ? &r->silent : &r->heard;
    DL_DELETE(*list, l);
}

void router_link_close(struct router *r, struct router_time now, uint64_t link, bool silent)
{
    struct router_link *l = link_find(r, link);
    if (l == nullptr) {
        return;
    }
    HASH_DEL(r->links, l);
    if (boot_find(r, l->boot) == l) {
        HASH_DELETE(by_boot, r->links_by_boot, l);
    }
    r->leaderless_links -= l->leaderless;
    l->gone_until_us = now.mono_us + (l->stopping ? SILENCE_LONG_MS : SILENCE_SHORT_MS) * MS_US;
    list_leave(r, l);
    DL_APPEND(r->gone, l);
    struct router_link *successor = successor_find(r, l);
    calls_hand_over(r, now, l, successor, silent && !l->stopping && successor == nullptr);
}

/* ---- Silence ---- */

static void cancel_send(struct router *r, const struct router_link *l, struct id128 invocation,
                        uint32_t attempt)
{
    (void)r->env.send(r->env.data, l->handle, "",
                      &(struct message){.type = MESSAGE_CANCEL,
                                        .cancel = {.invocation = invocation, .attempt = attempt}});
}

static void heard_note(struct router *r, struct router_time now, struct router_link *l)
{
    list_leave(r, l);
    l->silent = false;
    l->heard_us = now.mono_us;
    DL_APPEND(r->heard, l);
}

/* A session's call would only wait for the same instance again. */
static struct router_call *first_repeatable(struct router_time now, const struct router_link *l)
{
    struct router_call *c = l->stopping ? nullptr : l->calls;
    while (c != nullptr && (c->committed || c->retries == 0 || c->permit->function->affinity ||
                            router_call_is_late(now, c))) {
        c = c->next;
    }
    return c;
}

static void silence_begin(struct router *r, struct router_time now, struct router_link *l)
{
    list_leave(r, l);
    l->silent = true;
    DL_APPEND(r->silent, l);
    struct router_link *successor = successor_find(r, l);
    if (successor != nullptr) {
        calls_hand_over(r, now, l, successor, false);
    }
    for (struct router_call *c; (c = first_repeatable(now, l)) != nullptr;) {
        cancel_send(r, l, c->id, c->attempt);
        router_call_lose(r, now, c);
    }
}

/* After a pause of the gateway itself, the agents' heartbeats may only be unread. */
static void silences_begin(struct router *r, struct router_time now)
{
    r->awake_us = now.mono_us - r->ticked_us > OWN_PAUSE_US ? now.mono_us : r->awake_us;
    r->ticked_us = now.mono_us;
    while (r->heard != nullptr && now.mono_us - r->awake_us >= OWN_PAUSE_US &&
           now.mono_us - r->heard->heard_us >= SILENCE_SHORT_MS * MS_US) {
        silence_begin(r, now, r->heard);
    }
}

/* ---- Messages and time ---- */

static void lease_note(struct router *r, struct router_time now, struct router_link *l,
                       const struct heartbeat *h)
{
    l->unleased_us = h->leased ? 0 : l->unleased_us != 0 ? l->unleased_us : now.mono_us;
    r->leaderless_links -= l->leaderless;
    l->leaderless = !h->leased && now.mono_us - l->unleased_us >= LEADERLESS_US;
    r->leaderless_links += l->leaderless;
}

/* The answer to an agent that stops proves that no invoke follows. */
static void heartbeat_take(struct router *r, struct router_time now, struct router_link *l,
                           const struct message *m)
{
    const bool stays = l->stopping && !m->heartbeat.stopping;
    l->stopping = m->heartbeat.stopping;
    lease_note(r, now, l, &m->heartbeat);
    for (struct router_call *c = stays ? l->calls : nullptr; c != nullptr; c = c->next) {
        router_stream_release(r, c);
    }
    if (!l->stopping || !r->env.is_queued(r->env.data, l->handle)) {
        (void)r->env.send(r->env.data, l->handle, "",
                          &(struct message){.type = MESSAGE_REPLY,
                                            .request = m->request,
                                            .reply = {.message = "",
                                                      .leader = "",
                                                      .index = r->checked_index,
                                                      .takes_calls = router_takes_nested(r)}});
    }
}

void router_link_receive(struct router *r, struct router_time now, uint64_t link,
                         const struct message *m)
{
    struct router_link *l = link_find(r, link);
    const struct id128 *id = m->type == MESSAGE_RESULT   ? &m->result.invocation
                             : m->type == MESSAGE_ITEMS  ? &m->items.invocation
                             : m->type == MESSAGE_CREDIT ? &m->credit.invocation
                                                         : nullptr;
    struct router_call *c = nullptr;
    if (id != nullptr) {
        HASH_FIND(hh, r->sent, id, sizeof *id, c);
    }
    if (l != nullptr && now.mono_us - l->heard_us >= HEARD_STEP_US) {
        heard_note(r, now, l);
    }
    if (l != nullptr && m->type == MESSAGE_HEARTBEAT) {
        heartbeat_take(r, now, l, m);
    } else if (c != nullptr && c->link == l) {
        router_call_receive(r, now, c, m);
        /* Its cancel may have overtaken it. */
    } else if (l != nullptr && id != nullptr && m->type != MESSAGE_RESULT) {
        cancel_send(r, l, *id, m->type == MESSAGE_ITEMS ? m->items.attempt : m->credit.attempt);
    }
}

void router_links_tick(struct router *r, struct router_time now)
{
    struct router_link *l, *next;
    silences_begin(r, now);
    DL_FOREACH_SAFE(r->gone, l, next) {
        while (l->calls != nullptr && now.mono_us >= l->gone_until_us) {
            router_call_lose(r, now, l->calls);
        }
        if (l->calls == nullptr && is_lost(now, l)) { /* Until then, sessions wait for it. */
            DL_DELETE(r->gone, l);
            mem_free(l);
        }
    }
    /* An owner may end any call when it hears of another's end, so each end begins the search
     * anew. */
    const bool looks = r->has_broken || now.mono_us - r->looked_us >= LOOK_US;
    r->looked_us = looks ? now.mono_us : r->looked_us;
    r->has_broken = false;
    for (struct router_call *c = looks ? r->sent : nullptr; c != nullptr;) {
        if (c->broken) {
            router_call_fail(r, now, c, STATUS_UNKNOWN,
                             "the connection to the function's node is congested, or input was "
                             "sent without credit");
            c = r->sent;
        } else if (!c->lasts &&
                   now.mono_us >= c->sent_us + c->timeout_ms * MS_US + ANSWER_GRACE_US) {
            router_call_fail(r, now, c, STATUS_TIMEOUT,
                             "the call timed out, and its node has not answered");
            c = r->sent;
        } else {
            c = c->hh.next;
        }
    }
}

void router_links_free(struct router *r)
{
    struct router_link *l, *next;
    HASH_CLEAR(by_boot, r->links_by_boot);
    HASH_ITER(hh, r->links, l, next) {
        HASH_DEL(r->links, l);
        mem_free(l);
    }
    DL_FOREACH_SAFE(r->gone, l, next) {
        mem_free(l);
    }
}
