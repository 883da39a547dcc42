/* Durable invocations, the leader's side, between spawns.c and finishing.c:
 *
 *     committed -> lane -> free slot -> invoke
 *
 * What runs is not replicated: a new leader learns it from the agents' reports, and starts nothing
 * before they had time to report. */
#include "scheduler/core/invocations/durable.h"

#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/holds/hold_quotas.h"
#include "scheduler/core/holds/hold_starts.h"
#include "scheduler/core/invocations/attempt_leases.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/evictions.h"
#include "scheduler/core/invocations/finishing.h"
#include "scheduler/core/invocations/function_sync.h"
#include "scheduler/core/invocations/hold_requests.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/limit_turns.h"
#include "scheduler/core/invocations/nested_cancels.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/invocations/removed_work.h"
#include "scheduler/core/invocations/schedules.h"
#include "scheduler/core/invocations/tenants.h"
#include "scheduler/core/invocations/unstored.h"
#include "scheduler/core/model/blockages.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/core/releases/release_split.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

enum {
    /* How long an invoke may be on its way, since the agent counts the timeout from its arrival.
     * Longer than one waits for its payload outside the log. */
    INVOKE_WAY_US = 12000000,
    PASSED_MAX = 64, /* jobs without an instance that one dispatch passes over */
    WAKE_MAX = 2000,
    COLLECT_MAX = 5000,
    COLLECT_APPLY_MAX = 8,
    SCHEDULES_EVERY_US = 1000000,
};

static const char finished_text[] = "the invocation has finished";

/* ---- What the state machine tells ---- */

static void running_more(const struct core *c, struct job *j)
{
    struct job_namespace *n = j->function->space;
    j->is_parent = headroom_applies(j->function->state);
    n->parents += j->is_parent;
    j->function->state->awaited.overdraws = false;
    if (j->is_parent && n->running_max != 0) {
        const uint32_t depth = headroom_depth(c, j->function->state);
        n->parents_depth = n->parents == 1 || depth > n->parents_depth ? depth : n->parents_depth;
    }
    j->function->running++;
    j->function->space->running++;
    j->tenant->running++;
}

static void running_less(struct job *j)
{
    CHECK(j->function->running > 0);
    CHECK(j->tenant->running > 0);
    j->function->space->parents -= j->is_parent;
    j->function->running--;
    j->function->space->running--;
    j->tenant->running--;
}

static void count_end(struct core *c, const struct job *j)
{
    c->stats.jobs_done += j->state == INVOCATION_DONE;
    c->stats.jobs_dead += j->state == INVOCATION_DEAD;
    c->stats.jobs_canceled += j->state == INVOCATION_CANCELED;
}

/* ---- Attempts ---- */

/* Since when it could have run, on the events' clock. */
static uint64_t job_arrived_us(const struct core *c, struct core_time now,
                               const struct state_job *content)
{
    uint64_t since_ms =
        content->not_before_ms > content->created_ms ? content->not_before_ms : content->created_ms;
    uint64_t wall_ms = durable_wall_ms(c, now);
    uint64_t waited_us = wall_ms > since_ms ? (wall_ms - since_ms) * 1000 : 0;
    return waited_us < now.mono_us ? now.mono_us - waited_us : 0;
}

/* Begins the attempt's time, anew if it has begun. */
static void clock_start(struct core *c, struct core_time now, struct attempt *a)
{
    wheel_remove(&a->deadline);
    a->due_us = now.mono_us + a->attempt_ms * 1000 + INVOKE_WAY_US;
    wheel_add(&c->wheel, &a->deadline, a->due_us);
}

void core_input_sent(struct core *c, struct core_time now, const struct message *m)
{
    struct attempt *a = attempt_find(c, m->invoke.invocation);
    if (a != nullptr && a->unsent && a->attempt == m->invoke.attempt &&
        a->attempt_term == m->term) {
        a->unsent = false;
        clock_start(c, now, a);
    }
}

/* An attempt of j that runs on i. attempt 0: the next one is sent; otherwise an agent has said that
 * this one runs there. */
