/* Background work: what an instance still does for requests that it has answered. The runner
 * announces it before the result. It takes no slot, but the instance's stop waits for it, and the
 * leader does not count the instance as idle.
 *
 *     none -> announced -> reported to the leader, after REPORT_AFTER_MS or with a stop
 *       ^---------+-----------+ the runner withdraws it, or its time has passed
 *
 * A runner also announces work that ends at once, so the leader learns only of work that lasts. */
#include "agent/core/core_internal.h"

enum {
    REPORT_AFTER_MS = 250,
    RETRY_MS = 100, /* of a report that the leader's connection has not taken */
};

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Without a leader, the next registration has the report. */
static void report_send(struct agent_core *c, struct core_instance *i)
{
    struct instance_report report;
    core_instance_report(i, &report);
    const struct message m = {.type = MESSAGE_INSTANCE_EVENT,
                              .instance_event = {.report = &report}};
    i->background.is_unsent = c->leader != 0 && !c->env.send(c->env.data, c->leader, &m);
}

void core_background_advance(struct agent_core *c, uint64_t now_us, struct core_instance *i)
{
    struct core_background *b = &i->background;
    const bool has_ended = b->until_us != 0 && now_us >= b->until_us;
    if (has_ended) {
        b->until_us = 0;
    }
    const bool lasts = b->until_us != 0 && (now_us >= b->report_us || i->stop_asked);
    if (lasts != b->is_reported || b->is_unsent) {
        b->is_reported = lasts;
        report_send(c, i);
    }
    if (has_ended) {
        core_instance_idle(c, now_us, i);
    }
    if (b->is_unsent) {
        core_due(c, after_ms(now_us, RETRY_MS));
    }
    if (b->until_us != 0) {
        core_due(c, lasts ? b->until_us : earlier(b->until_us, b->report_us));
    }
}

void agent_core_instance_background(struct agent_core *c, uint64_t now_us, struct id128 instance,
                                    uint64_t left_ms)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i == nullptr || i->state == INSTANCE_STARTING || i->stop_passed || i->killed) {
        return;
    }
    /* A runner cannot keep its instance for longer than a request could. */
    struct core_background *b = &i->background;
    const uint64_t timeout_ms = core_instance_timeout_ms(i, 0);
    const uint64_t latest_us = after_ms(i->inflight > 0 ? now_us : b->answered_us, timeout_ms);
    const uint64_t until_us = earlier(after_ms(now_us, earlier(left_ms, timeout_ms)), latest_us);
    if (b->until_us == 0 && until_us <= now_us) {
        return;
    }
    if (b->until_us == 0) {
        b->report_us = after_ms(now_us, REPORT_AFTER_MS);
    }
    b->until_us = until_us;
    core_background_advance(c, now_us, i);
}

void core_background_tick(struct agent_core *c, uint64_t now_us)
{
    for (struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        core_background_advance(c, now_us, i);
    }
}
