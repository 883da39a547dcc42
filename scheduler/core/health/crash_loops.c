#include "scheduler/core/health/crash_loops.h"

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/demand.h"

#include <stdio.h>

enum {
    STABLE_S = 30,    /* an instance that was ready for so long ends the loop */
    CRASHES_MIN = 3,  /* fewer are replaced at once, and raise no alert */
    DELAY_S_MAX = 30, /* of a start */
    QUIET_S = 60,     /* after the delay: the loop is over if no instance has started */
};

static uint64_t seconds_us(uint32_t s)
{
    return s * UINT64_C(1000000);
}

static bool is_stable(struct core_time now, const struct instance *i)
{
    return i->state == INSTANCE_READY && now.mono_us - i->ready_us >= seconds_us(STABLE_S);
}

static uint32_t delay_s(const struct crash_loop *loop)
{
    uint32_t s = loop->crashes < CRASHES_MIN ? 0 : 1;
    for (uint32_t n = CRASHES_MIN; n < loop->crashes && s < DELAY_S_MAX; n++) {
        s *= 2;
    }
    return s < DELAY_S_MAX ? s : DELAY_S_MAX;
}

/* Whether the last crash was recent, and no later instance has become stable. */
static bool goes_on(struct core_time now, const struct function_state *f)
{
    const struct crash_loop *loop = &f->side->crash_loop;
    bool replaced = false;
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (instance_is_current(i) && i->created_us >= loop->last_us) {
            if (is_stable(now, i)) {
                return false;
            }
            replaced = true;
        }
    }
    return replaced || now.mono_us < loop->last_us + seconds_us(delay_s(loop) + QUIET_S);
}

void crash_loop_ended(struct core_time now, const struct instance *i, enum status_code code)
{
    struct crash_loop *loop = &i->side->crash_loop;
    /* TIMEOUT: the agent killed a handler that overran. ready_us 0: another leader started it. */
    if (!instance_is_current(i) || i->ready_us == 0 || i->created_us < loop->last_us ||
        code == STATUS_TIMEOUT) {
        return;
    }
    bool stopped = i->state != INSTANCE_READY || (i->ending && code == STATUS_OK);
    bool crashed = !stopped && !is_stable(now, i);
    bool late = i->created_us > loop->last_us + seconds_us(delay_s(loop) + QUIET_S);
    uint32_t before = crashed && !late && goes_on(now, i->function) ? loop->crashes : 0;
    *loop = crashed ? (struct crash_loop){before + 1, now.mono_us} : (struct crash_loop){};
}

bool crash_loop_backs_off(const struct core *c, struct core_time now,
                          const struct function_state *f)
{
    const struct crash_loop *loop = &f->side->crash_loop;
    return now.mono_us < loop->last_us + seconds_us(delay_s(loop)) && function_demand(c, f) == 0;
}

bool crash_loop_explain(struct core_time now, const struct function_state *f,
                        char out[REASON_BYTES_MAX])
{
    const struct crash_loop *loop = &f->side->crash_loop;
    if (loop->crashes < CRASHES_MIN || !goes_on(now, f)) {
        return false;
    }
    (void)snprintf(out, REASON_BYTES_MAX,
                   "%u instances in a row exited within %d s of becoming ready; a replacement "
                   "starts after %u s, or at once for a waiting invocation",
                   loop->crashes, STABLE_S, delay_s(loop));
    return true;
}