static void run_job(struct core *c, struct core_time now, struct job *j,
                    const struct state_job *content, struct instance *i, uint32_t attempt,
                    uint64_t attempt_term)
{
    struct attempt *a = mem_must(attempt_new(content->trace));
    const struct function_spec *spec =
        instance_is_live(i) ? &i->side->revision->spec : &i->function->current->spec;
    a->id = j->id;
    a->job = j;
    a->function = i->function;
    a->depth = j->child != nullptr ? j->child->depth : 0;
    a->release.tag = release_tag_of_job(c, j);
    a->release.by =
        release_tag_decides(a->function, a->release.tag) ? SIDE_BY_PARENT : SIDE_BY_SPLIT;
    a->arrived_us = job_arrived_us(c, now, content);
    a->attempt_ms = content->timeout_ms != 0 ? content->timeout_ms : spec->timeout_ms;
    a->unsent = attempt == 0 && !digest_is_zero(&content->payload_ref);
    a->attempt_term = attempt_term;
    clock_start(c, now, a);
    HASH_ADD(hh, c->attempts, id, sizeof a->id, a);
    j->running = a;
    if (attempt == 0) {
        const struct attempt_input input = {.payload = content->payload,
                                            .ref = content->payload_ref,
                                            .ref_bytes = content->payload_bytes,
                                            .scheduled_ms = content->scheduled_ms};
        a->leased = attempt_leases_apply(c, i);
        a->attempt = j->attempt > j->attempts ? j->attempt : j->attempts;
        attempt_run(c, now, a, i, &input);
    } else {
        a->attempt = attempt;
        if (i->side == i->function->canary) {
            a->release.tag = release_tag_below(i, a->release.tag);
        }
        attempt_enter(now, a, i);
        instance_refile(c, i);
    }
    j->attempt = a->attempt;
    /* A root returns to the canary only if the old revision cannot start, and then its failure
     * counts. A child cannot leave its parent's side. */
    a->on_canary = a->release.by == SIDE_BY_SPLIT && (attempt != 0 || !j->avoids_canary) &&
                   (instance_is_current(i)
                        ? release_tag_decides(a->function, a->release.tag) && a->release.tag.canary
                        : release_run_covers(c, i->function, &i->side->id));
    a->on_canary = a->on_canary && !release_group_is_promoting(a->function->release_group);
}

/* The attempt is over. */
static void release_job(struct core *c, struct attempt *a)
{
    if (a->leased) {
        attempt_leases_hold(c, a);
    }
    if (a->instance != nullptr) {
        attempt_leave(a);
    }
    a->job->running = nullptr;
    attempt_free(c, a);
}

static void stray_cancel(struct core *c, const struct node *n, struct cancel x)
{
    x.reason = finished_text;
    c->env.send(c->env.data, n->peer,
                &(struct message){.type = MESSAGE_CANCEL, .term = c->term, .cancel = x});
}

static void strays_cancel(struct core *c, const struct job *j)
{
    const struct function_state *f = j->function->state;
    for (struct instance *i = f != nullptr ? f->instances : nullptr; i != nullptr; i = i->next) {
        for (struct foreign *a = i->foreigners; a != nullptr; a = a->next) {
            if (!a->canceled && id_compare(a->invocation, j->id) == 0) {
                const struct cancel x = {
                    .invocation = j->id, .attempt = a->attempt, .instance = i->id};
                a->canceled = true;
                stray_cancel(c, i->node, x);
            }
        }
    }
}

bool durable_stray_note(struct core *c, const struct node *n, const struct attempt_report *r)
{
    struct job *j = jobs_find(&c->catalog.jobs, r->invocation);
    if (j != nullptr && j->state == INVOCATION_QUEUED) {
        j->has_strays = true;
        return false;
    }
    const struct cancel x = {
        .invocation = r->invocation, .attempt = r->attempt, .instance = r->instance};
    stray_cancel(c, n, x);
    return true;
}

