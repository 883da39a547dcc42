#include "scheduler/state/exercises.h"

#include "proto/probe.h"
#include "proto/refusal_texts.h"
#include "scheduler/state/exercise_records.h"

#include <stdio.h>
#include <string.h>

/* ---- Drains ---- */

static uint64_t step_most_ms(const struct command_exercise *step)
{
    return step->most_ms > step->hold_ms ? step->most_ms : step->hold_ms;
}

/* A node that somebody else has cordoned or drained stays as it is. */
static void drains_begin(struct catalog *c, const struct state_exercise *r,
                         const struct command_exercise *step)
{
    for (size_t i = 0; i < step->targets_count; i++) {
        struct catalog_node *n = exercise_target_node(c, step->targets[i].text);
        if (n != nullptr && n->mode == NODE_MODE_NORMAL) {
            n->mode = NODE_MODE_DRAINING;
            n->until_ms = c->time_ms + step_most_ms(step);
            n->index = c->index;
            (void)snprintf(n->reason, sizeof n->reason, "exercise %s", r->name);
        }
    }
}

static void drains_end(struct catalog *c, const struct state_exercise *r, uint64_t until_ms)
{
    for (size_t i = 0; i < r->targets_count; i++) {
        struct catalog_node *n = exercise_target_node(c, r->targets[i].text);
        if (n != nullptr && n->until_ms != 0 && n->until_ms <= until_ms) {
            n->mode = NODE_MODE_NORMAL;
            n->until_ms = 0;
            n->index = c->index;
            n->reason[0] = '\0';
        }
    }
}

/* ---- Changes ---- */

static void run_close(struct catalog *c, struct catalog_exercise *e, uint32_t verdict,
                      const char *why)
{
    drains_end(c, &e->record, UINT64_MAX);
    e->record.verdict = verdict;
    e->record.ended_ms = c->time_ms;
    if (verdict == EXERCISE_PASSED || verdict == EXERCISE_FAILED) {
        e->record.counted_ms = c->time_ms;
        e->record.missed = false;
    }
    exercise_line_copy(e->why, sizeof e->why, why);
}

static struct status allowed_check(const struct catalog *c, struct errmsg *msg)
{
    return exercises_allowed(c)
               ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "exercises are forbidden: the setting " REFUSED_EXERCISES " is no");
}

/* A namespace's run learns nothing about the run that it waits for, unless that is its own. */
static struct status turn_check(const struct catalog *c, const struct state_exercise *fresh,
                                struct errmsg *msg)
{
    for (const struct catalog_exercise *e = c->exercises; e != nullptr; e = e->next) {
        const struct state_exercise *r = &e->record;
        if (r->verdict != EXERCISE_RUNNING) {
            continue;
        }
        if (exercise_is_of_cluster(r) && !exercise_is_of_cluster(fresh)) {
            return status_fail(
                msg, STATUS_CONFLICT,
                "an exercise of the cluster is running; try again when it has ended");
        }
        if (exercise_is_of_cluster(fresh) ||
            exercise_same_namespace(r->function, fresh->function)) {
            return status_fail(
                msg, STATUS_CONFLICT,
                "exercise %s of %s is running; wait for it, or end it: skep exercise stop", r->name,
                r->by);
        }
    }
    return status_ok();
}

static struct status over(const struct state_exercise *r, struct errmsg *msg)
{
    return status_fail(msg, STATUS_CONFLICT, "the run is over: %s%s%s",
                       exercise_verdict_name(r->verdict), r->why[0] == '\0' ? "" : ": ", r->why);
}

static struct status function_check(const struct catalog *c, const char *function,
                                    struct errmsg *msg)
{
    return function[0] == '\0' || strcmp(function, PROBE_FUNCTION) == 0 ||
                   catalog_function_find(c, function) != nullptr
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND, "no function is named %s", function);
}

static struct status apply_begin(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_exercise *m = &cmd->command_exercise;
    struct state_exercise fresh = {.name = text_of(m->name),
                                   .function = text_of(m->function),
                                   .run = m->run,
                                   .by = text_of(cmd->by),
                                   .targets = m->targets,
                                   .targets_count = m->targets_count,
                                   .since_ms = c->time_ms,
                                   .until_ms = c->time_ms + EXERCISE_LEASE_MS,
                                   .every_ms = m->every_ms};
    TRY(exercise_record_check(&fresh, msg));
    struct catalog_exercise *old = exercise_record_find(c, fresh.name, fresh.function);
    const struct catalog_exercise *same = exercise_record_find_run(c, m->run);
    if (same != nullptr && same != old) {
        return status_fail(msg, STATUS_INVALID, "another exercise has a run with this ID");
    }
    if (same != nullptr) {
        return same->record.verdict == EXERCISE_RUNNING ? status_ok() : over(&same->record, msg);
    }
    TRY(allowed_check(c, msg));
    TRY(function_check(c, fresh.function, msg));
    for (size_t i = 0; i < m->targets_count; i++) {
        TRY(exercise_target_check(c, m->targets[i].text, msg));
    }
    TRY(turn_check(c, &fresh, msg));
    return exercise_record_replace(c, fresh, old, msg);
}

