#include "scheduler/core/cluster/clock_record.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/submit.h"

static void recorded(void *data, struct status s, const char *, uint64_t)
{
    struct core *c = data;
    c->clock.proposing = false;
    c->clock.recorded = c->clock.recorded || status_is_ok(s);
}

static void withdrawn(void *data, struct status s, const char *message, uint64_t index)
{
    struct core *c = data;
    recorded(c, s, message, index);
    if (status_is_ok(s)) {
        decisions_add(c, c->applying, "cluster",
                      "a leader's clock was never confirmed: tokens and roles from that period "
                      "now count from cluster time, and its logins have ended");
    }
}

void clock_record_update(struct core *c, struct core_time now)
{
    struct command_clock next;
    if (clock_record_is_due(c, now, &next)) {
        const struct command cmd = {.type = COMMAND_CLOCK, .by = "", .command_clock = next};
        const bool withdraws = c->catalog.clock_ahead_ms != 0 && !next.confirmed;
        c->clock.proposing = true;
        core_submit_end(c, now, &cmd, withdraws ? withdrawn : recorded, c);
    }
}