static void on_changed(void *data, struct job *j, enum job_change change)
{
    struct core *c = data;
    j->parked = false;
    if (change == JOB_QUEUED) {
        /* The end of its attempt, if any, is what was committed. */
        j->busy = j->running != nullptr;
        return;
    }
    if (change == JOB_ENDED) {
        count_end(c, j);
        nested_cancels_job(c, j);
    }
    if (j->running != nullptr) {
        running_less(j);
        attempt_abandon(c, j->running, finished_text);
        release_job(c, j->running);
    }
    if (j->has_strays) {
        j->has_strays = false;
        strays_cancel(c, j);
    }
    outcomes_tell(c, j, change);
}

static void on_payload_dropped(void *data, const struct digest *payload)
{
    struct core *c = data;
    if (c->env.payload_dropped != nullptr) {
        c->env.payload_dropped(c->env.data, payload);
    }
}

static void on_waits(void *data, const struct job_function *f)
{
    if (f->state != nullptr) {
        function_wake(data, f->state);
    }
}

void durable_init(struct core *c)
{
    wheel_init(&c->waits, 0);
    c->too_old_pending.count_max = TOO_OLD_PENDING_MAX;
    c->catalog.jobs.changed = on_changed;
    c->catalog.jobs.waits = on_waits;
    c->catalog.jobs.payload_dropped = on_payload_dropped;
    c->catalog.jobs.data = c;
}

/* The invocation that a command_spawn gave: a new one, or the one that was accepted by its key. */
static struct job *spawned(const struct core *c, const struct command_spawn *s,
                           enum status_code outcome)
{
    return outcome == STATUS_OK       ? jobs_find(&c->catalog.jobs, s->invocation)
           : outcome == STATUS_EXISTS ? jobs_spawned_before(&c->catalog.jobs, s)
                                      : nullptr;
}

const struct job *durable_applied(struct core *c, const struct command *cmd,
                                  enum status_code outcome, struct id128 *invocation)
{
    jobs_collect(&c->catalog.jobs, COLLECT_APPLY_MAX);
    if (!c->leader) {
        return nullptr;
    }
    struct job *j = nullptr;
    switch (cmd->type) {
    case COMMAND_SPAWN:
        j = spawned(c, &cmd->command_spawn, outcome);
        if (j != nullptr) {
            *invocation = j->id;
            const struct job_function *base = j->function->base;
            if (base != nullptr && base->state != nullptr && base->state->current != nullptr) {
                struct function_state *f =
                    function_holds_get(c, c->applying, base->state, j->function->hold);
                f->dedicates = f->dedicates || j->has_options;
                hold_requests_renewed(c, c->applying, j);
            }
            nested_cancels_job(c, j);
            removed_work_spawned(c, j);
            if (j->function->queued == 1 && j->function->state != nullptr) {
                j->function->state->parents_max = 0; /* The backlog that needed it is gone. */
            }
            if (j->tenant->jobs == 1) {
                tenant_limits(c, j->tenant);
            }
            if (j->function->jobs == 1) {
                tenants_namespace_limits(c, j->function->space);
            }
        }
        return j;
    case COMMAND_HOLD_RENEW:
        hold_requests_renewed(c, c->applying,
                              jobs_find(&c->catalog.jobs, cmd->command_hold_renew.invocation));
        return nullptr;
    case COMMAND_FINISH:
        return jobs_find(&c->catalog.jobs, cmd->command_finish.invocation);
    case COMMAND_REDRIVE:
        return jobs_find(&c->catalog.jobs, cmd->command_redrive.invocation);
    case COMMAND_RELEASE:
        j = jobs_find(&c->catalog.jobs, cmd->command_release.invocation);
        if (j != nullptr && j->release == OUTPUT_EVICTABLE && unstored_blocks(c, j->function)) {
            evictions_ask(c, &j->function->space->name);
        }
        return nullptr;
    case COMMAND_SETTING:
    case COMMAND_RESTORE:
        tenants_limits(c);
        return nullptr;
    default:
        return nullptr;
    }
}

/* ---- Starting ---- */

bool durable_is_held(const struct core *c, const struct job *j)
{
    if (j->state != INVOCATION_QUEUED || j->busy || !durable_is_paused(c, j->function)) {
        return false;
    }
    const struct waiter *w = j->waiters;
    while (w != nullptr && w->awaited_prev == nullptr) {
        w = w->next;
    }
    return w == nullptr;
}