/* A refusal does not begin the exercise's period: somebody may only have tried it. */
static struct status apply_refuse(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_exercise *m = &cmd->command_exercise;
    struct catalog_exercise *old = exercise_record_find(c, text_of(m->name), text_of(m->function));
    /* Without its targets, a record of the cluster would become the record of a namespace. */
    const bool keeps_targets = old != nullptr && old->record.function[0] != '\0';
    const struct state_exercise fresh = {.name = text_of(m->name),
                                         .function = text_of(m->function),
                                         .run = m->run,
                                         .targets = keeps_targets ? old->record.targets : nullptr,
                                         .targets_count =
                                             keeps_targets ? old->record.targets_count : 0,
                                         .by = text_of(cmd->by),
                                         .since_ms = c->time_ms,
                                         .ended_ms = c->time_ms,
                                         .every_ms = old != nullptr ? old->record.every_ms : 0,
                                         .verdict = EXERCISE_REFUSED,
                                         .why = m->why,
                                         .missed = m->unattended};
    TRY(exercise_record_check(&fresh, msg));
    /* A timer whose function is gone must raise an alert too. */
    TRY(m->unattended ? status_ok() : function_check(c, fresh.function, msg));
    if (exercise_record_find_run(c, m->run) != nullptr) {
        return status_fail(msg, STATUS_EXISTS, "the cluster has a record of this run");
    }
    return old != nullptr && old->record.verdict == EXERCISE_RUNNING
               ? status_fail(msg, STATUS_CONFLICT, "exercise %s is running", fresh.name)
               : exercise_record_replace(c, fresh, old, msg);
}

static struct status apply_schedule(struct catalog *c, const struct command_exercise *m,
                                    struct errmsg *msg)
{
    const struct state_exercise fresh = {.name = text_of(m->name),
                                         .function = text_of(m->function),
                                         .by = "",
                                         .verdict = EXERCISE_NEVER_RUN,
                                         .scheduled = true};
    TRY(exercise_record_check(&fresh, msg));
    struct catalog_exercise *e = exercise_record_find(c, fresh.name, fresh.function);
    if (e == nullptr) {
        return m->unattended ? exercise_record_replace(c, fresh, nullptr, msg) : status_ok();
    }
    struct state_exercise *r = &e->record;
    const bool was_overdue = exercise_overdue_ms(r) != 0 && c->time_ms >= exercise_overdue_ms(r);
    if (m->unattended && !r->scheduled && !was_overdue) {
        r->counted_ms = c->time_ms; /* The new timer gets one period for its first run. */
    }
    r->scheduled = m->unattended;
    r->missed = r->missed && r->scheduled;
    if (!r->scheduled && r->verdict == EXERCISE_NEVER_RUN) {
        exercise_record_free(c, e);
    }
    return status_ok();
}

static struct status lease_extend(const struct catalog *c, struct state_exercise *r, uint64_t ms,
                                  struct errmsg *msg)
{
    const uint64_t until_ms = c->time_ms + ms;
    if (!exercise_is_of_cluster(r) && until_ms > r->since_ms + EXERCISE_OF_FUNCTION_MS_MAX) {
        return status_fail(msg, STATUS_CONFLICT,
                           "an exercise of a function lasts at most %d minutes",
                           EXERCISE_OF_FUNCTION_MS_MAX / 60000);
    }
    r->until_ms = until_ms > r->until_ms ? until_ms : r->until_ms;
    return status_ok();
}

