#include "scheduler/core/scaling/scale_buffer.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/scaling/scale.h"

#include <stdio.h>

enum {
    STARTING_MAX = 8, /* The buffer waits while so many instances of the function start. */
    AGAIN_US = 1000000,
};

void scale_buffer_note(struct core *c, struct core_time now, struct function_state *f)
{
    if (f->bounds.buffer == 0 || f->slots == 0 || f->current->spec.concurrency == 0) {
        return;
    }
    struct scale_buffer *b = &f->buffer;
    const uint32_t concurrency = f->current->spec.concurrency;
    const struct busy_peak busy = {(f->slots + concurrency - 1) / concurrency, now.mono_us};
    if (busy.instances >= b->peak.instances) {
        b->peak = busy;
        b->next = (struct busy_peak){0};
    } else if (busy.instances >= b->next.instances) {
        b->next = busy;
    }
    function_wake(c, f);
}

uint32_t scale_buffer_target(const struct function_state *f)
{
    if (f->bounds.buffer == 0 || f->buffer.peak.instances == 0) {
        return 0;
    }
    const uint32_t target = f->buffer.peak.instances + f->bounds.buffer;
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

void scale_buffer_round(struct core *c, struct core_time now, struct function_state *f)
{
    struct scale_buffer *b = &f->buffer;
    if (f->bounds.buffer == 0) {
        *b = (struct scale_buffer){0};
        return;
    }
    if (now.mono_us - b->peak.at_us >= f->current->spec.idle_ms * 1000) {
        b->peak = b->next;
        b->next = (struct busy_peak){0};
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
    (void)snprintf(why, sizeof why, "scaling.buffer is %u, with %u busy", f->bounds.buffer,
                   b->peak.instances);
    while (lacks(f)) {
        if (scale_prewarm(c, now, f, why) == NULL) {
            b->again_us = now.mono_us + AGAIN_US;
            return;
        }
    }
}
