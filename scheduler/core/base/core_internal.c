/* Small functions on the core's state that every layer uses: peers, replies, IDs and settling. */
#include "scheduler/core/base/core_internal.h"

#include "scheduler/state/values/function_spec.h"

struct peer *peer_find(const struct core *c, uint64_t handle)
{
    struct peer *p;
    HASH_FIND(hh, c->peers, &handle, sizeof handle, p);
    return p;
}

void send_reply(struct core *c, uint64_t peer, uint64_t request, enum status_code code,
                const char *message)
{
    if (request == 0) {
        return;
    }
    const struct message m = {
        .type = MESSAGE_REPLY,
        .request = request,
        .reply = {.code = code, .message = message, .index = c->catalog.index}};
    c->env.send(c->env.data, peer, &m);
}

struct id128 core_new_id(struct core *c, struct core_time now)
{
    uint64_t high = c->env.random(c->env.data);
    return id_make(now.unix_ms, high, c->env.random(c->env.data));
}

struct id128 core_applied_invocation(const struct core *c, uint64_t index)
{
    const struct applied *o = &c->outcomes[index % OUTCOMES_MAX];
    return index != 0 && o->index == index ? o->invocation : (struct id128){};
}

bool core_settled(const struct core *c, struct core_time now)
{
    return now.mono_us >= c->settle_until_us || c->nodes_reported == HASH_COUNT(c->catalog.nodes) ||
           (c->nodes_awaited != 0 && c->nodes_reported >= c->nodes_awaited);
}

/* Thousands of agents take seconds to find a new leader. What it started meanwhile would run
 * twice. */
void core_settle_longer(struct core *c, struct core_time now)
{
    uint64_t until_us = now.mono_us + (uint64_t)c->config.settle_ms * 1000 / 2;
    until_us = until_us < c->settle_last_us ? until_us : c->settle_last_us;
    if (!core_settled(c, now) && until_us > c->settle_until_us) {
        c->settle_until_us = until_us;
    }
}

const struct catalog *core_catalog(const struct core *c)
{
    return &c->catalog;
}

bool core_is_leader(const struct core *c)
{
    return c->leader;
}

struct retention core_retention(const struct core *c)
{
    return jobs_retention(&c->catalog.jobs);
}

bool core_invocation_sensitive(const struct core *c, struct id128 invocation)
{
    const struct job *j = jobs_find(&c->catalog.jobs, invocation);
    const struct catalog_function *f =
        j == nullptr ? nullptr : catalog_function_find(&c->catalog, j->function->name);
    return f != nullptr && spec_is_sensitive(&catalog_current(f)->spec);
}