struct status exercise_fault_check(const struct command_exercise *step, struct errmsg *msg)
{
    const char *fault = text_of(step->fault);
    const size_t size = strlen(fault);
    if (size == 0 || size >= DRILL_FAULT_BYTES ||
        strspn(fault, "abcdefghijklmnopqrstuvwxyz._") != size) {
        return status_fail(msg, STATUS_INVALID, "fault: name a fault, such as net.cut");
    }
    const bool calls = fault_is_of_calls(fault), drain = strcmp(fault, FAULT_NODE_DRAIN) == 0;
    if (step->hold_ms > DRILL_HOLD_MS_MAX || (step->hold_ms == 0 && (calls || drain))) {
        return status_fail(msg, STATUS_INVALID, "%s: a fault lasts from 1ms to %d minutes", fault,
                           DRILL_HOLD_MS_MAX / 60000);
    }
    if (step->most_ms > (calls ? 0 : DRILL_HELD_MS_MAX)) {
        return status_fail(msg, STATUS_INVALID, "%s: a fault is held for at most %d minutes", fault,
                           calls ? 0 : DRILL_HELD_MS_MAX / 60000);
    }
    if (calls ? step->targets_count > 0 : step->targets_count == 0) {
        return status_fail(msg, STATUS_INVALID, "%s %s", fault,
                           calls ? "takes a function, not a target" : "needs a target");
    }
    if (calls && (step->share_milli == 0 || step->share_milli > EXERCISE_SHARE_MILLI_MAX)) {
        return status_fail(msg, STATUS_INVALID, "%s: the share is from 0.1%% to 100%%", fault);
    }
    if (strcmp(fault, FAULT_CALLS_SLOW) == 0 &&
        (step->delay_ms == 0 || step->delay_ms > DRILL_HOLD_MS_MAX)) {
        return status_fail(msg, STATUS_INVALID, "%s: the delay is from 1ms to %d minutes", fault,
                           DRILL_HOLD_MS_MAX / 60000);
    }
    return status_ok();
}

/* Only the leader that sees this succeed sends the step's orders, so they are sent at most once. */
static struct status apply_step(struct catalog *c, struct catalog_exercise *e,
                                const struct command_exercise *m, struct errmsg *msg)
{
    struct state_exercise *r = &e->record;
    TRY(allowed_check(c, msg));
    TRY(exercise_fault_check(m, msg));
    if (m->step <= r->step) {
        return status_fail(msg, m->step == 0 ? STATUS_INVALID : STATUS_EXISTS,
                           "step %u cannot be ordered: the next step is %u", m->step, r->step + 1);
    }
    for (size_t i = 0; i < m->targets_count; i++) {
        if (!exercise_has_target(r, m->targets[i].text)) {
            return status_fail(msg, STATUS_DENIED, "%.80s was not a target when the run began",
                               m->targets[i].text);
        }
    }
    if (fault_is_of_calls(m->fault) && r->function[0] == '\0') {
        return status_fail(msg, STATUS_DENIED, "%s: the run began without a function", m->fault);
    }
    /* Beyond hold_ms, the fault lasts only while its conductor renews the lease. */
    TRY(lease_extend(c, r, (uint64_t)m->hold_ms + EXERCISE_LEASE_MS, msg));
    const uint64_t until_ms = c->time_ms + step_most_ms(m);
    r->step = m->step;
    r->released_ms = 0;
    exercise_line_copy(e->fault, sizeof e->fault, m->fault);
    r->faults_until_ms = until_ms > r->faults_until_ms ? until_ms : r->faults_until_ms;
    if (fault_is_of_calls(m->fault)) {
        r->calls_step = m->step;
        r->calls_until_ms = until_ms;
        r->share_milli = m->share_milli;
        r->delay_ms = strcmp(m->fault, FAULT_CALLS_SLOW) == 0 ? m->delay_ms : 0;
    } else if (strcmp(m->fault, FAULT_NODE_DRAIN) == 0) {
        drains_begin(c, r, m);
    }
    return status_ok();
}

static struct status apply_release(struct catalog *c, struct state_exercise *r,
                                   const struct command_exercise *m, struct errmsg *msg)
{
    if (m->step == 0 || m->step != r->step) {
        return status_fail(msg, STATUS_INVALID, "step %u is not the run's last step", m->step);
    }
    drains_end(c, r, UINT64_MAX);
    r->released_ms = c->time_ms; /* faults_until_ms stays: a target may miss the release. */
    return status_ok();
}

/* Only a run that has passed or failed disproves a failure. */
static void outcome_take(const struct catalog *c, struct catalog_exercise *e,
                         struct command_exercise m)
{
    struct state_exercise *r = &e->record;
    const bool counts = r->verdict == EXERCISE_PASSED || r->verdict == EXERCISE_FAILED;
    m.passed_count = counts ? m.passed_count : 0;
    r->failed_ms = m.failed_count > 0 ? c->time_ms : r->failed_ms;
    exercise_failing_update(e, &m);
    r->platform_only = r->verdict == EXERCISE_PASSED && (r->platform_only || m.platform_only);
    r->missed = r->missed || (m.unattended && !counts && r->verdict != EXERCISE_STOPPED);
}

