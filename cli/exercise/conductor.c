#include "cli/exercise/conductor.h"

#include "cli/exercise/checks.h"
#include "cli/exercise/lease.h"
#include "cli/exercise/measure.h"
#include "cli/exercise/observer.h"
#include "cli/exercise/orders.h"
#include "cli/exercise/procedure.h"
#include "cli/exercise/report.h"
#include "cli/exercise/retried.h"
#include "cli/exercise/sandboxes.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/trial_plan.h"
#include "cli/exercise/url_load.h"
#include "cli/exercise/user_traffic.h"
#include "cli/exercise/verdict.h"
#include "cli/exercise/web_load.h"
#include "cli/exercise/workload.h"
#include "proto/drill.h"

#include <signal.h>
#include <string.h>

enum {
    POLL_MS = 250,
    POLL_FAST_MS = 50,    /* while a killed daemon is down, which is a second */
    KILL_SEEN_MS = 10000, /* how long a kill may take to show */
    HEALTHY_MS_MIN = 60000,
    LEADER_MS = 15000,
    READY_MS = 30000, /* how long a step waits for its targets and guards */
    ABORT_MS = 1000,
    END_MS = 30000,
    RELEASE_MS = EXERCISE_RELEASE_MS + 2000, /* with the difference of the schedulers' clocks */
    RETRIES_MS = 60000,
    RETRIES_POLL_MS = 1000,
};

struct conductor {
    struct exercise_stage *stage;
    struct exercise_trial *trial;
    struct leader_link *link;
    struct lease lease;
    struct observer observer;
    struct measure *measure; /* NULL: no load */
    struct web_load *web;
    struct url_load *urls;
    struct exercise_checks *checks;
    uint64_t load_us; /* when the load began */
    uint64_t fault_ended_us;
    uint64_t next_fault_us; /* the end of a held fault would end another fault before this time */
    bool fault_active;
    enum verdict recorded; /* when the faults were ended early; the cluster takes no other later */
};

static atomic_bool interrupted;

static void on_signal(int)
{
    atomic_store(&interrupted, true);
}

static void signals_catch(void)
{
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND};
    (void)sigaction(SIGINT, &action, nullptr);
    (void)sigaction(SIGTERM, &action, nullptr);
    /* nohup ignores the signal. */
    if (signal(SIGHUP, SIG_IGN) != SIG_IGN) {
        (void)sigaction(SIGHUP, &action, nullptr);
    }
}

/* ---- Waiting ---- */

static bool goes_on(struct conductor *c)
{
    if (atomic_load(&interrupted)) {
        trial_decide(c->trial, VERDICT_ABORTED, "%s",
                     atomic_load(&c->lease.over) ? c->lease.why.text : "interrupted by a signal");
    }
    return c->trial->verdict == VERDICT_NONE;
}

static void silence_judge(struct conductor *c)
{
    const struct bound *limit = &c->trial->exercise->abort.silent_ms;
    if (!limit->set || c->measure == nullptr) {
        return;
    }
    struct measure_window window;
    const uint64_t now_us = trial_now_us(c->trial);
    measure_window(c->measure, now_us, now_us, &window);
    const uint64_t since_us = window.last_ok_us > c->load_us ? window.last_ok_us : c->load_us;
    if (now_us > since_us + limit->value * 1000) {
        trial_decide(
            c->trial,
            c->observer.view.health == HEALTH_UNKNOWN ? VERDICT_NOT_MEASURED : VERDICT_ABORTED,
            "abort.silent: no request succeeded for %.1f s", (double)(now_us - since_us) / 1e6);
    }
}

/* Takes the next view. False: the run must end. */
static bool poll_after(struct conductor *c, uint32_t pause_ms)
{
    client_pause(c->link->client, pause_ms);
    if (goes_on(c)) {
        observer_poll(&c->observer);
        silence_judge(c);
    }
    return goes_on(c);
}

static uint64_t deadline_in(const struct conductor *c, uint64_t ms)
{
    return trial_now_us(c->trial) + ms * 1000;
}

static bool is_before(const struct conductor *c, uint64_t deadline_us)
{
    return trial_now_us(c->trial) < deadline_us;
}

static void time_pass(struct conductor *c, uint64_t ms)
{
    const uint64_t until_us = deadline_in(c, ms);
    while (is_before(c, until_us) && poll_after(c, POLL_MS)) {
    }
}

