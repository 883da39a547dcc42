/* Tells the core about the instances and attempts that an earlier agent process has left. */
#include "agent/agent_internal.h"

#include "common/log.h"

#include <string.h>

static bool adopt_found(void *data, const struct instance_found *f)
{
    struct agent *a = data;
    struct text gpus[GPUS_MAX];
    memcpy(gpus, f->gpus, sizeof gpus);
    const struct instance_report report = {
        .instance = f->instance,
        .revision = f->revision,
        .function = f->function,
        .state = f->ready ? INSTANCE_READY : INSTANCE_STARTING,
        .concurrency = f->concurrency,
        .cpu_millis = f->cpu_millis,
        .memory_bytes = f->memory_bytes,
        .ready_memory_bytes = f->ready_memory_bytes,
        .startup_us = f->startup_us,
        .gpus = gpus,
        .gpus_count = f->gpus_count,
        .gpu_share_millis = f->gpu_share_millis,
        .origin = f->origin,
        .origin_why = "",
        .hold = f->hold,
    };
    char text[ID_STRING_BYTES];
    id_format(f->instance, INSTANCE_PREFIX, text);
    struct status s = agent_core_adopt(a->core, agent_now_us(), &report, f->timeout_ms);
    agent_core_instance_startup(a->core, agent_now_us(), f->instance, f->startup_ms);
    agent_core_instance_grace(a->core, f->instance, f->stop_grace_ms);
    agent_core_instance_idle_limit(a->core, f->instance, f->idle_ms);
    LOG_INFO("instance found", LOG_STR("instance", text), LOG_STR("function", f->function),
             LOG_STR("adoption", status_name(s.code)));
    return status_is_ok(s);
}

static void adopt_attempt(void *data, const struct attempt_report *r, uint32_t left_ms,
                          bool is_http)
{
    struct agent *a = data;
    /* An attempt that the core cannot take ends by its timeout. */
    (void)!status_is_ok(agent_core_adopt_attempt(a->core, agent_now_us(), r, left_ms, is_http));
}

struct instance_table_adoption dispatch_adoption(struct agent *a)
{
    return (struct instance_table_adoption){a, adopt_found, adopt_attempt};
}
