#include "scheduler/core/cluster/exercise_runs.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/call_faults.h"
#include "scheduler/core/model/exercise_states.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>
#include <string.h>

enum {
    LOOK_EVERY_US = 100000,
    PENDING_MAX = 16,
    /* How long a new leader leaves a run whose lease is over to its conductor, who had nobody to
     * renew it with. */
    GRACE_US = 1500000,
};

void exercise_runs_close(struct core *c)
{
    if (c->runs != nullptr) {
        call_faults_clear(c);
        exercise_stops_prune(c, true);
        mem_free(c->runs);
        c->runs = nullptr;
    }
}

/* ---- Ends that the leader commits ---- */

static void on_proposed(void *data, struct status s, const char *, uint64_t)
{
    (void)s; /* The next look proposes again what is still due. */
    struct core *c = data;
    c->runs->pending--;
}

static void propose(struct core *c, struct core_time now, const struct state_exercise *e,
                    uint32_t change, const char *by)
{
    const struct command cmd = {
        .type = COMMAND_EXERCISE, .by = by, .command_exercise = {.change = change, .run = e->run}};
    c->runs->pending++;
    core_submit(c, now, &cmd, on_proposed, c);
}

static bool has_lapsed(const struct core *c, struct core_time now, const struct state_exercise *e)
{
    const uint64_t wall_ms = core_wall_ms(c, now);
    if (wall_ms >= e->until_ms && now.mono_us >= c->runs->leads_us + GRACE_US) {
        return true;
    }
    for (size_t i = 0; i < e->targets_count; i++) {
        const struct catalog_node *n = exercise_target_node(&c->catalog, e->targets[i].text);
        if (n != nullptr && n->until_ms != 0 && wall_ms >= n->until_ms) {
            return true;
        }
    }
    return false;
}

static void look(struct core *c, struct core_time now)
{
    struct exercise_runs *r = exercise_runs_of(c);
    r->look_us = now.mono_us + LOOK_EVERY_US;
    exercise_stops_prune(c, false);
    if (!c->leader) {
        call_faults_clear(c);
        return;
    }
    if (r->term != c->term) {
        r->term = c->term;
        r->leads_us = now.mono_us;
    }
    call_faults_sync(c, now);
    const bool idle = r->pending == 0;
    for (const struct catalog_exercise *x = c->catalog.exercises;
         x != nullptr && idle && r->pending < PENDING_MAX; x = x->next) {
        const struct state_exercise *e = &x->record;
        const char *stopper = exercise_runs_stopper(c, e->run);
        if (stopper != nullptr) {
            /* A scheduler stops only a run whose lease is over, which is abandoned. */
            const bool is_abandoned = strncmp(stopper, "scheduler/", strlen("scheduler/")) == 0 &&
                                      core_wall_ms(c, now) >= e->until_ms;
            propose(c, now, e, is_abandoned ? EXERCISE_LAPSE : EXERCISE_STOP, stopper);
        } else if (e->verdict == EXERCISE_RUNNING && has_lapsed(c, now, e)) {
            propose(c, now, e, EXERCISE_LAPSE, "");
        }
    }
}

void exercise_runs_tick(struct core *c, struct core_time now)
{
    if (c->runs != nullptr ? now.mono_us >= c->runs->look_us : c->catalog.exercises != nullptr) {
        look(c, now);
    }
}

void exercise_runs_applied(struct core *c, struct core_time now, const struct command *cmd)
{
    const struct command_exercise *m = &cmd->command_exercise;
    const bool own = cmd->type == COMMAND_EXERCISE && m->change != EXERCISE_RENEW;
    if (!own && cmd->type != COMMAND_SETTING && cmd->type != COMMAND_FUNCTION_DELETE) {
        return;
    }
    for (const struct catalog_exercise *x = c->catalog.exercises; x != nullptr; x = x->next) {
        const struct state_exercise *e = &x->record;
        const bool touched = e->verdict == EXERCISE_RUNNING || e->ended_ms == c->catalog.time_ms;
        for (size_t i = 0; touched && i < e->targets_count; i++) {
            const struct catalog_node *n = exercise_target_node(&c->catalog, e->targets[i].text);
            if (n != nullptr && n->index == c->catalog.index) {
                node_sync(c, n->name);
            }
        }
    }
    if (!c->leader || (c->runs == nullptr && c->catalog.exercises == nullptr)) {
        return;
    }
    call_faults_sync(c, now);
    const struct state_exercise *e = own ? exercise_of_run(&c->catalog, m->run) : nullptr;
    if (e != nullptr && m->change == EXERCISE_STEP && fault_is_of_calls(m->fault)) {
        decisions_of(c, now, ABOUT(.function = e->function), "exercise %s of %s began %s for %u ms",
                     e->name, e->by, m->fault, m->hold_ms);
    }
}

