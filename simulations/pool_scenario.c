/* The checks judge by what runs at the provider and on the machines, not by the leader's view. */
#include "simulations/pool_scenario.h"

#include "simulations/pool_world.h"

#include <string.h>

enum {
    FAULTS_S = 60 * 60,
    EVENT_EVERY_S = 60,
    SURPLUS_S = 15 * 60,
    HEAL_S = 2 * 60 * 60, /* Machines are replaced one at a time, each after its longest job. */
    STEADY_S = 60 * 60,
    HISTORY_BOOTS = 25, /* until a leader trusts the growth that it has seen */
    ADD_S = 20,
    CALL_S = 20,
    CALL_EVERY_S = CALL_S + 1, /* of each caller */
    JOB_S_MAX = 200,
};

struct scenario_run {
    struct pool_world world;
    uint32_t min, max;
    uint32_t calls; /* callers */
    uint32_t jobs;  /* that are kept open */
    uint64_t options;
    uint64_t runner_back_us[POOL_RUNNERS];
};

static bool failed(const struct scenario_run *r)
{
    return r->world.result.failure[0] != '\0';
}

static uint64_t jobs_open(const struct pool_world *w)
{
    const struct job_function *f = jobs_function_find(&pool_world_catalog(w)->jobs, "f");
    return (f == NULL ? 0 : f->queued) + w->spawns_asked;
}

/* ---- What always holds ---- */

static void max_check(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    uint32_t names = 0;
    for (const struct host *h = w->hosts; h != NULL; h = h->next) {
        names += !h->unasked && host_find(w, h->name) == h;
    }
    if (names > r->max) {
        pool_world_fail(w, "%u machines run, above max %u", names, r->max);
    }
}

static uint32_t nodes_lost(const struct pool_world *w)
{
    const struct catalog *c = pool_world_catalog(w);
    uint32_t lost = 0;
    for (const struct catalog_node *n = c->nodes; n != NULL; n = n->hh.next) {
        bool connected = false;
        for (const struct host *h = w->hosts; h != NULL; h = h->next) {
            connected = connected || (h->peer != 0 && strcmp(h->name, n->name) == 0);
        }
        lost += !connected;
    }
    return lost;
}

/* A machine that is no connected node is of no use. Time does not count while nobody can remove it:
 * without a runner, or while a list or a removal fails. Nor does it count for a lost node while
 * another is lost, since the brake may hold. */
static void surplus_check(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    const bool possible = (w->runners[0].up || w->runners[1].up) && w->calls_failing == 0;
    for (struct host *h = w->hosts; h != NULL && possible; h = h->next) {
        if (h->peer != 0) {
            h->useless_us = 0;
        } else if (catalog_node_find(pool_world_catalog(w), h->name) == NULL || nodes_lost(w) < 2) {
            h->useless_us += POOL_S(1);
        }
        if (h->useless_us > POOL_S(SURPLUS_S)) {
            pool_world_fail(w, "the surplus machine %s has lived for 15 minutes", h->name);
        }
    }
}

static void second(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    for (uint64_t caller = w->now_us / POOL_S(1) % CALL_EVERY_S; caller < r->calls;
         caller += CALL_EVERY_S) {
        pool_world_invoke(w, false, CALL_S);
    }
    for (uint64_t until_us = w->now_us + POOL_S(1); w->now_us < until_us;) {
        for (uint64_t open = jobs_open(w); open < r->jobs; open++) {
            pool_world_invoke(w, true, pool_world_between(w, CALL_S, JOB_S_MAX));
        }
        pool_world_step(w);
    }
    for (size_t i = 0; i < POOL_RUNNERS; i++) {
        if (r->runner_back_us[i] != 0 && w->now_us >= r->runner_back_us[i]) {
            r->runner_back_us[i] = 0;
            runner_start(w, i);
        }
    }
    max_check(r);
    surplus_check(r);
}

static void run_for(struct scenario_run *r, uint64_t seconds)
{
    for (uint64_t s = 0; s < seconds && !failed(r); s++) {
        second(r);
    }
}

static void run_until(struct scenario_run *r, bool (*done)(struct scenario_run *), uint64_t seconds,
                      const char *what)
{
    for (uint64_t s = 0; !failed(r) && !done(r); s++) {
        if (s == seconds) {
            pool_world_fail(&r->world, "%s after %llu minutes: %.300s", what,
                            (unsigned long long)seconds / 60,
                            pool_world_query(&r->world, "pools", ""));
        }
        second(r);
    }
}