/* Measures the criterion `healthy`, from the end of the last fault. */
static void health_await(struct conductor *c, uint64_t within_ms)
{
    struct exercise_trial *t = c->trial;
    const uint64_t until_us = deadline_in(c, within_ms);
    while (poll_after(c, POLL_FAST_MS * 2) && !observer_is_healthy(&c->observer) &&
           is_before(c, until_us)) {
    }
    if (!goes_on(c)) {
        return;
    }
    const uint64_t took_ms = (trial_now_us(t) - c->fault_ended_us) / 1000;
    if (c->fault_ended_us != 0 && took_ms >= t->values[CRITERION_HEALTHY].value) {
        trial_measured(t, CRITERION_HEALTHY, took_ms);
    }
    c->fault_ended_us = 0;
    if (observer_is_healthy(&c->observer)) {
        trial_event(t, "the cluster is healthy");
        return;
    }
    trial_decide(t,
                 c->observer.view.health == HEALTH_UNKNOWN ? VERDICT_NOT_MEASURED : VERDICT_FAILED,
                 "the cluster was not healthy after %.0f s: %s; nodes out of service: %zu",
                 (double)within_ms / 1000, c->observer.view.why, c->observer.nodes_away);
}

/* ---- Steps ---- */

/* Waits until the fault may be ordered. The targets are frozen, so a role that has moved since the
 * plan ends the run. */
static bool step_may_begin(struct conductor *c, size_t step)
{
    const struct trial_step *s = &c->trial->steps[step];
    const struct view *v = &c->observer.view;
    const struct selector *on = &s->step->on;
    while (is_before(c, c->next_fault_us) && poll_after(c, POLL_MS)) {
    }
    const uint64_t until_us = deadline_in(c, READY_MS);
    const char *obstacle;
    c->observer.functions.step = s;
    do {
        c->observer.counters_us = 0; /* The fault hits the functions that are on its nodes now. */
        if (!poll_after(c, POLL_FAST_MS)) {
            return false;
        }
        obstacle = observer_obstacle(&c->observer, step);
    } while (obstacle != nullptr && is_before(c, until_us));
    const bool was = step_has_target(s, TARGET_SCHEDULER, c->stage->view.leader.text),
               is = step_has_target(s, TARGET_SCHEDULER, v->leader.text);
    const char *failed = c->trial->during_us == 0 ? checks_failed(c->checks) : nullptr;
    if (failed != nullptr) {
        trial_decide(c->trial, VERDICT_ABORTED, "the check %s failed before the first fault",
                     failed);
    } else if (obstacle != nullptr) {
        trial_decide(c->trial, v->leader.text[0] == '\0' ? VERDICT_NOT_MEASURED : VERDICT_ABORTED,
                     "step %zu was not ordered: %s", step + 1, obstacle);
    } else if ((on->leader || on->follower) && was != is) {
        trial_decide(c->trial, VERDICT_NOT_MEASURED,
                     "the targets were chosen while %s led, and now %s leads",
                     c->stage->view.leader.text, v->leader.text);
    }
    return goes_on(c);
}

static struct latency latency_of(const struct measure_window *w, bool spawns)
{
    const struct measure_counts *counts = spawns ? &w->spawns : &w->calls;
    return (struct latency){counts->p50_us, counts->p99_us};
}

static struct traffic load_traffic(const struct conductor *c, const struct trial_step *s)
{
    if (c->measure == nullptr) {
        return (struct traffic){.failed = 0};
    }
    struct measure_window before, during;
    measure_window(c->measure, c->load_us, c->trial->during_us, &before);
    measure_window(c->measure, s->begun_us, s->ended_us, &during);
    /* Only spawns wait for the schedulers' disks and for the links between schedulers. */
    const bool spawns = during.calls.sent == 0 ||
                        (during.spawns.sent > 0 && target_strip(s->targets[0], TARGET_SCHEDULER));
    return (struct traffic){.limited = during.spawns.limited,
                            .failed = during.spawns.injected + during.calls.injected,
                            .before = latency_of(&before, spawns),
                            .during = latency_of(&during, spawns)};
}