/* ---- Stops ---- */

static bool stop_covers(const struct core *c, struct id128 run, const struct state_exercise *e)
{
    return exercise_runs_goes_on(c, e) && (id_is_zero(run) || id_compare(run, e->run) == 0);
}

void exercise_runs_stop(struct core *c, struct core_time now, struct id128 run, const char *by)
{
    for (const struct catalog_exercise *x = c->catalog.exercises; x != nullptr; x = x->next) {
        if (stop_covers(c, run, &x->record)) {
            exercise_stop_note(c, &x->record, by);
        }
    }
    look(c, now);
}

static bool may_stop(const struct core *c, const struct state_exercise *e)
{
    const struct access_scope scope = access_scope_of(e->function);
    return gate_may(c, MAY(EXERCISE_RUN), &access_cluster) ||
           (!exercise_is_of_cluster(e) && gate_may(c, MAY(FUNCTION_DEPLOY), &scope));
}

struct status exercise_runs_take_stop(struct core *c, struct core_time now, uint64_t peer,
                                      struct id128 run, bool *of_cluster, struct errmsg *msg)
{
    const struct peer *p = peer_find(c, peer);
    CHECK(p != nullptr);
    c->gate.asker = p;
    const bool all = gate_may(c, MAY(EXERCISE_RUN), &access_cluster);
    const struct state_exercise *stopped = nullptr;
    unsigned count = 0;
    bool denied = false;
    for (const struct catalog_exercise *x = c->catalog.exercises;
         x != nullptr && (all || c->leader); x = x->next) {
        const struct state_exercise *e = &x->record;
        if (stop_covers(c, run, e) && may_stop(c, e)) {
            exercise_stop_note(c, e, p->by);
            stopped = e;
            count++;
        } else if (stop_covers(c, run, e)) {
            denied = denied || exercise_is_of_cluster(e);
        }
    }
    c->gate.asker = nullptr;
    if (!all && !c->leader) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is not the leader");
    }
    if (count == 0 && denied) {
        audit_count(c, p->by, "exercise.stop", "", STATUS_DENIED);
        return access_refusal(&c->catalog.access, p->who.name.text, MAY(EXERCISE_RUN),
                              &access_cluster, core_wall_ms(c, now), msg);
    }
    if (count == 1) {
        (void)snprintf(msg->text, sizeof msg->text, "stopped exercise %s", stopped->name);
    } else if (count > 1) {
        (void)snprintf(msg->text, sizeof msg->text, "stopped %u exercises", count);
    } else {
        (void)snprintf(msg->text, sizeof msg->text, "no exercise is running");
    }
    *of_cluster = all;
    look(c, now);
    return status_ok();
}

/* ---- The faults of the core ---- */

static void drain_state(const struct core *c, const struct drill *d, const char *target,
                        struct drill_state *out)
{
    const struct catalog_node *n = exercise_target_node(&c->catalog, target);
    const struct node *soft = n == nullptr ? nullptr : node_find(c, n->name);
    out->count = soft == nullptr ? 0 : soft->instances_count;
    if (n == nullptr) {
        out->state = DRILL_REFUSED;
        out->message = "only a node can be drained";
    } else if (n->until_ms != 0) {
        out->state = d->check ? DRILL_ABLE : DRILL_ACTIVE;
    } else if (d->status) {
        out->state = DRILL_ENDED;
    } else if (n->mode != NODE_MODE_NORMAL) {
        out->state = DRILL_REFUSED;
        out->message = "the node is already cordoned or draining";
    } else {
        out->state = d->check ? DRILL_ABLE : DRILL_ENDED;
    }
}

void exercise_runs_own_state(const struct core *c, struct core_time now, const struct drill *d,
                             const char *target, struct drill_state *out)
{
    static const char prefix[] = "function/";
    *out = (struct drill_state){.run = d->run, .step = d->step, .message = ""};
    if (strncmp(target, prefix, sizeof prefix - 1) != 0) {
        drain_state(c, d, target, out);
        return;
    }
    const char *function = target + sizeof prefix - 1;
    const struct call_fault *f = call_fault_find(c, function);
    if (d->check) {
        const bool known = catalog_function_find(&c->catalog, function) != nullptr;
        out->state = known ? DRILL_ABLE : DRILL_REFUSED;
        out->message = known ? "" : "there is no such function";
    } else if (f != nullptr && id_compare(f->run, d->run) == 0 && f->step == d->step) {
        out->state = call_fault_is_active(c, now, f) ? DRILL_ACTIVE : DRILL_ENDED;
        out->held_us = (f->ended_us != 0 ? f->ended_us : now.mono_us) - f->since_us;
        out->count = f->affected;
    }
}