static void operate(struct scenario_run *r, const char *action, const char *args)
{
    if (pool_world_admin(&r->world, action, POOL_NAME, args) != STATUS_OK) {
        pool_world_fail(&r->world, "%s %s was refused: %s", action, args,
                        (const char *)r->world.text.data);
    }
}

static void pool_set(struct scenario_run *r, const char *more)
{
    char args[128];
    (void)snprintf(args, sizeof args, "min=%u max=%u option=image=%llu %s", r->min, r->max,
                   (unsigned long long)r->options, more);
    operate(r, "pool.set", args);
}

/* ---- Faults ---- */

static uint32_t sometimes(struct pool_world *w, uint32_t most)
{
    return pool_world_chance(w, 600) ? (uint32_t)pool_world_between(w, 1, most) : 0;
}

static void load_change(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    r->calls = sometimes(w, r->max * HOST_SLOTS);
    r->jobs = sometimes(w, r->max * HOST_SLOTS / 2);
    pool_world_trace(w, "the load is %u calls and %u jobs", r->calls, r->jobs);
}

static void provider_change(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    struct cloud_faults *f = &w->faults;
    f->lose_answer = sometimes(w, 300);
    f->fail = sometimes(w, 200);
    f->stall = sometimes(w, 100);
    f->twice = sometimes(w, 200);
    f->never_join = sometimes(w, 300);
    f->quota = pool_world_chance(w, 250) ? (uint32_t)pool_world_between(w, 1, r->max) : 0;
    f->list_lag_s = sometimes(w, 50);
    pool_world_trace(w, "the provider changes: quota %u, lists %u s late", f->quota, f->list_lag_s);
}

static void leader_change(struct scenario_run *r)
{
    pool_world_failover(&r->world, sometimes(&r->world, 90));
}

static void runner_crash(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    const size_t i = pool_world_between(w, 0, POOL_RUNNERS - 1);
    runner_kill(w, i);
    r->runner_back_us[i] = w->now_us + pool_world_between(w, 1, POOL_S(120));
}

static void options_change(struct scenario_run *r)
{
    r->options++;
    pool_set(r, pool_world_chance(&r->world, 300) ? "max_age=20m" : "max_age=none");
}

static void stray_start(struct scenario_run *r)
{
    char name[NAME_BYTES_MAX + 1];
    (void)snprintf(name, sizeof name, "left-%llu", (unsigned long long)r->world.now_us);
    host_create(&r->world, name, false)->unasked = true;
}

static void host_harm(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    struct host *h = w->hosts;
    for (uint64_t skip = pool_world_between(w, 0, hosts_count(w)); skip > 0; skip--) {
        h = h->next;
    }
    if (h == NULL) {
        return;
    }
    const uint64_t kind = pool_world_between(w, 0, 2);
    static const char *const harms[] = {"is cut off", "loses its agent", "is reclaimed"};
    pool_world_trace(w, "%s %s", h->name, harms[kind]);
    if (kind == 0) {
        host_cut(h, pool_world_between(w, POOL_S(2), POOL_S(900)));
    } else if (kind == 1) {
        host_agent_kill(h);
    } else {
        host_end(h);
    }
}

static void faults_run(struct scenario_run *r)
{
    static void (*const events[])(struct scenario_run *) = {
        load_change,     load_change,     load_change,   load_change,
        provider_change, provider_change, leader_change, leader_change,
        runner_crash,    options_change,  stray_start,   host_harm};
    struct pool_world *w = &r->world;
    load_change(r);
    provider_change(r);
    for (const uint64_t until_us = w->now_us + POOL_S(FAULTS_S);
         w->now_us < until_us && !failed(r);) {
        run_for(r, pool_world_between(w, 1, UINT64_C(2) * EVENT_EVERY_S));
        events[pool_world_between(w, 0, sizeof events / sizeof events[0] - 1)](r);
    }
}

/* ---- Afterwards ---- */

/* Every machine is a current, ready node, all work has a slot, and nothing has moved for long. */
static bool is_settled(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    const struct catalog_pool *p = catalog_pool_find(pool_world_catalog(w), POOL_NAME);
    bool settled = w->now_us > w->moved_us + POOL_S(SURPLUS_S) &&
                   hosts_count(w) == p->machines_count && nodes_lost(w) == 0 &&
                   p->machines_count * HOST_SLOTS >= r->calls + r->jobs;
    for (const struct catalog_machine *m = p->machines; m != NULL; m = m->next) {
        settled = settled && m->state == MACHINE_JOINED && m->generation == p->generation;
    }
    return settled;
}

