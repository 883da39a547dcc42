#include "scheduler/state/exercises.h"

#include "common/utf8.h"
#include "proto/probe.h"
#include "proto/refusal_texts.h"

#include <stdio.h>
#include <string.h>

#define AGENT_TARGET "agent/"
#define SCHEDULER_TARGET "scheduler/"

/* ---- Lookup ---- */

static const char *text_of(const char *text)
{
    return text == NULL ? "" : text;
}

static struct catalog_exercise *find_named(const struct catalog *c, const char *name,
                                           const char *function)
{
    struct catalog_exercise *e = c->exercises;
    while (e != NULL &&
           (strcmp(e->record.name, name) != 0 || strcmp(e->record.function, function) != 0)) {
        e = e->next;
    }
    return e;
}

static struct catalog_exercise *find_run(const struct catalog *c, struct id128 run)
{
    struct catalog_exercise *e = id_is_zero(run) ? NULL : c->exercises;
    while (e != NULL && id_compare(e->record.run, run) != 0) {
        e = e->next;
    }
    return e;
}

const struct state_exercise *exercise_named(const struct catalog *c, const char *name,
                                            const char *function)
{
    const struct catalog_exercise *e = find_named(c, name, function);
    return e == NULL ? NULL : &e->record;
}

const struct state_exercise *exercise_of_run(const struct catalog *c, struct id128 run)
{
    const struct catalog_exercise *e = find_run(c, run);
    return e == NULL ? NULL : &e->record;
}

bool exercises_allowed(const struct catalog *c)
{
    return strcmp(catalog_setting_find(c, EXERCISES_SETTING, ""), "no") != 0;
}

bool exercise_is_of_cluster(const struct state_exercise *e)
{
    return e->function[0] == '\0' || e->targets_count > 0;
}

static bool texts_have(const struct text *texts, size_t count, const char *text)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(text_of(texts[i].text), text) == 0) {
            return true;
        }
    }
    return false;
}

bool exercise_has_target(const struct state_exercise *e, const char *target)
{
    return texts_have(e->targets, e->targets_count, target);
}

bool exercise_is_failing(const struct state_exercise *e, const char *subject)
{
    return texts_have(e->failing, e->failing_count, subject);
}

uint64_t exercise_period_ms(const struct state_exercise *e)
{
    return e->scheduled && (e->every_ms == 0 || e->every_ms > EXERCISE_TIMER_MS) ? EXERCISE_TIMER_MS
                                                                                 : e->every_ms;
}

uint64_t exercise_overdue_ms(const struct state_exercise *e)
{
    const uint64_t period_ms = exercise_period_ms(e);
    return period_ms == 0 ? 0 : e->counted_ms + period_ms + period_ms / 10;
}

const char *exercise_verdict_name(uint32_t verdict)
{
    static const char *const names[EXERCISE_VERDICTS] = {"running",      "passed",  "failed",
                                                         "not measured", "aborted", "stopped",
                                                         "abandoned",    "refused", "never run"};
    return verdict < EXERCISE_VERDICTS ? names[verdict] : "unknown";
}

uint32_t exercise_standing(const struct state_exercise *e)
{
    return e->failing_count > 0 && e->verdict != EXERCISE_RUNNING ? EXERCISE_FAILED : e->verdict;
}

const char *exercise_standing_name(const struct state_exercise *e)
{
    const uint32_t verdict = exercise_standing(e);
    return verdict == EXERCISE_PASSED && e->platform_only ? EXERCISE_PLATFORM_ONLY
                                                          : exercise_verdict_name(verdict);
}

bool fault_is_of_calls(const char *fault)
{
    return strcmp(fault, FAULT_CALLS_FAIL) == 0 || strcmp(fault, FAULT_CALLS_SLOW) == 0;
}

static const char *after(const char *prefix, const char *text)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

struct catalog_node *exercise_target_node(const struct catalog *c, const char *target)
{
    const char *name = after(AGENT_TARGET, target);
    return name == NULL ? NULL : catalog_node_find(c, name);
}