static bool fault_order(struct conductor *c, size_t step)
{
    struct exercise_trial *t = c->trial;
    struct trial_step *s = &t->steps[step];
    struct errmsg msg = {.text = ""};
    s->ordered = c->fault_active = true;
    s->ordered_us = trial_now_us(t);
    t->during_us = t->during_us == 0 ? s->ordered_us : t->during_us;
    trial_event(t, "step %zu: %s", step + 1, trial_plan_step_text(t, s));
    sandboxes_hit(t, &c->stage->view, step);
    struct status ordered = orders_step(c->link, t, step, &msg);
    s->begun_us = s->ended_us = trial_now_us(t);
    if (status_is_ok(ordered)) {
        const uint64_t ms = s->most_ms > 0 ? s->most_ms : s->step->hold_ms;
        s->until_us = s->step->fault == STEP_PROCESS_KILL ? UINT64_MAX : s->ordered_us + ms * 1000;
        c->observer.counters_us = trial_step_span(s, 0).from_us;
    } else {
        s->evidence = trial_text(t, "%s", msg.text);
        trial_decide(t, ordered.code == STATUS_CONFLICT ? VERDICT_ABORTED : VERDICT_NOT_MEASURED,
                     "step %zu: %s", step + 1, msg.text);
    }
    return status_is_ok(ordered);
}

/* Whether anything has yet to serve during the step's fault, and still may within its limit. */
static bool may_recover(struct conductor *c, size_t step)
{
    const struct trial_step *s = &c->trial->steps[step];
    const struct span span = trial_step_span(s, trial_now_us(c->trial));
    return checks_may_recover(c->checks, span) || measure_may_recover(c->measure, span) ||
           web_load_may_recover(c->web, span) || url_load_may_recover(c->urls, span) ||
           user_functions_may_recover(&c->observer.functions, c->trial, step);
}

static void fault_release(struct conductor *c, size_t step)
{
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(orders_release(c->link, c->trial, step, &msg))) {
        trial_decide(c->trial, VERDICT_ABORTED, "step %zu could not be ended: %s", step + 1,
                     msg.text);
    }
    c->next_fault_us = deadline_in(c, RELEASE_MS);
}

/* A sandbox may have opened just as the fault was ordered. It survives if the fault ends soon. */
static void sandboxes_protect(struct conductor *c, size_t step)
{
    struct exercise_trial *t = c->trial;
    if (!trial_step_lasts(&t->steps[step], trial_now_us(t))) {
        return;
    }
    sandboxes_hit(t, &c->stage->view, step);
    const char *obstacle = sandboxes_obstacle(t, &c->stage->view, step);
    if (obstacle != nullptr) {
        trial_decide(t, VERDICT_ABORTED, "step %zu was ended: %s", step + 1, obstacle);
    }
}

/* A fault lasts as long as the file says, and is then held while anything may still recover. */
static void fault_hold(struct conductor *c, size_t step, struct evidence *evidence)
{
    struct exercise_trial *t = c->trial;
    struct trial_step *s = &t->steps[step];
    const bool kill = s->step->fault == STEP_PROCESS_KILL;
    const uint64_t planned_us = deadline_in(c, kill ? KILL_SEEN_MS : s->step->hold_ms);
    while (goes_on(c) && (is_before(c, planned_us) ? !kill || !evidence_is_complete(evidence)
                                                   : s->most_ms > 0 && is_before(c, s->until_us) &&
                                                         may_recover(c, step))) {
        /* The view that aborts the run is evidence too. */
        (void)poll_after(c, kill ? POLL_FAST_MS : POLL_MS);
        evidence_observe(evidence, &c->observer.view, trial_now_us(t));
        if (!kill) {
            sandboxes_protect(c, step);
        }
    }
    const uint64_t now_us = trial_now_us(t);
    const bool lasts = !kill && trial_step_lasts(s, now_us);
    s->ended_us = kill ? s->begun_us : s->most_ms > 0 || !goes_on(c) ? now_us : planned_us;
    s->until_us = lasts ? now_us : s->until_us;
    c->observer.functions.step = nullptr;
    if (lasts && goes_on(c)) {
        fault_release(c, step);
    }
    c->fault_active = !goes_on(c);
    c->fault_ended_us = s->ended_us;
}

