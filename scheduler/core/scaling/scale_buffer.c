#include "scheduler/core/scaling/scale_buffer.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/scale.h"

#include <stdio.h>

enum {
    STARTING_MAX = 8, /* The buffer waits while so many instances of the function start. */
    AGAIN_US = 1000000,
    LOAD_AGAIN_US = 5000000, /* A full cluster is the usual state of a busy function. */
    LOAD_SAMPLE_US = 250000,
};

void scale_buffer_note(struct core *c, struct core_time now, struct function_state *f)
{
    if (!f->awake && f->balanced > 0 && load_exceeds_one(f->slots, f->current->spec.concurrency)) {
        function_wake(c, f);
    }
    if (f->bounds.buffer == 0 || f->slots == 0 || f->current->spec.concurrency == 0) {
        return;
    }
    struct scale_buffer *b = &f->buffer;
    const uint32_t concurrency = f->current->spec.concurrency;
    const struct busy_peak busy = {(f->slots + concurrency - 1) / concurrency, now.mono_us};
    if (busy.instances >= b->peak.instances) {
        b->peak = busy;
        b->next = (struct busy_peak){};
    } else if (busy.instances >= b->next.instances) {
        b->next = busy;
    }
    function_wake(c, f);
}

uint32_t scale_buffer_target(const struct function_state *f)
{
    const uint32_t peak = f->bounds.buffer == 0 ? 0 : f->buffer.peak.instances;
    const uint32_t buffered = peak == 0 ? 0 : peak + f->bounds.buffer;
    const uint32_t target = buffered > f->load.instances ? buffered : f->load.instances;
    return target < f->bounds.max ? target : f->bounds.max;
}

uint32_t scale_buffer_floor(const struct function_state *f)
{
    const uint32_t target = scale_buffer_target(f);
    return target > f->bounds.min ? target : f->bounds.min;
}

static bool lacks(const struct function_state *f)
{
    return function_staying(f) + f->side->starting < scale_buffer_target(f) &&
           f->side->starting < STARTING_MAX;
}

/* During a rollout, the instances that still serve have the load. */
static void load_follow(struct core *c, struct core_time now, struct function_state *f)
{
    const struct function_spec *spec = f->current == nullptr ? nullptr : &f->current->spec;
    if (spec == nullptr || function_packs(spec) || spec->concurrency + spec->web_connections <= 1) {
        f->load = (struct load_target){};
        return;
    }
    if (load_target_is_active(&f->load) && !f->load.is_due &&
        now.mono_us - f->load.sampled_us < LOAD_SAMPLE_US) {
        return;
    }
    struct load_sample s = {.slots_max = spec->concurrency,
                            .connections_max = spec->web_connections,
                            .growing = f->side->starting > 0};
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        const bool shares = i->needed || (i->counted_leaving && rollout_serves(i));
        if (i->side != f->canary) {
            s.slots += instance_slots_used(i);
            s.connections += i->connections;
        }
        if (i->side != f->canary && shares) {
            const uint64_t patience_us = cpu_load_patience_us(i);
            s.instances++;
            s.cpu_percent += i->cpu_load.percent;
            s.cpu_percent_capped += i->cpu_load.percent < 100 ? i->cpu_load.percent : 100;
            s.patience_us = patience_us > s.patience_us ? patience_us : s.patience_us;
        }
    }
    const uint32_t before = f->load.instances;
    load_target_note(&f->load, &s, now.mono_us);
    if (f->load.instances > before && f->load.is_for_cpu) {
        decisions_of(c, now, ABOUT(.function = f->name),
                     "its load needs %u instances%s: %u invocations want %u %% of the CPU of %u "
                     "instance%s",
                     f->load.instances,
                     f->load.instances > f->bounds.max ? ", which exceeds scaling.max" : "",
                     s.slots + s.connections, (unsigned)(s.cpu_percent / s.instances), s.instances,
                     s.instances == 1 ? "" : "s");
    }
}

void scale_buffer_round(struct core *c, struct core_time now, struct function_state *f)
{
    struct scale_buffer *b = &f->buffer;
    load_follow(c, now, f);
    balance_settle(f);
    if (f->bounds.buffer == 0) {
        *b = (struct scale_buffer){.again_us = b->again_us};
        return;
    }
    if (now.mono_us - b->peak.at_us >= f->current->spec.idle_ms * 1000) {
        b->peak = b->next;
        b->next = (struct busy_peak){};
    }
    scale_buffer_note(c, now, f);
}

void scale_buffer_fill(struct core *c, struct core_time now, struct function_state *f)
{
    struct scale_buffer *b = &f->buffer;
    if (!lacks(f) || now.mono_us < b->again_us || rollout_is_unproven(f) || !core_settled(c, now)) {
        return;
    }
    char why[REASON_BYTES_MAX];
    const bool for_load = scale_buffer_target(f) <= f->load.instances;
    /* The queue gets its instances by the fair order, and a load that has passed needs none. */
    if (for_load && (function_demand(c, f) > 0 || f->slots + f->connections == 0)) {
        return;
    }
    if (!for_load) {
        (void)snprintf(why, sizeof why, "scaling.buffer is %u, with %u busy", f->bounds.buffer,
                       b->peak.instances);
    } else if (f->load.is_for_cpu) {
        (void)snprintf(why, sizeof why, "its instances are short of CPU");
    } else {
        (void)snprintf(why, sizeof why, "its slots or connections are nearly full");
    }
    while (lacks(f)) {
        if (scale_prewarm(c, now, f, why) == nullptr) {
            b->again_us = now.mono_us + (for_load ? LOAD_AGAIN_US : AGAIN_US);
            return;
        }
    }
}