static struct status target_form_check(const char *target, struct errmsg *msg)
{
    return after(SCHEDULER_TARGET, target) != NULL || after(AGENT_TARGET, target) != NULL
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "target %.80s: write scheduler/NAME or agent/NAME", target);
}

struct status exercise_target_check(const struct catalog *c, const char *target, struct errmsg *msg)
{
    TRY(target_form_check(target, msg));
    const char *node = after(AGENT_TARGET, target);
    if (node != NULL) {
        return catalog_node_find(c, node) != NULL
                   ? status_ok()
                   : status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s", node);
    }
    const char *scheduler = target + strlen(SCHEDULER_TARGET);
    const struct catalog_setting *known;
    HASH_FIND_STR(c->schedulers, scheduler, known);
    return known != NULL
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND, "no scheduler is named %.80s", scheduler);
}

/* ---- Records ---- */

/* Keeps whole characters, on one line. */
static void line_copy(char *out, size_t size, const char *text)
{
    size_t used = 0;
    for (size_t n; text[used] != '\0' && (n = utf8_size(text + used)) > 0 && used + n < size;) {
        memcpy(out + used, text + used, n);
        if ((unsigned char)text[used] < ' ' || text[used] == 0x7F) {
            out[used] = ' ';
        }
        used += n;
    }
    out[used] = '\0';
}