/* On success, msg holds the verdict that counts. A run has one report. */
static struct status apply_end(struct catalog *c, struct catalog_exercise *e,
                               const struct command_exercise *m, struct errmsg *msg)
{
    struct state_exercise *r = &e->record;
    if (m->verdict < EXERCISE_PASSED || m->verdict > EXERCISE_ABORTED) {
        return status_fail(msg, STATUS_INVALID,
                           "verdict: write passed, failed, not measured or aborted");
    }
    const bool judged = r->verdict != EXERCISE_RUNNING && r->verdict <= EXERCISE_ABORTED;
    if ((judged && r->verdict != m->verdict) || r->verdict == EXERCISE_REFUSED ||
        (!digest_is_zero(&r->report) && digest_compare(&r->report, &m->report) != 0)) {
        return over(r, msg);
    }
    if (r->verdict == EXERCISE_RUNNING) {
        run_close(c, e, m->verdict, text_of(m->why));
    }
    outcome_take(c, e, *m);
    r->report = m->report;
    if (msg != nullptr) {
        (void)snprintf(msg->text, sizeof msg->text, "%s", exercise_verdict_name(r->verdict));
    }
    return status_ok();
}

static struct status apply_forget(struct catalog *c, const struct command_exercise *m,
                                  struct errmsg *msg)
{
    struct catalog_exercise *e = exercise_record_find(c, text_of(m->name), text_of(m->function));
    if (e == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no exercise is named %.80s; see skep exercise list", text_of(m->name));
    }
    if (e->record.verdict == EXERCISE_RUNNING) {
        return status_fail(msg, STATUS_CONFLICT,
                           "exercise %s is running; end it first: skep exercise stop", m->name);
    }
    exercise_record_free(c, e);
    return status_ok();
}

static void run_stop(struct catalog *c, struct catalog_exercise *e, const char *by, const char *how)
{
    char why[EXERCISE_WHY_BYTES];
    (void)snprintf(why, sizeof why, "%.130s %s", text_of(by), how);
    run_close(c, e, EXERCISE_STOPPED, why);
}

struct status exercises_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_exercise *m = &cmd->command_exercise;
    if (m->change == EXERCISE_BEGIN || m->change == EXERCISE_FORGET) {
        return m->change == EXERCISE_BEGIN ? apply_begin(c, cmd, msg) : apply_forget(c, m, msg);
    }
    if (m->change == EXERCISE_REFUSE || m->change == EXERCISE_SCHEDULE) {
        return m->change == EXERCISE_REFUSE ? apply_refuse(c, cmd, msg) : apply_schedule(c, m, msg);
    }
    struct catalog_exercise *e = exercise_record_find_run(c, m->run);
    if (e == nullptr) {
        return status_fail(msg, STATUS_CONFLICT, "the cluster has no record of this run");
    }
    if (m->change != EXERCISE_END && e->record.verdict != EXERCISE_RUNNING) {
        return over(&e->record, msg);
    }
    switch (m->change) {
    case EXERCISE_RENEW:
        return m->hold_ms <= DRILL_HOLD_MS_MAX
                   ? lease_extend(c, &e->record, m->hold_ms, msg)
                   : status_fail(msg, STATUS_INVALID, "a lease lasts at most %d minutes",
                                 DRILL_HOLD_MS_MAX / 60000);
    case EXERCISE_STEP:
        return apply_step(c, e, m, msg);
    case EXERCISE_RELEASE:
        return apply_release(c, &e->record, m, msg);
    case EXERCISE_END:
        return apply_end(c, e, m, msg);
    case EXERCISE_STOP:
        run_stop(c, e, cmd->by, "stopped it");
        return status_ok();
    case EXERCISE_LAPSE:
        drains_end(c, &e->record, c->time_ms);
        if (c->time_ms >= e->record.until_ms) {
            run_close(c, e, EXERCISE_ABANDONED, "the command that ran it went silent");
        }
        return status_ok();
    default:
        return status_fail(msg, STATUS_INVALID, "change %u of an exercise is not known", m->change);
    }
}

void exercises_follow_setting(struct catalog *c, const char *by)
{
    for (struct catalog_exercise *e = c->exercises; e != nullptr; e = e->next) {
        if (e->record.verdict == EXERCISE_RUNNING && !exercises_allowed(c)) {
            run_stop(c, e, by, "set " EXERCISES_SETTING " to no");
        }
    }
}

/* An open run of the cluster must keep its record, which ends its other faults. A timer's record
 * must become overdue. The probe exists only during a run, so its records stay. */
void exercises_forget_function(struct catalog *c, const char *function)
{
    struct catalog_exercise *e, *next;
    DL_FOREACH_SAFE(c->exercises, e, next) {
        exercise_failing_forget(e, function);
        if (strcmp(e->record.function, function) != 0 || strcmp(function, PROBE_FUNCTION) == 0) {
            continue;
        }
        if ((exercise_is_of_cluster(&e->record) || e->record.scheduled) &&
            e->record.verdict == EXERCISE_RUNNING) {
            run_close(c, e, EXERCISE_STOPPED, "its function was deleted");
        } else if (!e->record.scheduled) {
            exercise_record_free(c, e);
        }
    }
}
