#include "simulations/versions.h"

#include "proto/need.h"
#include "proto/version.h"
#include "simulations/network.h"
#include "simulations/operators.h"
#include "simulations/tamper.h"

/* How long a silent peer is believed in. */
#define PATIENCE_US (3 * SECOND_US)

static bool accepts(const struct scheduler *s, const struct scheduler *other)
{
    return s->core == nullptr || other->reads >= core_version_needed(s->core);
}

bool versions_meet(const struct scheduler *a, const struct scheduler *b)
{
    return accepts(a, b) && accepts(b, a);
}

static void follow(struct scheduler *s, const struct scheduler *other)
{
    struct heard_scheduler *h = &s->heard[other->number];
    uint64_t now = world_now(s->world);
    if (network_reaches(s->world->network, s->endpoint, other->endpoint)) {
        *h = (struct heard_scheduler){
            .reads = other->reads, .connected = versions_meet(s, other), .at_us = now};
    } else if (!other->endpoint->up || now > h->at_us + PATIENCE_US) {
        h->connected = false;
    }
}

void versions_tell(struct scheduler *s)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    struct core_member told[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    for (size_t i = 0; i < count; i++) {
        const struct scheduler *other = &s->world->schedulers->each[members[i].id - 1];
        if (other == s) {
            told[i] = (struct core_member){s->name, "", s->reads, true};
            continue;
        }
        follow(s, other);
        const struct heard_scheduler *h = &s->heard[other->number];
        told[i] = (struct core_member){other->name, "", h->reads, h->connected};
    }
    tamper_members(s, told, count);
    core_members(s->core, scheduler_time(s), told, count);
}

bool versions_knows(const struct scheduler *s, const struct scheduler *other, uint32_t reads)
{
    const struct heard_scheduler *h = &s->heard[other->number];
    return s == other || (h->connected && h->reads == reads);
}

void versions_check(const struct scheduler *s, const struct command *c)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    uint32_t needs = command_need(c).version;
    for (size_t i = 0; i < count && needs > core_cluster_version(s->core); i++) {
        const struct scheduler *other = &s->world->schedulers->each[members[i].id - 1];
        if (other->reads < needs) {
            world_fail(s->world, "%s writes version %u too early: %s reads %u", s->name, needs,
                       other->name, other->reads);
        }
    }
}

void versions_plan(struct world *w)
{
    uint64_t now = world_now(w), part = w->shape.seconds * SECOND_US / 12;
    struct operators *o = w->operators;
    uint32_t count = w->schedulers->count, first = (uint32_t)world_below(w, count);
    uint32_t second = (first + 1) % count;
    bool by_itself = world_chance(w, 500);
    operators_setting(o, now, "cluster.finalize_after", by_itself ? "1s" : "0s");
    operators_replace(o, now + part, first, VERSION_LATEST);
    operators_replace(o, now + 2 * part, second, VERSION_LATEST);
    operators_replace(o, now + 3 * part, second, VERSION_OLDEST);
    for (uint32_t i = 1; i < count; i++) {
        operators_replace(o, now + (3 + i) * part, (first + i) % count, VERSION_LATEST);
    }
    operators_finalize(o, now + 7 * part, by_itself);
    operators_replace(o, now + 8 * part, second, VERSION_OLDEST);
    operators_replace(o, now + 9 * part, second, VERSION_LATEST);
}