/* Work that has waited longer than limits.queue_age fails as too old, instead of being done in a
 * wave after an outage. */
static bool is_too_old(const struct core *c, struct core_time now, const struct function_state *f,
                       const struct job *j, char text[REASON_BYTES_MAX])
{
    uint64_t age_max = f->current->spec.queue_age_ms;
    uint64_t since = j->not_before_ms > j->created_ms ? j->not_before_ms : j->created_ms;
    uint64_t wall_ms = durable_wall_ms(c, now);
    if (age_max == 0 || j->attempts > 0 || wall_ms < since + age_max) {
        return false;
    }
    (void)snprintf(text, REASON_BYTES_MAX,
                   "too old: it waited %llu ms, limits.queue_age is %llu ms",
                   (unsigned long long)(wall_ms - since), (unsigned long long)age_max);
    return true;
}

/* What a former leader has seen. A record names no revision if the instance was not known. */
static bool has_failed_on_canary(const struct core *c, const struct function_state *f,
                                 const struct job *j)
{
    struct arena a = {};
    struct state_job content;
    bool failed = false;
    jobs_content(&c->catalog.jobs, j, &a, &content);
    for (size_t k = 0; k < content.records_count; k++) {
        const struct attempt_record *r = &content.records[k];
        failed = failed || (r->code != STATUS_OK && r->code != STATUS_UNKNOWN &&
                            digest_compare(&r->revision, &f->current->id) != 0);
    }
    arena_close(&a);
    return failed;
}

/* The instances that would get a job now. In a release, a child needs its parent's side. */
struct durable_places {
    const struct core *core;
    const struct function_state *function;
    struct instance *root, *sides[2];
};

static struct instance *place_of(const struct durable_places *p, const struct job *j)
{
    if (p->function->canary == nullptr) {
        return p->root;
    }
    const struct release_tag tag = release_tag_of_job(p->core, j);
    return release_tag_decides(p->function, tag) ? p->sides[tag.canary] : p->root;
}

static bool has_place(const void *data, const struct job *j)
{
    return place_of(data, j) != nullptr;
}

/* During a hold, only the jobs that a running parent waits for start. */
static struct job *awaited_pick(struct core *c, struct core_time now,
                                const struct durable_places *p)
{
    struct job_function *f = p->function->jobs;
    for (uint32_t priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        uint32_t looks = 0;
        for (struct waiter *w = f->lanes[priority] != nullptr ? f->awaited : nullptr;
             w != nullptr && looks++ < DURABLE_AWAITED_MAX; w = w->awaited_next) {
            if (w->job->lane != nullptr && w->job->priority == priority && has_place(p, w->job) &&
                jobs_tenant_take(w->job->tenant, f, now.mono_us)) {
                jobs_take(&c->catalog.jobs, w->job);
                return w->job;
            }
        }
    }
    return nullptr;
}

/* A root that has failed on the canary's side, or has children on the old side, stays there. */
static bool avoids_canary(const struct core *c, const struct function_state *f, struct job *j)
{
    const struct job_family *family = job_family_find(&c->catalog.jobs, j->id);
    const struct job_child *child = family == nullptr             ? nullptr
                                    : family->attached != nullptr ? family->attached
                                                                  : family->others;
    j->avoids_canary = j->avoids_canary || (child != nullptr && !child->tag.canary) ||
                       (j->attempts > 0 && has_failed_on_canary(c, f, j));
    return j->avoids_canary && !release_group_is_promoting(f->release_group);
}

/* NULL: the job must wait for another instance. */
static struct instance *instance_for(const struct core *c, const struct durable_places *p,
                                     struct job *j)
{
    const struct function_state *f = p->function;
    struct instance *i = place_of(p, j);
    if (j->has_options || !id_is_zero(i->dedicated)) {
        return j->has_options ? nullptr : hold_starts_find_plain(f);
    }
    const bool is_root =
        f->release_group != nullptr && !release_tag_decides(f, release_tag_of_job(c, j));
    if (is_root && avoids_canary(c, f, j) && i->side == f->canary && !release_split_overflows(f)) {
        i = p->sides[false];
    }
    return i;
}

