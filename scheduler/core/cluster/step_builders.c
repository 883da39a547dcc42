#include "scheduler/core/cluster/step_builders.h"

#include "common/manifest/step_needs.h"
#include "proto/builders.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/holds.h"

enum { PROPOSALS_MAX = 32 }; /* in one period */
enum { ABANDONED_MS = STEP_WAIT_MS + 60 * 1000 };

/* The command is refused if a hold has come first. The next period tries again. */
static void on_deleted(void *, struct status, const char *, uint64_t)
{
}

static bool is_idle(struct core *c, struct core_time now, const struct catalog_function *f)
{
    const struct job_function *jobs = jobs_function_find(&c->catalog.jobs, f->name);
    return (jobs == nullptr || jobs->queued + jobs_holds_queued(jobs) == 0) &&
           core_wall_ms(c, now) >= f->created_ms + STEP_BUILDERS_PERIOD_MS;
}

void step_builders_tick(struct core *c, struct core_time now)
{
    if (now.mono_us < c->step_builders_us) {
        return;
    }
    c->step_builders_us = now.mono_us + STEP_BUILDERS_PERIOD_MS * UINT64_C(1000);
    struct name idle[PROPOSALS_MAX];
    size_t count = 0;
    for (const struct catalog_function *f = c->catalog.functions;
         f != nullptr && count < PROPOSALS_MAX; f = f->hh.next) {
        if (builder_named(f->name) != BUILDER_STEP || catalog_current(f)->spec.builder == 0) {
            continue;
        }
        holds_waiting_expire(c, now, f->name, ABANDONED_MS);
        if (is_idle(c, now, f)) {
            memcpy(idle[count++].text, f->name, sizeof f->name);
        }
    }
    for (size_t i = 0; i < count; i++) {
        const struct command cmd = {.type = COMMAND_FUNCTION_DELETE,
                                    .by = "scheduler",
                                    .command_function_delete.name = idle[i].text};
        core_submit(c, now, &cmd, on_deleted, nullptr);
    }
}
