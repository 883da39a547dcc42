/* No message says for whom an instance is evicted. The link therefore wraps two functions of the
 * core: the stops between claim_grant and claim_withdraw are one eviction. */
#include "simulations/fairness.h"

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "simulations/fairness_progress.h"

enum { SAMPLE_US = 250000 };

struct fairness {
    struct shares shares;
    struct fairness_progress progress;
    struct eviction_group eviction;
    uint64_t index; /* of the last command that any scheduler has applied */
};

static struct world *running;

/* Brings the time up to date. NULL: nothing is checked. */
static struct fairness *fairness_of(const struct world *w)
{
    if (w == nullptr || w->fairness == nullptr || w->clients->stopped) {
        return nullptr;
    }
    w->fairness->shares.now_us = (int64_t)(world_now(w) - w->contention->origin_us);
    return w->fairness;
}

/* ---- Evictions ---- */

void fairness_real_grant(struct function_state *f, struct capacity_scope *s, struct resources freed,
                         uint64_t until_us) __asm__("__real_claim_grant");
void fairness_grant(struct function_state *f, struct capacity_scope *s, struct resources freed,
                    uint64_t until_us) __asm__("__wrap_claim_grant");
void fairness_real_withdraw(struct core *core,
                            struct function_state *f) __asm__("__real_claim_withdraw");
void fairness_withdraw(struct core *core,
                       struct function_state *f) __asm__("__wrap_claim_withdraw");

void fairness_grant(struct function_state *f, struct capacity_scope *s, struct resources freed,
                    uint64_t until_us)
{
    struct fairness *c = fairness_of(running);
    if (c != nullptr && freed.instances > 0) {
        shares_refresh(&c->shares);
        c->eviction =
            (struct eviction_group){.taker = shares_function_get(&c->shares, f->name),
                                    .for_quota = s->node == nullptr,
                                    .node = s->node == nullptr ? 0 : shares_node(s->node->name)};
    }
    fairness_real_grant(f, s, freed, until_us);
}

void fairness_withdraw(struct core *core, struct function_state *f)
{
    struct fairness *c = fairness_of(running);
    if (c != nullptr && c->eviction.count > 0) {
        struct eviction_group *e = &c->eviction;
        world_trace(running, "%zu evictions for %s%s", e->count, f->name,
                    e->for_quota ? ", in its quota" : "");
        eviction_check(&c->shares, e);
        progress_eviction(&c->progress, &c->shares, e);
        for (size_t k = 0; k < e->count; k++) {
            e->victims[k]->stopped = true;
        }
    }
    if (c != nullptr) {
        c->eviction.taker = nullptr;
        c->eviction.count = 0;
    }
    fairness_real_withdraw(core, f);
}

/* The stops of an eviction are recorded as a whole. */
static void stop_note(struct fairness *c, const struct stop *m)
{
    struct eviction_group *e = &c->eviction;
    struct shares_instance *i = shares_instance_find(&c->shares, m->instance);
    if (i == nullptr) {
        return;
    }
    if (m->kill) {
        eviction_check_kill(&c->shares, e, i);
    }
    if (e->taker == nullptr) {
        progress_stop(&c->progress, &c->shares);
        i->stopped = true;
    } else if (!i->stopped && (e->count == 0 || e->victims[e->count - 1] != i)) {
        CHECK(e->count < EVICTION_VICTIMS_MAX);
        e->victims[e->count++] = i;
    }
}

/* ---- The leader's events ---- */

void fairness_leads(const struct scheduler *s)
{
    struct fairness *c = fairness_of(s->world);
    if (c != nullptr) {
        shares_lead(&c->shares, s->core);
    }
}

void fairness_sends(const struct scheduler *s, uint64_t peer, const struct message *m)
{
    struct fairness *c = fairness_of(s->world);
    if (c == nullptr || c->shares.core != s->core) {
        return;
    }
    struct shares *l = &c->shares;
    if (m->type == MESSAGE_START) {
        const size_t node = shares_node(network_peer(s->world->network, peer)->name);
        shares_refresh(l);
        eviction_check_start(l, shares_function_get(l, m->start.spec->name), node);
        progress_start(&c->progress, l);
        shares_start(l, node, &m->start);
    } else if (m->type == MESSAGE_STOP) {
        stop_note(c, &m->stop);
    } else {
        shares_order(l, m);
    }
}

void fairness_receives(const struct scheduler *s, uint64_t peer, const struct message *m)
{
    struct fairness *c = fairness_of(s->world);
    if (c == nullptr || c->shares.core != s->core) {
        return;
    }
    if (m->type == MESSAGE_NODE_REGISTER) {
        shares_register(&c->shares, shares_node(network_peer(s->world->network, peer)->name),
                        &m->node_register);
    } else {
        shares_report(&c->shares, m);
    }
}

void fairness_applies(const struct scheduler *s, uint64_t index, const struct command *cmd)
{
    struct fairness *c = fairness_of(s->world);
    if (c != nullptr && index > c->index) {
        c->index = index;
        shares_command(&c->shares, cmd);
    }
}

bool fairness_quota_is_full(const struct world *w, const struct function *f)
{
    const struct shares *l = &w->fairness->shares;
    return !shares_fits_quota(l, &l->functions[f - w->functions], true);
}

static void sample(struct world *w, void *data, uint64_t arg)
{
    struct fairness *c = fairness_of(w);
    struct shares *l = &c->shares;
    if (l->core != nullptr && core_is_leader(l->core) &&
        l->registered + 1 == 1U << w->contention->nodes_count) {
        shares_refresh(l);
        progress_sample(&c->progress, l);
    }
    if (l->now_us + SAMPLE_US < LOAD_SECONDS * SECOND) {
        world_after(w, SAMPLE_US, sample, data, arg);
    } else {
        progress_end(&c->progress, l);
    }
}

/* ---- Life ---- */

struct fairness *fairness_new(struct world *w)
{
    if (w->contention == nullptr) {
        return nullptr;
    }
    struct fairness *c = mem_must(mem_zalloc(1, sizeof *c));
    shares_init(&c->shares, w);
    running = w;
    world_after(w, SAMPLE_US, sample, nullptr, 0);
    return c;
}

void fairness_free(struct fairness *f)
{
    if (f != nullptr) {
        running = nullptr;
        shares_close(&f->shares);
        mem_free(f);
    }
}