static void fault_run(struct conductor *c, size_t step)
{
    struct exercise_trial *t = c->trial;
    struct trial_step *s = &t->steps[step];
    const char *function = step_hits_function(s->step) ? s->step->on.function : nullptr;
    if (!step_may_begin(c, step)) {
        return;
    }
    struct evidence evidence;
    evidence_init(&evidence, t, step, &c->observer.view);
    const struct traffic_mark mark =
        function != nullptr ? user_traffic_mark(c->link, function) : (struct traffic_mark){};
    if (!fault_order(c, step)) {
        return;
    }
    fault_hold(c, step, &evidence);
    struct traffic traffic = load_traffic(c, s);
    if (function != nullptr) {
        /* The function's own failures and delays are no effect of the fault. */
        traffic = !goes_on(c) || orders_count(c->link, t, step) > 0
                      ? user_traffic_since(c->link, function, &mark)
                      : (struct traffic){.failed = 0};
    }
    evidence_judge(&evidence, &traffic);
    trial_event(t, "step %zu %s: %s", step + 1, s->took_effect ? "took effect" : "showed no effect",
                s->evidence);
    if (!s->took_effect) {
        trial_decide(t, VERDICT_NOT_MEASURED, "step %zu (%s) showed no effect: %s", step + 1,
                     step_fault_name(s->step->fault), s->evidence);
    }
    if (s->step->fault == STEP_HOST_LOST) {
        trial_note(t,
                   "host.lost cuts off Skep's daemons. Other programs of the host go on, such as "
                   "a database or a proxy, and so does this command if it runs there.");
    }
    if (s->step->fault == STEP_DISK_FULL) {
        trial_note(t,
                   "disk.full simulates low free space. It tests the leader change and the refusal "
                   "of writes, and not a file system that is really full.");
    }
}

static void wait_run(struct conductor *c, struct trial_step *s)
{
    s->ordered = true;
    s->ordered_us = s->begun_us = trial_now_us(c->trial);
    health_await(c, s->step->hold_ms);
    s->ended_us = trial_now_us(c->trial);
}

/* The record tells an abort from a stop, but only the stop needs no quorum. */
static void faults_end(struct conductor *c)
{
    struct errmsg msg = {.text = ""};
    size_t taken, asked;
    if (!c->fault_active || atomic_load(&c->lease.over)) {
        return;
    }
    c->recorded = c->trial->verdict;
    atomic_store(&c->lease.stopping, true); /* The run's own end must not interrupt its checks. */
    if (!atomic_load(&interrupted) &&
        status_is_ok(orders_end(c->link, c->trial, c->recorded, nullptr, ABORT_MS, &msg))) {
        trial_event(c->trial, "ended the faults");
        return;
    }
    const bool stopped =
        status_is_ok(orders_stop(c->link->client, c->trial->id, &taken, &asked, &msg));
    trial_event(c->trial, "%s", stopped ? "stopped the faults" : msg.text);
}

/* A kill never ends, so what it has hit gets the rest of its limit here. The counters are read once
 * more in any case. */
static void kills_await(struct conductor *c)
{
    const struct exercise_trial *t = c->trial;
    const uint64_t until_us = deadline_in(c, exercise_recovery_ms(t->exercise));
    c->observer.counters_us = 0;
    (void)(goes_on(c) && poll_after(c, POLL_FAST_MS));
    for (size_t i = 0; i < t->steps_count; i++) {
        while (t->steps[i].step->fault == STEP_PROCESS_KILL && goes_on(c) &&
               is_before(c, until_us) && may_recover(c, i)) {
            (void)poll_after(c, POLL_MS);
        }
    }
}

static void steps_run(struct conductor *c)
{
    struct exercise_trial *t = c->trial;
    const struct exercise *e = t->exercise;
    const uint64_t healthy_ms = e->criteria[CRITERION_HEALTHY].value;
    time_pass(c, e->load.before_ms);
    for (size_t i = 0; i < t->steps_count && goes_on(c); i++) {
        if (t->steps[i].step->fault == STEP_WAIT) {
            wait_run(c, &t->steps[i]);
        } else {
            fault_run(c, i);
        }
    }
    if (goes_on(c) && c->fault_ended_us != 0) {
        health_await(c, healthy_ms > HEALTHY_MS_MIN ? healthy_ms : HEALTHY_MS_MIN);
    }
    t->after_us = trial_now_us(t);
    t->during_us = t->during_us == 0 ? t->after_us : t->during_us;
    time_pass(c, e->load.after_ms);
    kills_await(c);
    if (!goes_on(c)) {
        trial_event(t, "%s: %s", verdict_name(t->verdict), t->why);
        faults_end(c);
    }
}

/* ---- The run ---- */

