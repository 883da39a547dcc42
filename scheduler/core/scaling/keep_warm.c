#include "scheduler/core/scaling/keep_warm.h"

#include "proto/snapshot_costs.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/schedule_times.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/keep_warm_texts.h"
#include "scheduler/core/scaling/scale.h"

#include <string.h>

enum {
    SCHEDULED_LOOK_US = 100000,     /* after its last use, an instance may stop for a schedule */
    SCHEDULE_RECHECK_US = 60000000, /* The wall clock may jump, and a hold may end. */
    UNSETTLED_RECHECK_US = 1000000,
};

/* ---- Life ---- */

void keep_warm_close(struct function_state *f)
{
    if (f->warm != nullptr) {
        wheel_remove(&f->warm->prewarm);
        auto_idle_close(&f->warm->rule);
        mem_free(f->warm);
        f->warm = nullptr;
    }
}

void keep_warm_follow(struct core *c, struct core_time now, struct function_state *f)
{
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        i->kept_until_us = 0;
    }
    const struct function_spec *spec = f->current == nullptr ? nullptr : &f->current->spec;
    if (!c->leader || spec == nullptr || !spec->idle_auto || spec->concurrency == 0) {
        keep_warm_close(f);
        return;
    }
    const struct auto_idle_config config = {.floor_us = spec->idle_ms * 1000,
                                            .warm = spec->warm,
                                            .memory_bytes = spec->memory_bytes,
                                            .instances_max = f->bounds.max,
                                            .gpus = spec->gpu_count > 0,
                                            .schedules = spec->schedules_count > 0};
    if (f->warm == nullptr) {
        f->warm = mem_must(mem_zalloc(1, sizeof *f->warm));
        f->warm->function = f;
        auto_idle_init(&f->warm->rule, &config, now.mono_us);
    } else {
        auto_idle_configure(&f->warm->rule, &config);
    }
    struct keep_warm *w = f->warm;
    w->concurrency = spec->concurrency;
    w->first_look_us = config.schedules           ? SCHEDULED_LOOK_US
                       : snapshot_is_wanted(spec) ? AUTO_IDLE_RESTORED_US_MIN
                                                  : config.floor_us;
    w->planned = false;
}

/* ---- Measurements ---- */

/* Waiting durable invocations do not count: a limit may hold them back for any time. */
void keep_warm_load(struct core_time now, struct function_state *f)
{
    struct keep_warm *w = f->warm;
    if (w != nullptr) {
        const uint32_t needed = (f->slots + f->queued + w->concurrency - 1) / w->concurrency;
        auto_idle_note_load(&w->rule, needed, now.mono_us);
    }
}

void keep_warm_queued(struct core_time now, struct function_state *f)
{
    if (f->warm != nullptr) {
        auto_idle_note_invocation(&f->warm->rule, now.mono_us);
        keep_warm_load(now, f);
    }
}

void keep_warm_entered(struct core_time now, struct instance *i, const struct job *job)
{
    struct function_state *f = i->function;
    i->kept_until_us = 0;
    i->prewarmed = false;
    if (f->warm == nullptr) {
        return;
    }
    if (job == nullptr || !f->warm->rule.config.schedules || !job_is_scheduled(job)) {
        auto_idle_note_invocation(&f->warm->rule, now.mono_us);
    }
    keep_warm_load(now, f);
}

/* The later starts of a burst compete for CPUs, so only the first is measured. */
void keep_warm_ready(const struct instance *i)
{
    struct keep_warm *w = i->function->warm;
    if (w == nullptr || !instance_is_current(i)) {
        return;
    }
    const bool first = !w->sampled;
    w->sampled = i->side->starting > 1;
    if (!first) {
        return;
    }
    const uint64_t ready_us = i->place_us + i->startup_us;
    uint64_t start_us = ready_us;
    for (size_t k = 0; k < i->start.phases_count; k++) {
        const struct start_phase *p = &i->start.phases[k];
        if (strcmp(p->name, "fetch") == 0 || strcmp(p->name, "turn") == 0) {
            start_us -= p->us < start_us ? p->us : start_us;
        }
    }
    const char *origin = i->start.origin;
    const uint32_t queued = i->function->queued;
    const struct auto_idle_start start = {
        .ready_us = ready_us,
        .start_us = start_us,
        .waiters = queued < i->concurrency ? queued : i->concurrency,
        .restored = strcmp(origin, "restored") == 0 || strcmp(origin, "standby") == 0};
    auto_idle_note_start(&w->rule, &start);
}