/* The brake leaves many dead nodes to the operator. */
static void dead_nodes_remove(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    for (const struct host *h = w->hosts; h != NULL && nodes_lost(w) > 1;) {
        const struct host *first = host_find(w, h->name);
        bool dead = first == h && catalog_node_find(pool_world_catalog(w), h->name) != NULL;
        for (const struct host *same = h; same != NULL; same = same->next) {
            dead = dead && (same->agent == NULL || strcmp(same->name, h->name) != 0);
        }
        if (dead) {
            (void)pool_world_admin(w, "node.remove", h->name, "");
        }
        h = dead ? w->hosts : h->next;
    }
}

static void heal(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    w->faults = (struct cloud_faults){.error = NULL};
    r->calls = (uint32_t)pool_world_between(w, 1, r->max * HOST_SLOTS / 2);
    r->jobs = (uint32_t)pool_world_between(w, 0, r->max);
    pool_world_trace(w, "healed; the load is %u calls and %u jobs", r->calls, r->jobs);
    pool_set(r, "max_age=none");
    dead_nodes_remove(r);
    run_until(r, is_settled, HEAL_S, "the pool has not settled");
    /* Spare capacity follows the growth of the last hours, which a new leader has not seen. */
    pool_world_failover(w, 0);
    /* It counts in the boot time that it has measured, which the faults may have lengthened. */
    const uint64_t measured_s = catalog_pool_find(pool_world_catalog(w), POOL_NAME)->boot_ms / 1000;
    run_for(r, HISTORY_BOOTS * ((measured_s > w->boot_s ? measured_s : w->boot_s) + ADD_S));
    w->moved_us = w->now_us;
    run_until(r, is_settled, HEAL_S, "the pool has not settled");
}

static void steady_run(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    const uint64_t moves = w->moves, change_s = pool_world_between(w, 0, STEADY_S);
    pool_world_trace(w, "steady with %u machines", hosts_count(w));
    for (uint64_t s = 0; s < STEADY_S && !failed(r); s++) {
        if (s == change_s) {
            pool_world_failover(w, 0);
        }
        second(r);
        if (w->moves != moves) {
            pool_world_fail(w, "the pool changed under a steady load");
        }
    }
}

static bool has_no_work(struct scenario_run *r)
{
    return r->world.calls_open + jobs_open(&r->world) == 0;
}

static bool is_at_min(struct scenario_run *r)
{
    return hosts_count(&r->world) == r->min;
}

static bool is_deleted(struct scenario_run *r)
{
    return pool_world_catalog(&r->world)->pools == NULL;
}

static void end(struct scenario_run *r)
{
    struct pool_world *w = &r->world;
    r->calls = r->jobs = 0;
    pool_world_trace(w, "the load ends");
    run_until(r, has_no_work, SURPLUS_S, "work is left");
    run_until(r, is_at_min, SURPLUS_S, "idle surplus machines live");
    r->calls = HOST_SLOTS * r->max / 2;
    run_for(r, pool_world_between(w, 0, UINT64_C(2) * w->boot_s));
    r->calls = 0;
    operate(r, "pool.delete", "");
    run_until(r, is_deleted, SURPLUS_S, "the pool is not deleted");
    const struct catalog *c = pool_world_catalog(w);
    if (w->hosts != NULL || c->nodes != NULL || c->machines != NULL) {
        pool_world_fail(w, "the deleted pool has left machines or nodes");
    }
    if (w->result.done < w->result.spawned) {
        pool_world_fail(w, "acknowledged jobs were not done");
    }
}

struct status pool_scenario_run(const struct simulation_options *options,
                                struct simulation_result *out)
{
    struct scenario_run r = {.options = 0};
    struct pool_world *w = &r.world;
    pool_world_open(w, options);
    r.max = (uint32_t)pool_world_between(w, 2, 12);
    r.min = sometimes(w, 2);
    w->boot_s = (uint32_t)pool_world_between(w, 10, 120);
    if (pool_world_chance(w, 500)) {
        runner_start(w, 1);
    }
    pool_set(&r, pool_world_chance(w, 500) ? "cpu=4 memory=4Gi" : "");
    static void (*const stages[])(struct scenario_run *) = {faults_run, heal, steady_run, end};
    for (size_t i = 0; i < sizeof stages / sizeof stages[0] && !failed(&r); i++) {
        stages[i](&r);
    }
    pool_world_close(w);
    *out = w->result;
    return status_of(failed(&r) ? STATUS_FAILED : STATUS_OK);
}
