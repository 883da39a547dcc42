#include "scheduler/core/invocations/call_faults.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/model/exercise_states.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>

enum { SEND_AGAIN_US = 10000 }; /* while the node's send queue is full */

static struct call_fault *find(const struct core *c, const char *function)
{
    struct call_fault *f = nullptr;
    if (c->runs != nullptr) {
        HASH_FIND_STR(c->runs->faults, function, f);
    }
    return f;
}

const struct call_fault *call_fault_find(const struct core *c, const char *function)
{
    return find(c, function);
}

bool call_fault_is_active(const struct core *c, struct core_time now, const struct call_fault *f)
{
    return f != nullptr && f->ended_us == 0 && core_wall_ms(c, now) < f->until_ms;
}

static void due_at(struct core *c, struct attempt *a, uint64_t at_us)
{
    wheel_remove(&a->deadline);
    wheel_add(&c->wheel, &a->deadline, at_us);
}

/* ---- Faults ---- */

static void fault_end(struct core *c, struct core_time now, struct call_fault *f)
{
    f->ended_us = now.mono_us;
    const struct function_state *state = function_state_find(c, f->function);
    for (struct instance *i = state == nullptr ? nullptr : state->instances; i != nullptr;
         i = i->next) {
        for (struct attempt *a = i->attempts; a != nullptr; a = a->next) {
            if (a->held == HELD_TO_SLOW) {
                due_at(c, a, now.mono_us);
            }
        }
    }
}

static void fault_free(struct core *c, struct call_fault *f)
{
    HASH_DEL(c->runs->faults, f);
    mem_free(f);
}

static void fault_begin(struct core *c, struct core_time now, const struct state_exercise *e)
{
    struct exercise_runs *r = exercise_runs_of(c);
    struct call_fault *f = find(c, e->function);
    if (f != nullptr && id_compare(f->run, e->run) == 0 && f->step == e->calls_step) {
        return;
    }
    if (f != nullptr) {
        fault_free(c, f);
    }
    f = mem_must(mem_alloc(sizeof *f));
    *f = (struct call_fault){.run = e->run,
                             .step = e->calls_step,
                             .share_milli = e->share_milli,
                             .delay_ms = e->delay_ms,
                             .until_ms = e->calls_until_ms,
                             .since_us = now.mono_us};
    (void)snprintf(f->function, sizeof f->function, "%s", e->function);
    (void)snprintf(f->exercise, sizeof f->exercise, "%s", e->name);
    HASH_ADD_STR(r->faults, function, f);
}

void call_faults_sync(struct core *c, struct core_time now)
{
    const uint64_t wall_ms = core_wall_ms(c, now);
    struct call_fault *f, *next;
    HASH_ITER(hh, exercise_runs_of(c)->faults, f, next) {
        const struct state_exercise *e =
            f->ended_us == 0 ? exercise_of_run(&c->catalog, f->run) : nullptr;
        if (f->ended_us == 0 && (e == nullptr || !exercise_runs_goes_on(c, e) ||
                                 e->calls_step != f->step || wall_ms >= f->until_ms)) {
            fault_end(c, now, f);
        }
        if (catalog_function_find(&c->catalog, f->function) == nullptr) {
            fault_free(c, f);
        }
    }
    for (const struct catalog_exercise *x = c->catalog.exercises; x != nullptr; x = x->next) {
        if (wall_ms < x->record.calls_until_ms && exercise_runs_goes_on(c, &x->record)) {
            fault_begin(c, now, &x->record);
        }
    }
}

void call_faults_clear(struct core *c)
{
    while (c->runs != nullptr && c->runs->faults != nullptr) {
        fault_free(c, c->runs->faults);
    }
}

/* ---- Attempts ---- */

/* When the attempt's own timeout or its caller's ends. */
static uint64_t timeout_us(const struct attempt *a)
{
    const uint64_t own_us = a->sent_us + a->attempt_ms * 1000;
    return own_us < a->due_us ? own_us : a->due_us;
}

bool call_faults_hold(struct core *c, struct core_time now, struct attempt *a)
{
    struct call_fault *f = find(c, a->function->name);
    if (a->function->hold != HOLD_NONE || !call_fault_is_active(c, now, f)) {
        return false;
    }
    f->attempts++;
    if (f->affected * EXERCISE_SHARE_MILLI_MAX >= f->attempts * f->share_milli) {
        return false;
    }
    f->affected++;
    a->held = f->delay_ms == 0 ? HELD_TO_FAIL : HELD_TO_SLOW;
    const uint64_t until_us = now.mono_us + f->delay_ms * UINT64_C(1000);
    due_at(c, a, until_us < timeout_us(a) ? until_us : timeout_us(a));
    return true;
}

static void held_fail(struct core *c, struct core_time now, struct attempt *a)
{
    const struct call_fault *f = find(c, a->function->name);
    const bool slow = a->held == HELD_TO_SLOW;
    char text[REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "exercise %s %s", f == nullptr ? "" : f->exercise,
                   slow ? "delayed this attempt beyond its timeout (" FAULT_CALLS_SLOW ")"
                        : "failed this attempt on purpose (" FAULT_CALLS_FAIL ")");
    dispatch_end_held(c, now, a, slow ? STATUS_TIMEOUT : STATUS_FAILED, text);
}

void call_faults_release(struct core *c, struct core_time now, struct attempt *a)
{
    if (a->held == HELD_TO_FAIL || now.mono_us >= timeout_us(a)) {
        held_fail(c, now, a);
        return;
    }
    const bool durable = a->job != nullptr;
    if (c->env.room != nullptr &&
        !c->env.room(c->env.data, a->instance->node->peer,
                     durable ? SPAWN_INLINE_BYTES_MAX : a->payload_size, durable)) {
        due_at(c, a, now.mono_us + SEND_AGAIN_US);
        return;
    }
    struct arena arena = {};
    struct attempt_input input = {.payload = bytes_of(a->payload, a->payload_size)};
    if (durable) {
        struct state_job content;
        jobs_content(&c->catalog.jobs, a->job, &arena, &content);
        input = (struct attempt_input){content.payload, content.payload_ref, content.payload_bytes,
                                       content.scheduled_ms};
    }
    a->held = HELD_NOT;
    due_at(c, a, a->due_us);
    attempt_send(c, now, a, &input);
    arena_close(&arena);
}
