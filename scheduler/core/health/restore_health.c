#include "scheduler/core/health/restore_health.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

#include <stdio.h>
#include <string.h>

enum { PROVING_SUCCESSES = 2 };

static bool is_restored(const struct instance *i)
{
    return strcmp(i->start.origin, "restored") == 0 || strcmp(i->start.origin, "standby") == 0;
}

void restore_health_note_ready(struct core_time now, struct instance *i)
{
    const struct restore_health *h = &i->side->restores;
    const bool is_server =
        instance_is_live(i) && i->side->revision->spec.web && i->function->hold == HOLD_NONE;
    const bool is_in_doubt = !h->proven && now.mono_us >= h->excused_until_us;
    i->restore.on_probation = is_server && is_restored(i) && is_in_doubt && i->concurrency > 1;
}

void restore_health_note_attempt(struct core_time now, struct instance *i)
{
    if (i->restore.on_probation && i->restore.probation_end_us == 0) {
        i->restore.probation_end_us = now.mono_us + RESTORE_PROBATION_MS * UINT64_C(1000);
    }
}

static void probation_end(struct core *c, struct instance *i)
{
    CHECK(i->restore.on_probation);
    i->restore.on_probation = false;
    i->restore.probation_end_us = 0;
    instance_changed(c, i);
}

uint64_t restore_health_due_us(const struct instance *i)
{
    if (i->restore.probation_end_us != 0) {
        return i->restore.probation_end_us;
    }
    /* A failed response may still be open, or a gateway without a leader has sent a request. */
    const bool is_blocked = i->restore.on_probation && i->inflight + i->foreign > 0;
    return is_blocked ? 0 : UINT64_MAX;
}

void restore_health_look(struct core *c, struct core_time now, struct instance *i)
{
    if (now.mono_us < restore_health_due_us(i)) {
        return;
    }
    if (i->restore.probation_end_us == 0) {
        restore_health_note_attempt(now, i);
    } else {
        probation_end(c, i);
    }
}

/* Sends the action to each node that has a snapshot of the revision. No order has this request
 * number, so the replies are dropped. */
static void nodes_order(struct core *c, const struct digest *revision, const char *action)
{
    const struct message m = {.type = MESSAGE_SNAPSHOT_ORDER,
                              .request = CORE_SNAPSHOT_REQUEST,
                              .term = c->term,
                              .snapshot_order = {.revision = *revision, .action = action}};
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        if (n->peer != 0 && node_snapshot_find(n, revision) != nullptr) {
            c->env.send(c->env.data, n->peer, &m);
        }
    }
}

static void unproven_close(struct core *c, struct core_time now, const struct instance *failed)
{
    for (struct instance *i = failed->function->instances; i != nullptr; i = i->next) {
        const bool is_suspect = i == failed || i->restore.successes == 0;
        if (i->side != failed->side || i->counted != INSTANCE_READY || !is_restored(i) ||
            !is_suspect) {
            continue;
        }
        if (instance_is_leaving(i)) {
            leaving_close(c, i);
        } else {
            leaving_order(c, i, LEAVE_UNHEALTHY, false);
        }
    }
    rollout_update(c, now, failed->function);
}

/* A node that has moved the snapshot to other GPUs blames the move first, and restores it once more
 * on its own GPUs. One of the failures is kept for that try. */
static uint32_t failures_allowed(const struct instance *i)
{
    const uint32_t gpus = instance_is_live(i) ? i->side->revision->spec.gpu_count : 0;
    const bool may_have_moved = gpus > 0 && i->node->gpu.gpus_count > gpus;
    return may_have_moved ? RESTORE_FAILURES_MAX - 1 : RESTORE_FAILURES_MAX;
}

static void failure_count(struct core *c, struct core_time now, struct instance *i)
{
    struct restore_health *h = &i->side->restores;
    i->restore.has_failed = true;
    /* A closed instance only finishes the invocations that it has. */
    if (i->leaving.closed || i->function->hold != HOLD_NONE || now.mono_us < h->excused_until_us) {
        return;
    }
    h->proven = false;
    i->restore.probation_end_us = 0; /* The next request gets the whole time. */
    if (h->failures < RESTORE_FAILURES_MAX) {
        h->failures++;
    }
    if (h->failures < failures_allowed(i)) {
        return;
    }
    h->quarantined = true;
    h->cold_failures = 0;
    decisions_of(c, now, ABOUT(.function = i->function->name),
                 "cold starts replace the memory snapshot: restored instances fail their first "
                 "invocations, the last on %s",
                 i->node->name);
    nodes_order(c, &i->side->id, "quarantine");
    unproven_close(c, now, i);
}