uint64_t keep_warm_schedule_us(const struct core *c, struct core_time now,
                               const struct function_state *f)
{
    const struct function_spec *spec = &f->current->spec;
    if (spec->schedules_count == 0 || durable_hold(c) != nullptr) {
        return AUTO_IDLE_NEVER;
    }
    const uint64_t wall_ms = durable_wall_ms(c, now), late_ms = AUTO_IDLE_SCHEDULE_LATE_US / 1000;
    const uint64_t recent_ms = wall_ms > late_ms ? wall_ms - late_ms + 1 : 0;
    uint64_t first_ms = UINT64_MAX;
    for (size_t k = 0; k < spec->schedules_count; k++) {
        const struct schedule_spec *s = &spec->schedules[k];
        const uint64_t fired_ms = jobs_last_fired(&c->catalog.jobs, f->name, s->name);
        const uint64_t at_ms =
            durable_schedule_next(s, fired_ms > recent_ms ? fired_ms : recent_ms);
        first_ms = at_ms != 0 && at_ms < first_ms ? at_ms : first_ms;
    }
    if (first_ms == UINT64_MAX) {
        return AUTO_IDLE_NEVER;
    }
    const int64_t at_us = (int64_t)now.mono_us + ((int64_t)first_ms - (int64_t)wall_ms) * 1000;
    return at_us > 0 ? (uint64_t)at_us : 0;
}

/* ---- Idle instances ---- */

uint64_t keep_warm_due_us(const struct instance *i)
{
    return i->kept_until_us != 0 ? i->kept_until_us : i->used_us + i->function->warm->first_look_us;
}

static struct auto_idle_view view_of(const struct core *c, struct core_time now,
                                     const struct instance *i)
{
    const struct function_state *f = i->function;
    return (struct auto_idle_view){.now_us = now.mono_us,
                                   .schedule_us = keep_warm_schedule_us(c, now, f),
                                   .used_us = i->prewarmed ? 0 : i->used_us,
                                   .instances = function_staying(f) + f->side->starting};
}

/* Otherwise the first, cold instance would be kept for its slow start, and no restore measured. */
static void restore_assume(struct auto_idle *rule, const struct instance *i)
{
    if (!rule->restored && node_offers_snapshot(i->node, i->function->current)) {
        auto_idle_note_start(rule, &(struct auto_idle_start){.ready_us = rule->ready_us,
                                                             .start_us = SNAPSHOT_RESTORE_US,
                                                             .restored = true});
    }
}

bool keep_warm_stops(const struct core *c, struct core_time now, struct instance *i,
                     char why[REASON_BYTES_MAX])
{
    struct auto_idle *rule = &i->function->warm->rule;
    if (now.mono_us < keep_warm_due_us(i)) {
        return false;
    }
    keep_warm_load(now, i->function);
    restore_assume(rule, i);
    if (i->usage.memory_bytes != 0) {
        auto_idle_note_memory(rule, i->usage.memory_bytes);
    }
    const struct auto_idle_view view = view_of(c, now, i);
    const struct auto_idle_span kept = auto_idle_keep(rule, &view);
    if (kept.until_us > now.mono_us) {
        i->kept_until_us = kept.until_us;
        i->kept_for = kept.reason;
        return false;
    }
    keep_warm_text_stop(rule, &view, kept.reason, now.mono_us - i->used_us, why);
    return true;
}