static void load_start(struct conductor *c)
{
    struct exercise_trial *t = c->trial;
    struct errmsg msg = {.text = ""};
    if (!exercise_has_load(t->exercise)) {
        return;
    }
    if (!status_is_ok(measure_start(&c->measure, c->stage, &msg))) {
        trial_decide(t, VERDICT_NOT_MEASURED, "the load did not start: %s", msg.text);
        return;
    }
    c->web = web_load_start(c->stage->cli, c->stage->client, t);
    c->load_us = trial_now_us(t);
}

/* A small load does not reach every node of a large cluster. */
static void idle_targets_note(struct conductor *c)
{
    struct exercise_trial *t = c->trial;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        if (!s->took_effect || !step_loses(s->step) || !step_has_kind(s, TARGET_AGENT)) {
            continue;
        }
        struct measure_window w;
        measure_window(c->measure, c->load_us, s->ended_us, &w);
        if (w.spawns.injected == 0) {
            trial_note(
                t,
                "Step %zu interrupted none of the load's spawns, so it does not show "
                "that they finish on other nodes. A higher rate of spawns reaches more nodes.",
                i + 1);
        }
    }
}

/* Waits for the invocations that calls.fail has hit in a user's function. Returns why their retries
 * are not proven; NULL: they are, or there was no such fault. */
static const char *retries_await(struct conductor *c)
{
    struct exercise_trial *t = c->trial;
    struct retried r = {.from_ms = t->began_unix_ms + t->during_us / 1000};
    struct errmsg msg = {.text = ""};
    for (const struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        if (s->step->fault == STEP_CALLS_FAIL && s->step->on.function != nullptr) {
            r.function = s->step->on.function;
            r.to_ms = t->began_unix_ms + s->ended_us / 1000;
        }
    }
    if (r.function == nullptr || !goes_on(c)) {
        return nullptr;
    }
    const uint64_t until_us = deadline_in(c, RETRIES_MS);
    struct status s;
    while (status_is_ok(s = retried_count(&r, c->link, &msg)) && r.unfinished > 0 &&
           is_before(c, until_us) && poll_after(c, RETRIES_POLL_MS)) {
    }
    return !status_is_ok(s)
               ? trial_text(t, "cannot list the invocations of %s: %s", r.function, msg.text)
           : r.unfinished > 0
               ? trial_text(t,
                            "invocations of %s that the fault hit were unfinished after a minute",
                            r.function)
           : r.hit == 0 ? trial_text(t, "the fault hit no durable invocation of %s", r.function)
                        : nullptr;
}

/* The function that calls.fail hits is meant to fail, so its dead letters judge it. */
static void retries_judge(struct exercise_trial *t, const char *unproven)
{
    const enum verdict dead = verdict_of_criterion(t, CRITERION_DEAD);
    const bool is_proven = unproven == nullptr && t->verdict == VERDICT_NONE;
    for (size_t i = 0; i < t->subjects_count; i++) {
        struct subject *s = &t->subjects[i];
        for (const struct trial_step *k = t->steps; k < t->steps + t->steps_count; k++) {
            if (s->kind == SUBJECT_FUNCTION && k->step->fault == STEP_CALLS_FAIL &&
                step_has_target(k, TARGET_FUNCTION, s->name)) {
                s->retries = is_proven || dead == VERDICT_FAILED ? dead : VERDICT_NOT_MEASURED;
            }
        }
    }
    if (unproven != nullptr && dead != VERDICT_FAILED && workload_failed(t)[0] == '\0') {
        trial_decide(t, VERDICT_NOT_MEASURED, "%s", unproven);
    }
}

static void live_run(struct conductor *c)
{
    struct exercise_trial *t = c->trial;
    uint64_t dead_before = 0, dead = 0;
    load_start(c);
    c->urls = url_load_start(t, c->stage->client, c->stage->context.ca);
    const bool counted = t->exercise->criteria[CRITERION_DEAD].set &&
                         status_is_ok(user_dead_read(c->link, exercise_function(t->exercise),
                                                     &dead_before, nullptr));
    c->checks = checks_start(t, &interrupted);
    steps_run(c);
    const char *unproven = counted ? retries_await(c) : nullptr;
    if (t->sandboxes_are_watched) {
        status_ignore(sandboxes_read(t, c->link, CLIENT_CONNECT_MS, nullptr));
        sandboxes_finish(t, &c->observer.view);
    }
    t->ended_us = trial_now_us(t);
    checks_finish(c->checks, t, &c->observer.functions);
    user_functions_finish(&c->observer.functions, t);
    url_load_finish(c->urls, t);
    web_load_finish(c->web, t);
    if (c->measure != nullptr) {
        measure_finish(c->measure, t);
        idle_targets_note(c);
    }
    if (counted &&
        status_is_ok(user_dead_read(c->link, exercise_function(t->exercise), &dead, nullptr))) {
        trial_measured(t, CRITERION_DEAD, dead > dead_before ? dead - dead_before : 0);
    }
    if (counted) {
        retries_judge(t, unproven);
    }
}