static void cold_failure_count(struct core *c, struct core_time now, struct instance *i)
{
    struct restore_health *h = &i->side->restores;
    i->restore.has_failed = true;
    if (!h->quarantined) {
        return;
    }
    if (h->cold_failures < RESTORE_FAILURES_MAX) {
        h->cold_failures++;
    }
    /* A renewal ends the nodes' backoff, so bad inputs must not cause one after another. */
    if (h->cold_failures < RESTORE_FAILURES_MAX || now.mono_us < h->next_renewal_us) {
        return;
    }
    h->quarantined = false;
    h->failures = 0;
    h->excused_until_us = now.mono_us + RESTORE_EXCUSED_MS * UINT64_C(1000);
    h->next_renewal_us = h->excused_until_us;
    decisions_of(c, now, ABOUT(.function = i->function->name),
                 "the next start takes a new memory snapshot: cold instances fail as well");
    nodes_order(c, &i->side->id, "renew");
}

static void snapshot_prove(struct core *c, const struct instance *witness)
{
    struct restore_health *h = &witness->side->restores;
    h->proven = true;
    h->failures = 0;
    h->quarantined = false;
    for (struct instance *i = witness->function->instances; i != nullptr && h->probations > 0;
         i = i->next) {
        if (i->side == witness->side && i->restore.on_probation) {
            probation_end(c, i);
        }
    }
}

void restore_health_note_success(struct core *c, struct core_time now, struct instance *i,
                                 uint64_t sent_us)
{
    struct restore_health *h = &i->side->restores;
    if (!is_restored(i)) { /* The function works, so the snapshot is to blame for failures. */
        h->quarantined = false;
        h->excused_until_us = 0;
        return;
    }
    if (i->restore.successes == 0) {
        i->restore.successes = 1;
        i->restore.first_success_us = now.mono_us;
    } else if (i->restore.successes == 1 && sent_us >= i->restore.first_success_us) {
        i->restore.successes = PROVING_SUCCESSES;
        snapshot_prove(c, i);
    }
}

void restore_health_note_failure(struct core *c, struct core_time now, struct instance *i)
{
    if (!is_restored(i)) {
        cold_failure_count(c, now, i);
    } else if (i->restore.successes == 0) {
        failure_count(c, now, i);
    }
}

void restore_health_note_broken(struct core *c, struct core_time now, struct instance *i)
{
    if (i->restore.has_failed) {
        return; /* The failure of its invocation has been counted. */
    }
    /* Such an instance more likely suffers from an outage, or from its node's lack of memory. */
    const bool is_long_idle = now.mono_us - i->used_us >= RESTORE_IDLE_MS * UINT64_C(1000);
    if (!is_restored(i)) {
        cold_failure_count(c, now, i);
    } else if (i->restore.successes < PROVING_SUCCESSES && !is_long_idle) {
        failure_count(c, now, i);
    }
}

void restore_health_note_end(struct core *c, struct core_time now, struct instance *i,
                             enum status_code code)
{
    const bool was_stopped = i->state == INSTANCE_STOPPING || i->forced;
    if (code == STATUS_CRASHED && !was_stopped) {
        restore_health_note_broken(c, now, i);
    } else if (was_stopped && i->restore.successes > 0 && !i->restore.has_failed) {
        snapshot_prove(c, i);
    }
}

bool restore_health_alert(const struct core *c, const struct function_state *f,
                          char out[REASON_BYTES_MAX])
{
    const struct node *n = node_find(c, f->side->restores.faulty_node.text);
    const struct snapshot_report *s = n != nullptr ? node_snapshot_find(n, &f->side->id) : nullptr;
    if (s == nullptr || !s->faulty || !node_ready(n)) {
        return false;
    }
    /* The rest of the reason may be the function's own text. */
    const char *quote = strstr(s->why, ": ");
    const size_t size = quote != nullptr ? (size_t)(quote - s->why) : strlen(s->why);
    (void)snprintf(out, REASON_BYTES_MAX,
                   "instances start cold on %s, where the memory snapshot "
                   "has failed: %.*s",
                   n->name, (int)size, s->why);
    return true;
}