static const char *keep(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

/* The failures that stand are those of the record that m has not passed, and those of m. */
static void failing_update(struct catalog_exercise *e, const struct command_exercise *m)
{
    struct state_exercise *r = &e->record;
    struct arena arena = {0};
    const size_t all = r->failing_count + m->failed_count;
    struct text *failing = mem_must(arena_zalloc(
        &arena, all < EXERCISE_FAILING_MAX ? all : EXERCISE_FAILING_MAX, sizeof *failing));
    size_t count = 0;
    for (size_t i = 0; i < all && count < EXERCISE_FAILING_MAX; i++) {
        const bool is_old = i < r->failing_count;
        char subject[EXERCISE_WHY_BYTES];
        line_copy(subject, sizeof subject,
                  text_of((is_old ? r->failing[i] : m->failed[i - r->failing_count]).text));
        if (!texts_have(failing, count, subject) &&
            !(is_old && texts_have(m->passed, m->passed_count, subject))) {
            failing[count++].text = keep(&arena, subject);
        }
    }
    arena_close(&e->failing_arena);
    e->failing_arena = arena;
    r->failing = failing;
    r->failing_count = count;
    r->failed_ms = count > 0 ? r->failed_ms : 0;
}

static struct catalog_exercise *record_add(struct catalog *c, const struct state_exercise *from)
{
    struct catalog_exercise *e = mem_must(mem_zalloc(1, sizeof *e));
    struct state_exercise *r = &e->record;
    *r = *from;
    r->name = keep(&e->arena, from->name);
    r->function = keep(&e->arena, from->function);
    r->by = keep(&e->arena, from->by);
    r->targets = mem_must(arena_zalloc(&e->arena, from->targets_count, sizeof r->targets[0]));
    for (size_t i = 0; i < from->targets_count; i++) {
        r->targets[i].text = keep(&e->arena, from->targets[i].text);
    }
    line_copy(e->fault, sizeof e->fault, text_of(from->fault));
    line_copy(e->why, sizeof e->why, text_of(from->why));
    r->fault = e->fault;
    r->why = e->why;
    failing_update(e, &(struct command_exercise){.change = 0});
    DL_APPEND(c->exercises, e);
    return e;
}

static void record_free(struct catalog *c, struct catalog_exercise *e)
{
    DL_DELETE(c->exercises, e);
    arena_close(&e->arena);
    arena_close(&e->failing_arena);
    mem_free(e);
}

static bool same_namespace(const char *function, const char *other)
{
    struct name one, two;
    qname_namespace(function, &one);
    qname_namespace(other, &two);
    return strcmp(one.text, two.text) == 0;
}

/* The records that count against one limit. */
struct group {
    size_t count;
    struct catalog_exercise *expendable;
};

static void group_add(struct group *g, struct catalog_exercise *e)
{
    g->count++;
    if (e->record.verdict != EXERCISE_RUNNING &&
        (g->expendable == NULL || (exercise_period_ms(&g->expendable->record) != 0 &&
                                   exercise_period_ms(&e->record) == 0))) {
        g->expendable = e;
    }
}

/* Finds the record that must go before `fresh` fits beside all but `replaced`; NULL: none. */
static struct status record_displaced(const struct catalog *c, const struct state_exercise *fresh,
                                      const struct catalog_exercise *replaced,
                                      struct catalog_exercise **out, struct errmsg *msg)
{
    const bool of_cluster = exercise_is_of_cluster(fresh);
    struct group kind = {0}, space = {0};
    for (struct catalog_exercise *e = c->exercises; e != NULL; e = e->next) {
        if (e != replaced && exercise_is_of_cluster(&e->record) == of_cluster) {
            group_add(&kind, e);
            if (!of_cluster && same_namespace(e->record.function, fresh->function)) {
                group_add(&space, e);
            }
        }
    }
    const size_t max = of_cluster ? EXERCISES_OF_CLUSTER_MAX : EXERCISES_OF_FUNCTIONS_MAX;
    if (space.count < EXERCISES_OF_NAMESPACE_MAX && kind.count < max) {
        *out = NULL;
        return status_ok();
    }
    *out = space.expendable != NULL ? space.expendable : kind.expendable;
    return *out != NULL ? status_ok()
                        : status_fail(msg, STATUS_LIMIT,
                                      "%zu exercises are running, which is the limit", kind.count);
}

/* Adds a record in place of `old`, which may be NULL. It keeps what outlasts a run. LIMIT. */
static struct status record_replace(struct catalog *c, struct state_exercise fresh,
                                    struct catalog_exercise *old, struct errmsg *msg)
{
    struct text platform = {EXERCISE_PLATFORM};
    struct catalog_exercise *displaced;
    TRY(record_displaced(c, &fresh, old, &displaced, msg));
    fresh.counted_ms = c->time_ms;
    if (old != NULL) {
        const struct state_exercise *r = &old->record;
        const bool keeps = catalog_cluster_version(c) >= EXERCISE_OUTCOME_VERSION;
        /* An older command does not say what has failed. */
        const bool unnamed = keeps && r->verdict == EXERCISE_FAILED && r->failing_count == 0;
        fresh.counted_ms = r->counted_ms;
        fresh.failing = unnamed ? &platform : r->failing;
        fresh.failing_count = unnamed ? 1 : r->failing_count;
        fresh.failed_ms = unnamed ? r->ended_ms : r->failed_ms;
        fresh.missed = fresh.missed || r->missed || (keeps && r->verdict == EXERCISE_ABANDONED);
        fresh.scheduled = r->scheduled;
    }
    (void)record_add(c, &fresh);
    if (old != NULL) {
        record_free(c, old);
    }
    if (displaced != NULL) {
        record_free(c, displaced);
    }
    return status_ok();
}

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
        if (n != NULL && n->mode == NODE_MODE_NORMAL) {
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
        if (n != NULL && n->until_ms != 0 && n->until_ms <= until_ms) {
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
    line_copy(e->why, sizeof e->why, why);
}

static struct status record_check(const struct state_exercise *r, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("exercise name", r->name, strlen(r->name), &name, msg));
    if (r->function[0] != '\0') {
        TRY(qname_parse("function name", r->function, strlen(r->function), &name, msg));
    }
    if (r->targets_count > EXERCISE_TARGETS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "an exercise has at most %d targets, not %zu",
                           EXERCISE_TARGETS_MAX, r->targets_count);
    }
    for (size_t i = 0; i < r->targets_count; i++) {
        TRY(target_form_check(r->targets[i].text, msg));
    }
    if (r->every_ms > EXERCISE_EVERY_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "every: ten years at most");
    }
    return id_is_zero(r->run) == (r->verdict == EXERCISE_NEVER_RUN) &&
                   r->verdict < EXERCISE_VERDICTS
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "exercise %s has no valid run", r->name);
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
    for (const struct catalog_exercise *e = c->exercises; e != NULL; e = e->next) {
        const struct state_exercise *r = &e->record;
        if (r->verdict != EXERCISE_RUNNING) {
            continue;
        }
        if (exercise_is_of_cluster(r) && !exercise_is_of_cluster(fresh)) {
            return status_fail(
                msg, STATUS_CONFLICT,
                "an exercise of the cluster is running; try again when it has ended");
        }
        if (exercise_is_of_cluster(fresh) || same_namespace(r->function, fresh->function)) {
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
                   catalog_function_find(c, function) != NULL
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
    TRY(record_check(&fresh, msg));
    struct catalog_exercise *old = find_named(c, fresh.name, fresh.function);
    const struct catalog_exercise *same = find_run(c, m->run);
    if (same != NULL && same != old) {
        return status_fail(msg, STATUS_INVALID, "another exercise has a run with this ID");
    }
    if (same != NULL) {
        return same->record.verdict == EXERCISE_RUNNING ? status_ok() : over(&same->record, msg);
    }
    TRY(allowed_check(c, msg));
    TRY(function_check(c, fresh.function, msg));
    for (size_t i = 0; i < m->targets_count; i++) {
        TRY(exercise_target_check(c, m->targets[i].text, msg));
    }
    TRY(turn_check(c, &fresh, msg));
    return record_replace(c, fresh, old, msg);
}

/* A refusal does not begin the exercise's period: somebody may only have tried it. */
static struct status apply_refuse(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_exercise *m = &cmd->command_exercise;
    struct catalog_exercise *old = find_named(c, text_of(m->name), text_of(m->function));
    /* Without its targets, a record of the cluster would become the record of a namespace. */
    const bool keeps_targets = old != NULL && old->record.function[0] != '\0';
    const struct state_exercise fresh = {.name = text_of(m->name),
                                         .function = text_of(m->function),
                                         .run = m->run,
                                         .targets = keeps_targets ? old->record.targets : NULL,
                                         .targets_count =
                                             keeps_targets ? old->record.targets_count : 0,
                                         .by = text_of(cmd->by),
                                         .since_ms = c->time_ms,
                                         .ended_ms = c->time_ms,
                                         .every_ms = old != NULL ? old->record.every_ms : 0,
                                         .verdict = EXERCISE_REFUSED,
                                         .why = m->why,
                                         .missed = m->unattended};
    TRY(record_check(&fresh, msg));
    /* A timer whose function is gone must raise an alert too. */
    TRY(m->unattended ? status_ok() : function_check(c, fresh.function, msg));
    if (find_run(c, m->run) != NULL) {
        return status_fail(msg, STATUS_EXISTS, "the cluster has a record of this run");
    }
    return old != NULL && old->record.verdict == EXERCISE_RUNNING
               ? status_fail(msg, STATUS_CONFLICT, "exercise %s is running", fresh.name)
               : record_replace(c, fresh, old, msg);
}

static struct status apply_schedule(struct catalog *c, const struct command_exercise *m,
                                    struct errmsg *msg)
{
    const struct state_exercise fresh = {.name = text_of(m->name),
                                         .function = text_of(m->function),
                                         .by = "",
                                         .verdict = EXERCISE_NEVER_RUN,
                                         .scheduled = true};
    TRY(record_check(&fresh, msg));
    struct catalog_exercise *e = find_named(c, fresh.name, fresh.function);
    if (e == NULL) {
        return m->unattended ? record_replace(c, fresh, NULL, msg) : status_ok();
    }
    struct state_exercise *r = &e->record;
    const bool was_overdue = exercise_overdue_ms(r) != 0 && c->time_ms >= exercise_overdue_ms(r);
    if (m->unattended && !r->scheduled && !was_overdue) {
        r->counted_ms = c->time_ms; /* The new timer gets one period for its first run. */
    }
    r->scheduled = m->unattended;
    r->missed = r->missed && r->scheduled;
    if (!r->scheduled && r->verdict == EXERCISE_NEVER_RUN) {
        record_free(c, e);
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
    line_copy(e->fault, sizeof e->fault, m->fault);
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
    failing_update(e, &m);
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
    if (msg != NULL) {
        (void)snprintf(msg->text, sizeof msg->text, "%s", exercise_verdict_name(r->verdict));
    }
    return status_ok();
}

static struct status apply_forget(struct catalog *c, const struct command_exercise *m,
                                  struct errmsg *msg)
{
    struct catalog_exercise *e = find_named(c, text_of(m->name), text_of(m->function));
    if (e == NULL) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no exercise is named %.80s; see skep exercise list", text_of(m->name));
    }
    if (e->record.verdict == EXERCISE_RUNNING) {
        return status_fail(msg, STATUS_CONFLICT,
                           "exercise %s is running; end it first: skep exercise stop", m->name);
    }
    record_free(c, e);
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
    struct catalog_exercise *e = find_run(c, m->run);
    if (e == NULL) {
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
    for (struct catalog_exercise *e = c->exercises; e != NULL; e = e->next) {
        if (e->record.verdict == EXERCISE_RUNNING && !exercises_allowed(c)) {
            run_stop(c, e, by, "set " EXERCISES_SETTING " to no");
        }
    }
}

/* The subject is "function NAME", or "check ... of NAME". */
static bool subject_is_about(const char *subject, const char *function)
{
    const char *name = strrchr(subject, ' ');
    return name != NULL && strcmp(name + 1, function) == 0 &&
           (after(EXERCISE_FUNCTION, subject) != NULL || strstr(subject, " of ") != NULL);
}

static void failing_forget(struct catalog_exercise *e, const char *function)
{
    struct text gone[EXERCISE_FAILING_MAX];
    struct command_exercise m = {.passed = gone};
    for (size_t i = 0; i < e->record.failing_count; i++) {
        if (subject_is_about(e->record.failing[i].text, function)) {
            gone[m.passed_count++] = e->record.failing[i];
        }
    }
    if (m.passed_count > 0) {
        failing_update(e, &m);
    }
}

/* An open run of the cluster must keep its record, which ends its other faults. A timer's record
 * must become overdue. The probe exists only during a run, so its records stay. */
void exercises_forget_function(struct catalog *c, const char *function)
{
    struct catalog_exercise *e, *next;
    DL_FOREACH_SAFE(c->exercises, e, next) {
        failing_forget(e, function);
        if (strcmp(e->record.function, function) != 0 || strcmp(function, PROBE_FUNCTION) == 0) {
            continue;
        }
        if ((exercise_is_of_cluster(&e->record) || e->record.scheduled) &&
            e->record.verdict == EXERCISE_RUNNING) {
            run_close(c, e, EXERCISE_STOPPED, "its function was deleted");
        } else if (!e->record.scheduled) {
            record_free(c, e);
        }
    }
}

/* ---- Snapshots and backups ---- */

void exercises_close(struct catalog *c)
{
    while (c->exercises != NULL) {
        record_free(c, c->exercises);
    }
}

struct status exercises_export(const struct catalog *c, struct arena *a, struct state *out)
{
    const struct catalog_exercise *e;
    size_t count;
    DL_COUNT(c->exercises, e, count);
    out->exercises = arena_zalloc(a, count, sizeof out->exercises[0]);
    if (out->exercises == NULL) {
        return status_of(STATUS_NOMEM);
    }
    DL_FOREACH(c->exercises, e) {
        out->exercises[out->exercises_count++] = e->record;
    }
    return status_ok();
}

struct status exercises_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->exercises_count; i++) {
        TRY(record_check(&s->exercises[i], msg));
        (void)record_add(c, &s->exercises[i]);
    }
    return status_ok();
}

void exercises_put_if_free(struct catalog *c, const struct state_exercise *r)
{
    struct catalog_exercise *displaced;
    if (find_named(c, r->name, r->function) == NULL && find_run(c, r->run) == NULL &&
        status_is_ok(record_displaced(c, r, NULL, &displaced, NULL)) && displaced == NULL) {
        (void)record_add(c, r);
    }
}