/* Takes the next job, and sets *i to its instance. A job that no free instance takes goes to the
 * end of its lane, so that other jobs pass it. */
static struct job *pick(struct core *c, struct core_time now, const struct durable_places *p,
                        struct instance **i)
{
    const struct job_filter filter = {has_place, p};
    struct job_function *f = p->function->jobs;
    const bool held = f->awaited != nullptr && durable_is_paused(c, f);
    struct job *passed[PASSED_MAX];
    struct job *j = p->function->dedicates ? hold_starts_take(c, now, p->function, i) : nullptr;
    size_t count = 0;
    while (j == nullptr && count < PASSED_MAX &&
           (j = held ? awaited_pick(c, now, p)
                     : jobs_pick(&c->catalog.jobs, f, now.mono_us,
                                 p->function->canary != nullptr ? &filter : nullptr)) != nullptr) {
        if (!holds_may_start(c, j) || (*i = instance_for(c, p, j)) == nullptr) {
            bucket_give(&j->tenant->bucket, j->tenant->rate_nano);
            passed[count++] = j;
            j = nullptr;
        }
    }
    for (size_t k = 0; k < count; k++) {
        jobs_unbusy(&c->catalog.jobs, passed[k], durable_wall_ms(c, now), false);
    }
    return j;
}

/* A parent that still runs on a canary which was given up must not get the old revision's
 * answer. */
static bool is_orphaned(const struct core *c, const struct function_state *f, const struct job *j,
                        char text[REASON_BYTES_MAX])
{
    if (j->child == nullptr || !j->child->tag.canary || j->waiters == nullptr) {
        return false;
    }
    const struct attempt *parent = attempt_find(c, j->child->family->parent);
    (void)snprintf(text, REASON_BYTES_MAX, "its parent runs a canary revision that was given up");
    return (parent == nullptr || parent->release.tag.canary) &&
           release_tag_is_lost(catalog_function_find(&c->catalog, f->name), j->child->tag);
}

bool durable_run(struct core *c, struct core_time now, struct function_state *f)
{
    if (!durable_may_start(c, f) || now.mono_us < f->jobs_pause_us) {
        return false;
    }
    const struct function_spec *spec = &f->current->spec;
    if (jobs_running_allowance(f->jobs->running, durable_running_max(f)) == 0 ||
        jobs_namespace_allowance(f->jobs, now.mono_us) == 0 ||
        durable_parent_allowance(c, f) == 0 ||
        (f->writes_shared && !attempt_leases_admit(c, now, f))) {
        return false;
    }
    /* A larger payload lies outside the log, and is sent when there is room for it. */
    struct durable_places p = {
        .core = c, .function = f, .root = attempt_place(c, f, SPAWN_INLINE_BYTES_MAX, true)};
    if (f->canary != nullptr) {
        p.sides[false] = attempt_place_on(c, f, nullptr, SPAWN_INLINE_BYTES_MAX, true);
        p.sides[true] = attempt_place_on(c, f, f->canary, SPAWN_INLINE_BYTES_MAX, true);
    }
    if ((p.root == nullptr && p.sides[false] == nullptr && p.sides[true] == nullptr) ||
        !bucket_take(&f->jobs->bucket, spec_rate_nano(spec), spec->rate_burst, now.mono_us)) {
        return false;
    }
    struct instance *i = nullptr;
    struct job *j = pick(c, now, &p, &i);
    if (j == nullptr) {
        bucket_give(&f->jobs->bucket, spec_rate_nano(spec));
        return false;
    }
    if (attempt_leases_park(c, j) || (f->writes_shared && j->attempt > j->attempts)) {
        bucket_give(&f->jobs->bucket, spec_rate_nano(spec));
        bucket_give(&j->tenant->bucket, j->tenant->rate_nano);
        if (!j->parked) {
            finishing_lost(c, now, j);
        }
        return true;
    }
    char too_old[REASON_BYTES_MAX];
    if (is_too_old(c, now, f, j, too_old) || is_orphaned(c, f, j, too_old)) {
        bucket_give(&f->jobs->bucket, spec_rate_nano(spec));
        bucket_give(&j->tenant->bucket, j->tenant->rate_nano);
        bool proposed = finishing_unstarted(c, now, j, STATUS_TIMEOUT, too_old);
        if (!proposed) {
            jobs_unbusy(&c->catalog.jobs, j, durable_wall_ms(c, now), true);
        }
        return proposed;
    }
    struct arena a = {};
    struct state_job content;
    jobs_content(&c->catalog.jobs, j, &a, &content);
    c->stats.attempts_durable++;
    running_more(c, j);
    run_job(c, now, j, &content, i, 0, c->term);
    limit_turns_use(c, now, f, j);
    arena_close(&a);
    return true;
}