bool keep_warm_is_forecast(const struct core *c, struct core_time now, const struct instance *i)
{
    const struct keep_warm *w = i->function->warm;
    return w != nullptr && i->inflight + i->foreign == 0 && function_demand(c, i->function) == 0 &&
           (i->prewarmed ||
            (i->state == INSTANCE_READY && now.mono_us - i->used_us >= w->rule.config.floor_us));
}

/* ---- Prewarms ---- */

static bool is_at_rest(const struct function_state *f)
{
    return f->side->starting + function_serving(f) + f->slots + f->queued == 0;
}

static void prewarm_plan(struct core *c, struct core_time now, struct keep_warm *w)
{
    const struct auto_idle_span span =
        auto_idle_prewarm(&w->rule, now.mono_us, keep_warm_schedule_us(c, now, w->function));
    uint64_t at_us = auto_idle_order_us(&w->rule, span);
    if (w->rule.config.schedules && at_us > now.mono_us + SCHEDULE_RECHECK_US) {
        at_us = now.mono_us + SCHEDULE_RECHECK_US;
    }
    wheel_remove(&w->prewarm);
    if (at_us != AUTO_IDLE_NEVER) {
        wheel_add(&c->prewarms, &w->prewarm, at_us);
    }
    w->planned = true;
}

void keep_warm_round(struct core *c, struct core_time now, struct function_state *f)
{
    struct keep_warm *w = f->warm;
    if (w == nullptr) {
        return;
    }
    keep_warm_load(now, f);
    w->sampled = w->sampled && f->side->starting > 0;
    if (!is_at_rest(f)) {
        w->planned = false;
    } else if (!w->planned) {
        prewarm_plan(c, now, w);
    }
}

static void prewarm(struct core *c, struct core_time now, struct keep_warm *w)
{
    const struct auto_idle_span span =
        auto_idle_prewarm(&w->rule, now.mono_us, keep_warm_schedule_us(c, now, w->function));
    if (auto_idle_order_us(&w->rule, span) > now.mono_us) {
        prewarm_plan(c, now, w);
        return;
    }
    char why[REASON_BYTES_MAX];
    keep_warm_text_prewarm(&w->rule, span, why);
    auto_idle_note_prewarm(&w->rule, span);
    struct instance *i = scale_prewarm(c, now, w->function, why);
    if (i == nullptr) {
        prewarm_plan(c, now, w);
        return;
    }
    i->prewarmed = true;
    i->kept_until_us = span.until_us;
    i->kept_for = span.reason;
    w->planned = false;
}

void keep_warm_tick(struct core *c, struct core_time now)
{
    struct wheel_entry due;
    wheel_collect(&c->prewarms, now.mono_us, &due);
    for (struct wheel_entry *e = wheel_next(&due); e != nullptr; e = wheel_next(&due)) {
        struct keep_warm *w = WHEEL_OWNER(e, struct keep_warm, prewarm);
        if (!is_at_rest(w->function)) {
            w->planned = false;
        } else if (!core_settled(c, now)) {
            wheel_add(&c->prewarms, e, now.mono_us + UNSETTLED_RECHECK_US);
        } else {
            prewarm(c, now, w);
        }
    }
}

bool keep_warm_explain(const struct core *c, struct core_time now, const struct function_state *f,
                       char out[REASON_BYTES_MAX])
{
    if (f->warm == nullptr) {
        return false;
    }
    const struct auto_idle *rule = &f->warm->rule;
    if (is_at_rest(f)) {
        const struct auto_idle_span span =
            auto_idle_prewarm(rule, now.mono_us, keep_warm_schedule_us(c, now, f));
        return keep_warm_text_planned(rule, span, now.mono_us, out);
    }
    struct auto_idle_span kept = {.from_us = now.mono_us};
    uint32_t count = 0;
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->shelf == SHELF_IDLE && i->kept_until_us > now.mono_us &&
            i->kept_for != AUTO_IDLE_FLOOR) {
            kept.reason = (enum auto_idle_reason)i->kept_for;
            kept.until_us = i->kept_until_us;
            count++;
        }
    }
    if (count > 0) {
        keep_warm_text_kept(rule, kept, count, out);
    }
    return count > 0;
}