static struct status conclude(struct conductor *c, const char *directory, struct errmsg *msg)
{
    struct exercise_trial *t = c->trial;
    struct digest digest;
    struct errmsg ending = {.text = ""};
    (void)goes_on(c);
    verdict_judge(t);
    struct status written = report_write(c->stage->cli, t, c->measure, directory, &digest, msg);
    /* The probe goes while the run is open, so that the next run's probe stays. */
    measure_close(c->measure);
    struct status ended =
        orders_end(c->link, t, c->recorded != VERDICT_NONE ? c->recorded : t->verdict,
                   status_is_ok(written) ? &digest : nullptr,
                   c->observer.view.health == HEALTH_UNKNOWN ? LEADER_MS : END_MS, &ending);
    TRY(written);
    return status_is_ok(ended)
               ? ended
               : status_fail(msg, STATUS_UNKNOWN, "the cluster did not record the verdict: %.400s",
                             ending.text);
}

void conductor_check(struct exercise_stage *stage)
{
    signals_catch();
    checks_guard(&stage->trial, &interrupted);
    trial_plan_judge(&stage->trial);
}

static bool context_has(const struct context *k, const char *address)
{
    for (uint32_t i = 0; i < k->schedulers_count; i++) {
        if (strcmp(k->schedulers[i], address) == 0) {
            return true;
        }
    }
    return false;
}

static void context_add(struct exercise_stage *stage, const char *address)
{
    struct context *k = &stage->context;
    if (k->schedulers_count < CLIENT_ADDRESSES_MAX && !context_has(k, address)) {
        k->schedulers[k->schedulers_count++] =
            mem_must(arena_text(&stage->trial.arena, address, strlen(address)));
    }
}

/* The user's context may list only a scheduler that a fault hits, as on a cluster's first
 * machine. */
static struct status link_widen(struct exercise_stage *stage, struct errmsg *msg)
{
    const struct view *v = &stage->view;
    stage->context = *stage->link.context;
    stage->context.schedulers = stage->addresses;
    stage->context.schedulers_count = 0;
    for (size_t i = 0; client_address(stage->link.client, i) != nullptr; i++) {
        context_add(stage, client_address(stage->link.client, i));
    }
    for (size_t i = 0; i < v->schedulers_count && v->schedulers_count > 1; i++) {
        if (v->schedulers[i].answered) {
            context_add(stage, v->schedulers[i].address);
        }
    }
    leader_link_close(&stage->link);
    return leader_link_open(&stage->link, &stage->context, msg);
}

struct status conductor_run(struct exercise_stage *stage, const char *directory, struct errmsg *msg)
{
    struct exercise_trial *t = &stage->trial;
    struct conductor c = {.stage = stage,
                          .trial = t,
                          .link = &stage->link,
                          .observer = {.trial = t, .link = &stage->link, .plan = &stage->view}};
    signals_catch();
    TRY(link_widen(stage, msg));
    struct status s = orders_begin(c.link, t, msg);
    if (orders_is_refusal(s, msg)) {
        trial_decide(t, VERDICT_REFUSED, "%s", msg->text);
        return status_ok();
    }
    TRY(s);
    TRY(lease_start(&c.lease, c.link->context, t->id, &interrupted, msg));
    trial_event(t, "run %s began", t->id);
    if (t->exercise->procedure == PROCEDURE_STEPS) {
        live_run(&c);
    } else {
        c.checks = checks_start(t, &interrupted);
        procedure_run(stage->cli, stage->client, t, &interrupted);
        t->ended_us = trial_now_us(t);
        if (c.checks != nullptr && t->exercise->procedure != PROCEDURE_NODE_STOLEN) {
            trial_note(
                t, "The checks ran against the live cluster, which the rehearsal does not touch.");
        }
        checks_finish(c.checks, t, &c.observer.functions);
    }
    s = conclude(&c, directory, msg);
    lease_stop(&c.lease);
    observer_close(&c.observer);
    return s;
}