bool durable_adopt(struct core *c, struct core_time now, struct instance *i,
                   const struct attempt_report *r)
{
    struct job *j = r->durable ? jobs_find(&c->catalog.jobs, r->invocation) : nullptr;
    bool room = instance_slots_used(i) < i->concurrency;
    if (j == nullptr || j->state != INVOCATION_QUEUED || !room || r->attempt == 0 ||
        i->function->current == nullptr || j->function->state != i->function ||
        (r->lease_us != 0 && !attempt_leases_resume(c, now, j, r)) || j->busy) {
        return false;
    }
    struct arena a = {};
    struct state_job content;
    jobs_content(&c->catalog.jobs, j, &a, &content);
    jobs_take(&c->catalog.jobs, j);
    running_more(c, j);
    run_job(c, now, j, &content, i, r->attempt, r->attempt_term);
    j->running->leased = r->lease_us != 0;
    arena_close(&a);
    return true;
}

/* ---- Attempts that leave without an end ---- */

void durable_leave(struct core *c, struct attempt *a)
{
    running_less(a->job);
    release_job(c, a);
}

static void wait_again(struct core *c, struct core_time now, struct attempt *a, bool first)
{
    struct job *j = a->job;
    durable_leave(c, a);
    jobs_unbusy(&c->catalog.jobs, j, durable_wall_ms(c, now), first);
}

/* Behind the others of its lane: what is refused again and again must not keep them waiting. */
void durable_refused(struct core *c, struct core_time now, struct attempt *a)
{
    struct job *j = a->job;
    if (j->attempt == a->attempt) {
        j->attempt--; /* It did not run: the next attempt has its number. */
    }
    a->function->jobs_pause_us = now.mono_us + REFUSED_PAUSE_US;
    wait_again(c, now, a, false);
}

void durable_back(struct core *c, struct core_time now, struct attempt *a)
{
    wait_again(c, now, a, true);
}

/* ---- Role and time ---- */

void durable_role_lost(struct core *c, struct core_time now)
{
    attempt_leases_role_lost(c, now);
    finishing_role_lost(c, now);
    unstored_role_lost(c, now);
    evictions_role_lost(c);
    outcomes_role_lost(c);
}

static void expire_done(void *data, struct status, const char *, uint64_t)
{
    struct core *c = data;
    c->expiring = false;
}

void durable_tick(struct core *c, struct core_time now)
{
    outcomes_expire(c, now);
    unstored_tick(c, now);
    attempt_leases_tick(c, now);
    evictions_tick(c, now);
    holds_tick(c, now);
    hold_quotas_tick(c, now);
    jobs_collect(&c->catalog.jobs, COLLECT_MAX);
    uint64_t wall_ms = durable_wall_ms(c, now);
    (void)jobs_wake(&c->catalog.jobs, wall_ms, WAKE_MAX);
    if (!c->expiring && jobs_next_end(&c->catalog.jobs) <= wall_ms) {
        c->expiring = true;
        const struct command cmd = {
            .type = COMMAND_EXPIRE, .by = "", .command_expire = {.max = JOB_EXPIRE_MAX}};
        core_submit(c, now, &cmd, expire_done, c);
    }
    if (now.mono_us - c->jobs_tick_us >= SCHEDULES_EVERY_US) {
        c->jobs_tick_us = now.mono_us;
        durable_schedules(c, now);
    }
}
