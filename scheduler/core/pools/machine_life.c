/* What follows for each machine of a pool, whatever size the pool should have: a step for each
 * state of scheduler/state/pools.h. Times that must outlast a leader are those of the records. */
#include "common/units.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/pools/pool_moves.h"

#include <stdio.h>

enum {
    ABSENT_S = 60,       /* between two lists that lack a machine, since lists can be late */
    LOST_REPLACE_S = 60, /* An agent that restarts is back sooner. */
    LOST_REMOVE_MS = 9 * 60 * 1000, /* from then on */
    DOUBLED_MS = 5 * 60 * 1000,     /* after its join, for a successor to come first */
    EXTERNAL_LOST_S = 3600,
    STRAY_MS = 5 * 60 * 1000, /* for its node to register, after a backup restore */
};

static const char deleted[] = "its pool is being deleted";
static const char stays_lost[] = "its node stays lost";

static uint64_t state_age_ms(const struct pool_look *k, const struct catalog_machine *m)
{
    return k->now_ms > m->since_ms ? k->now_ms - m->since_ms : 0;
}

/* Whether the last list was ordered when the machine had been in its state for so long. */
static bool listed_after(const struct pool_look *k, const struct catalog_machine *m, uint64_t ms)
{
    return k->watch->listed_us != 0 &&
           state_age_ms(k, m) >= ms + (k->now.mono_us - k->watch->listed_us) / 1000;
}

static bool is_absent(const struct pool_look *k, const struct machine_watch *w)
{
    return w->absent_us != 0 && k->watch->listed_us >= w->absent_us + SECONDS_US(ABSENT_S);
}

/* A lost machine that the pool does not need is removed without a replacement. */
static bool brake_holds(const struct pool_look *k)
{
    return pool_is_braked(&k->counts) && k->counts.serving < k->watch->want.machines;
}

static void step_wanted(struct pool_look *k, const struct catalog_machine *m,
                        const struct machine_watch *w)
{
    const char *outdated = machine_outdated(k->core, m);
    if (k->pool->deleting || outdated != nullptr) {
        machine_send(k, m, MACHINE_REMOVING, outdated != nullptr ? outdated : deleted);
    } else if (w->added || (w->alive > 0 && w->order.number == 0)) {
        machine_propose(k, (struct command_machine_move){
                               .name = m->name, .state = MACHINE_BOOTING, .id = w->id});
    }
}

static void step_booting(struct pool_look *k, const struct catalog_machine *m,
                         const struct machine_watch *w)
{
    char why[MACHINE_TEXT_BYTES], limit[UNIT_STRING_BYTES];
    if (k->pool->deleting || !machine_is_current(k->core, m)) {
        machine_send(k, m, MACHINE_REMOVING,
                     k->pool->deleting ? deleted : machine_outdated(k->core, m));
        return;
    }
    if (state_age_ms(k, m) >= pool_boot_max_ms(k->pool) + w->paused_us / 1000) {
        unit_format(UNIT_DURATION, pool_boot_max_ms(k->pool), limit);
        (void)snprintf(why, sizeof why, "it did not join within %s", limit);
    } else if (is_absent(k, w) && listed_after(k, m, UINT64_C(2000) * ABSENT_S)) {
        (void)snprintf(why, sizeof why, "it did not join, and the provider %s",
                       w->listed > 0 ? "says that it has stopped" : "does not list it");
    } else {
        return;
    }
    machine_propose(k, (struct command_machine_move){
                           .name = m->name, .state = MACHINE_REMOVING, .why = why, .failed = true});
}

static bool has_stopped(struct pool_look *k, const struct catalog_machine *m,
                        const struct machine_watch *w)
{
    const bool stopped = is_absent(k, w) && machine_lost_us(k->core, m) >= SECONDS_US(ABSENT_S);
    if (stopped) {
        machine_send(k, m, MACHINE_REMOVING, "its node is lost, and the provider does not run it");
    }
    return stopped;
}

