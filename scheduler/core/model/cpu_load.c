#include "scheduler/core/model/cpu_load.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <string.h>

enum {
    ONE_CPU_MILLIS = 1000,
    STARVED_MILLIS = 900,
    PARALLEL_MILLIS = 1200, /* Python that uses more runs outside of the interpreter's lock. */
    PERCENT_MAX = 100000,
    SPIN_PERCENT = 50,
    SPIN_US = 2000000,
    CALM_US = 900000,     /* On a busy machine, a thread that spins may get no CPU for a moment. */
    MEASURED_US = 200000, /* The first report of saturation covers about this time, or more. */
    PATIENCE_US_MAX = 5000000,
};

static const struct function_spec *spec_of(const struct instance *i)
{
    return i->side->revision != nullptr ? &i->side->revision->spec : nullptr;
}

/* An instance that always runs or waits for a CPU would use a whole CPU on a less busy machine.
 * Shorter waits do not count, and longer waits are those of threads that take turns anyway. */
static uint64_t wanted_millis(uint64_t used_millis, uint64_t waited_millis)
{
    const bool is_starved =
        used_millis < ONE_CPU_MILLIS && used_millis + waited_millis >= STARVED_MILLIS;
    return is_starved ? ONE_CPU_MILLIS : used_millis;
}

static uint32_t percent_of(const struct instance *i, uint64_t used_millis)
{
    const struct function_spec *spec = spec_of(i);
    const bool has_one_cpu = i->cpu_millis > ONE_CPU_MILLIS && used_millis < PARALLEL_MILLIS &&
                             spec != nullptr && strcmp(spec->runtime, "python") == 0;
    const double percent =
        (double)used_millis * 100 / (has_one_cpu ? ONE_CPU_MILLIS : i->cpu_millis);
    return percent < PERCENT_MAX ? (uint32_t)percent : PERCENT_MAX;
}

/* Every further instance would spin too, and so would ask for the next. */
static void spin_note(struct core *c, struct core_time now, struct instance *i, uint32_t percent,
                      bool was_idle)
{
    struct cpu_load *l = &i->cpu_load;
    const bool is_busy = percent >= SPIN_PERCENT;
    const uint64_t span_us = now.mono_us - l->measured_us;
    l->spun_us = is_busy && was_idle ? l->spun_us + span_us : 0;
    l->calm_us = is_busy ? 0 : l->calm_us + span_us;
    if (l->spun_us >= SPIN_US && !i->side->spins) {
        decisions_of(c, now, ABOUT(.function = i->function->name),
                     "CPU use adds no instances: an instance on %s uses %u %% of its CPU without "
                     "any invocation",
                     i->node->name, percent);
    }
    i->side->spins = l->calm_us < CALM_US && (i->side->spins || l->spun_us >= SPIN_US);
}

void cpu_load_note(struct core *c, struct core_time now, struct instance *i, uint64_t used_millis,
                   uint64_t waited_millis)
{
    struct cpu_load *l = &i->cpu_load;
    if (i->state != INSTANCE_READY || !instance_is_balanced(i) || i->gpus > 0 ||
        i->cpu_millis == 0) {
        *l = (struct cpu_load){};
        return;
    }
    if (l->measured_us != 0) {
        const uint32_t percent = percent_of(i, wanted_millis(used_millis, waited_millis));
        const bool was_idle = i->inflight + i->foreign == 0 && i->used_us <= l->measured_us;
        spin_note(c, now, i, percent, was_idle);
        l->percent = was_idle || i->side->spins ? 0 : percent;
    }
    l->measured_us = now.mono_us;
    if (i->needed && l->percent >= LOAD_SATURATED_PERCENT) {
        i->function->load.is_due = true;
        function_wake(c, i->function);
    }
}

/* A burst that is much shorter than a start is over before the new instance is ready. Until an
 * instance has answered, its first invocation may be loading a model. */
uint64_t cpu_load_patience_us(const struct instance *i)
{
    const struct function_spec *spec = spec_of(i);
    if (spec != nullptr && strcmp(spec->snapshot, "memory") == 0) {
        return 0;
    }
    const uint64_t half_us = i->startup_us / 2;
    const uint64_t us = half_us > MEASURED_US ? half_us - MEASURED_US : 0;
    return i->health.has_succeeded && us < PATIENCE_US_MAX ? us : PATIENCE_US_MAX;
}
