/* A restart is one replicated time. Instances that were started before it are replaced as on a
 * draining node (rollout.c), and memory snapshots from before it are deleted:
 *
 *     committed -> replacements start -> enough are ready -> no old instance serves: finished
 *
 * then the failures: no replacement starts, and the old instances serve on; no node has capacity,
 * and an old instance may be evicted (victims.c).
 *
 * A trial start (trial_starts.h) tells whether new instances start, also if there is no old one.
 *
 * The finish is replicated too (revision_records.h), and final: an old instance whose node returns
 * gets no new work. A new leader tells old instances by the time in their IDs. */
#include "scheduler/core/scaling/restarts.h"

#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>

enum {
    IDLE_US_MIN = 60000000, /* enough for the starts that show whether a replacement can start */
    WAITING_US = 2000000,   /* for capacity; less is part of a start */
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

struct status make_function_restart(const struct action *a, struct command *out)
{
    if (catalog_function_find(&a->core->catalog, a->admin->name) == nullptr) {
        return function_unknown(a->core, a->admin->name, "", a->msg);
    }
    out->type = COMMAND_FUNCTION_RESTART;
    out->command_function_restart.name = a->admin->name;
    return status_ok();
}

/* ---- Instances and snapshots ---- */

bool restart_replaces(const struct instance *i)
{
    return i->restarted_ms < i->function->restart.began_ms;
}

bool restart_excludes(const struct instance *i)
{
    return i->restarted_ms < i->function->restart.finished_ms;
}

bool restart_awaits_replacement(struct core_time now, const struct instance *i)
{
    const struct function_state *f = i->function;
    return restart_replaces(i) &&
           now.mono_us < larger(i->used_us, f->restart.since_us) +
                             larger(f->current->spec.idle_ms * 1000, IDLE_US_MIN);
}

/* ---- The course of a restart ---- */

bool restart_is_on(const struct function_state *f)
{
    return f->restart.finished_ms < f->restart.began_ms && f->hold == HOLD_NONE;
}

void restart_follow(struct core_time now, struct function_state *f,
                    const struct catalog_function *known)
{
    struct restart *r = &f->restart;
    if (known == nullptr || known->restarted_ms < r->began_ms) {
        *r = (struct restart){}; /* Another function has the name. */
    }
    if (known != nullptr) {
        r->since_us = known->restarted_ms == r->began_ms ? r->since_us : now.mono_us;
        r->began_ms = known->restarted_ms;
        r->finished_ms = larger(r->finished_ms, known->restart_finished_ms);
    }
}

static bool may_have_snapshots(const struct catalog_function *f)
{
    const struct catalog_revision *r = f->revisions;
    while (r != nullptr && !snapshot_is_wanted(&r->spec)) {
        r = r->next;
    }
    return r != nullptr;
}

void restart_applied(struct core *c, struct core_time now, const struct command *cmd)
{
    struct function_state *f = function_state_find(c, cmd->command_function_restart.name);
    if (!c->leader || f == nullptr) {
        return;
    }
    decisions_of(c, now, ABOUT(.function = f->name), "restart its instances: requested by %s",
                 cmd->by);
    /* What kept instances from starting may have been repaired. */
    start_allowed(f->side);
    if (f->canary != nullptr) {
        start_allowed(f->canary);
    }
    f->trial.failed_count = 0;
    f->side->crash_loop = (struct crash_loop){};
    f->replacing = false;
    if (may_have_snapshots(catalog_function_find(&c->catalog, f->name))) {
        for (struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
            node_snapshots_sweep(c, n);
        }
    }
    trial_start_begin(c, f, false);
}

static uint32_t old_serving(const struct function_state *f)
{
    uint32_t count = 0;
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        count += restart_replaces(i) && i->counted == INSTANCE_READY && node_ready(i->node) &&
                 rollout_serves(i);
    }
    return count;
}

void restart_tick(struct core *c, struct core_time now, struct function_state *f)
{
    if (restart_is_on(f) && core_settled(c, now) && old_serving(f) == 0) {
        f->restart.finished_ms = f->restart.began_ms;
        revision_records_due(c, f);
        decisions_of(c, now, ABOUT(.function = f->name), "the restart is finished");
    }
}

/* ---- For people ---- */

bool restart_fails_for_canary(const struct function_state *f)
{
    return restart_is_on(f) && f->canary != nullptr && f->canary->leaving > 0 &&
           f->canary->failures >= TRIAL_FAILURES_MAX;
}

/* A release has no trial that would wait for a new instance after the old ones were evicted. */
static bool release_lacks_instance(const struct function_state *f)
{
    return f->canary != nullptr && f->canary->revision->time_ms <= f->restart.began_ms &&
           f->canary->ready <= f->canary->leaving && f->side->ready <= f->side->leaving;
}

const char *restart_state(const struct core *c, struct core_time now,
                          const struct function_state *f)
{
    if (!restart_is_on(f) && !release_lacks_instance(f)) {
        const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
        return k->restart_finished_ms == k->restarted_ms ? "finished" : "running";
    }
    const uint64_t since_us = f->side->refused > 0 ? f->side->refused_us : f->pending_us;
    const bool waits = f->side->starting == 0 && !trial_start_is_wanted(f) && since_us != 0 &&
                       now.mono_us - since_us > WAITING_US;
    return trial_fails(c, now, f) || restart_fails_for_canary(f) ||
                   f->trial_start.state == TRIAL_START_FAILED
               ? "failed"
           : waits ? "waiting"
                   : "running";
}

bool restart_explain(const struct function_state *f, char out[REASON_BYTES_MAX])
{
    const uint32_t serving = old_serving(f);
    uint32_t working = 0;
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        working += restart_replaces(i) && i->inflight + i->foreign > 0;
    }
    if (serving > 0) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "the restart waits for new instances to become ready; %u old %s meanwhile",
                       serving, serving == 1 ? "instance serves" : "instances serve");
    } else if (working > 0) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "%u instance%s from before the restart will stop after %s invocations",
                       working, working == 1 ? "" : "s", working == 1 ? "its" : "their");
    }
    return serving + working > 0;
}