static void step_joined(struct pool_look *k, const struct catalog_machine *m,
                        const struct machine_watch *w)
{
    const uint64_t lost_us = machine_lost_us(k->core, m);
    if (has_stopped(k, m, w)) {
        return;
    }
    if (k->pool->deleting) {
        machine_send(k, m, MACHINE_LEAVING, deleted);
    } else if (machine_is_doubled(k->core, m) && k->now_ms >= m->joined_ms + DOUBLED_MS) {
        machine_send(k, m, MACHINE_LEAVING, machine_outdated(k->core, m));
    } else if (catalog_node_mode(&k->core->catalog, m->name) != NODE_MODE_NORMAL) {
        /* An operator may be rebooting it. A drain would replace the operator's mode. */
        if (lost_us >= SECONDS_US(LOST_REPLACE_S) + LOST_REMOVE_MS * UINT64_C(1000) &&
            !brake_holds(k)) {
            machine_send(k, m, MACHINE_REMOVING, stays_lost);
        }
    } else if (lost_us >= SECONDS_US(LOST_REPLACE_S) && !brake_holds(k)) {
        machine_send(k, m, MACHINE_LEAVING, "its node is lost");
    }
}

/* Whether the machine is drained, and its logs are stored. The first call has them fetched. */
static bool is_emptied(const struct pool_look *k, const struct catalog_machine *m)
{
    const struct core_env *env = &k->core->env;
    const struct node *n = node_find(k->core, m->name);
    return n != nullptr && drain_is_over(n) &&
           (env->logs_store == nullptr || env->logs_store(env->data, m->name, n->drain.since_us));
}

static void step_leaving(struct pool_look *k, const struct catalog_machine *m,
                         const struct machine_watch *w)
{
    /* Without a runner the machine stays anyway, and can be taken back. */
    if (!pool_has_runner(k->watch, k->now) || has_stopped(k, m, w)) {
        return;
    }
    const bool lacks =
        k->counts.serving + k->counts.booting + k->counts.lost < k->watch->want.machines;
    if (is_emptied(k, m) && !(lacks && machine_may_return(k, m))) {
        machine_send(k, m, MACHINE_REMOVING, "it is drained");
    } else if (machine_lost_us(k->core, m) >= SECONDS_US(LOST_REPLACE_S) &&
               (k->pool->deleting || (state_age_ms(k, m) >= LOST_REMOVE_MS && !brake_holds(k)))) {
        machine_send(k, m, MACHINE_REMOVING, stays_lost);
    }
}

static void step_removing(struct pool_look *k, const struct catalog_machine *m,
                          const struct machine_watch *w)
{
    const uint64_t listed_us = k->watch->listed_us;
    if (w->removed_us != 0 && w->listed == 0 && listed_us >= w->removed_us &&
        listed_us >= w->doubt_until_us &&
        (m->joined_ms != 0 || listed_us >= w->unlisted_until_us)) {
        machine_send(k, m, MACHINE_GONE, "");
    }
}

static void step_stray(struct pool_look *k, const struct catalog_machine *m,
                       const struct machine_watch *w)
{
    if (!machine_name_is_own(k->core, k->pool, m->name)) {
        /* The backup's cluster may still run and use the machine. */
        if (k->pool->deleting || state_age_ms(k, m) >= STRAY_MS) {
            machine_send(k, m, MACHINE_GONE, "only its record, since its node has not registered");
        }
    } else if (w->listed == 0 && is_absent(k, w)) {
        machine_send(k, m, MACHINE_GONE, "the provider does not list it");
    } else if (k->pool->deleting || (w->listed > 0 && listed_after(k, m, STRAY_MS))) {
        machine_send(k, m, MACHINE_REMOVING, "this cluster no longer wants it");
    }
}

static void step_external(struct pool_look *k, const struct catalog_machine *m)
{
    const uint64_t lost_us =
        m->state == MACHINE_BOOTING ? state_age_ms(k, m) * 1000 : machine_lost_us(k->core, m);
    if (lost_us >= SECONDS_US(EXTERNAL_LOST_S)) {
        machine_send(k, m, MACHINE_GONE, "its node was lost for an hour");
    } else if (k->pool->deleting && m->state == MACHINE_JOINED) {
        machine_send(k, m, MACHINE_LEAVING, deleted);
    } else if (k->pool->deleting && (m->state == MACHINE_BOOTING || is_emptied(k, m) ||
                                     lost_us >= SECONDS_US(LOST_REPLACE_S))) {
        machine_send(k, m, MACHINE_GONE, deleted);
    }
}

static void working_note(const struct pool_look *k, struct machine_watch *w)
{
    w->faulty_us = 0;
    if (w->worked_us == 0) {
        w->worked_us = k->now.mono_us;
    }
    if (!w->sound && k->now.mono_us >= w->worked_us + SECONDS_US(MACHINE_SOUND_S)) {
        w->sound = true;
        k->watch->bad_in_a_row = 0;
    }
}

/* A new machine that is as faulty as those before it suggests a broken image, so each waits longer
 * for its successor. */
static void fault_note(const struct pool_look *k, const struct catalog_machine *m,
                       struct machine_watch *w)
{
    if (w->faulty_us == 0) {
        w->faulty_us = k->now.mono_us;
        w->bad_before = w->sound ? 0 : k->watch->bad_in_a_row;
    }
    if (!w->sound && !w->counted_bad && k->now.mono_us >= machine_fault_due_us(k->core, m)) {
        w->counted_bad = true;
        k->watch->bad_in_a_row += w->bad_before == k->watch->bad_in_a_row;
    }
}

static void faults_watch(const struct pool_look *k, const struct catalog_machine *m,
                         struct machine_watch *w)
{
    const struct node *n = node_find(k->core, m->name);
    if (n == nullptr || !n->gpu_said) {
        return;
    }
    if (machine_is_faulty(k->core, m)) {
        fault_note(k, m, w);
    } else {
        working_note(k, w);
    }
}

static bool has_registered(const struct core *c, const char *name)
{
    const struct node *n = node_find(c, name);
    return n != nullptr && !n->lost && catalog_node_find(&c->catalog, name) != nullptr;
}

/* A listed name gets a record before anything is done to it. The commit also proves that this
 * leader is current: a deposed leader would take the new leader's machines for strays. A name that
 * may be another cluster's keeps only its watch, which raises the alert pool_machines_unknown. */
static void strays_record(struct pool_look *k)
{
    const struct catalog *c = &k->core->catalog;
    struct machine_watch *w, *next;
    HASH_ITER(hh, k->watch->machines, w, next) {
        const struct catalog_pool *of = catalog_pool_of(c, w->name);
        if (of == k->pool) {
            continue;
        }
        if (w->listed == 0 || of != nullptr ||
            (catalog_node_find(c, w->name) != nullptr && !machine_name_is_of(w->name, k->pool))) {
            machine_watch_free(k->watch, w);
        } else if ((machine_name_is_own(k->core, k->pool, w->name) ||
                    has_registered(k->core, w->name)) &&
                   k->pool->machines_count < POOL_MACHINES_MAX) {
            machine_propose(k, (struct command_machine_move){
                                   .name = w->name,
                                   .state = MACHINE_STRAY,
                                   .why = "the provider lists it, but it has no record"});
        }
    }
}

void machine_life_look(struct pool_look *k)
{
    static void (*const steps[MACHINE_STATES])(struct pool_look *, const struct catalog_machine *,
                                               const struct machine_watch *) = {
        [MACHINE_WANTED] = step_wanted,     [MACHINE_BOOTING] = step_booting,
        [MACHINE_JOINED] = step_joined,     [MACHINE_LEAVING] = step_leaving,
        [MACHINE_REMOVING] = step_removing, [MACHINE_STRAY] = step_stray};
    strays_record(k);
    for (const struct catalog_machine *m = k->pool->machines; m != nullptr; m = m->next) {
        if (m->state == MACHINE_JOINED) {
            (void)is_emptied(k, m); /* Whoever has drained it may remove it at any time. */
        }
        if (m->external) {
            step_external(k, m);
        } else {
            struct machine_watch *w = machine_watch_get(k->watch, m->name);
            faults_watch(k, m, w);
            steps[m->state](k, m, w);
        }
    }
}
