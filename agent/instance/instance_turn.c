/* The turns of instances in the line of starts (start_line.h). What the agent starts for itself is
 * in no line: it is little, and nobody's call waits for it.
 *
 * A start that sleeps most of the time, since it waits for a disk or for somebody else, keeps
 * nobody from starting: it gives its turn back, and so does one that takes very long. */
#include "agent/instance/instance.h"

#include "agent/instance/cpu_demand.h"

enum {
    TURN_LOOK_MS = 100, /* from one look at those that start to the next, while others wait */
    TURN_TIME_PART = 4, /* of startup_timeout, after which the next may start beside it */
};

static void on_turns(uv_timer_t *timer);

static void turns_soon(struct instance_table *t, uint64_t ms)
{
    if (!t->closing) {
        (void)uv_timer_start(&t->turns, on_turns, ms, 0);
    }
}

static bool is_asleep(struct agent_instance *i, uint64_t now_us)
{
    struct cpu_demand demand;
    if (i->gvisor || i->runner_pid == 0 ||
        !cpu_demand_read("/proc", i->process.pid, i->runner_pid, &demand)) {
        return false; /* Of a sandbox's many threads one says nothing. */
    }
    const struct cpu_demand before = {.wanted_us = i->wanted_us};
    const bool asleep =
        i->looked_us != 0 && cpu_demand_is_asleep(before, demand, now_us - i->looked_us);
    i->looked_us = now_us;
    i->wanted_us = demand.wanted_us;
    return asleep;
}

static void tell(const struct agent_instance *i, enum instance_turn turn)
{
    const struct instance_table_config *config = &i->table->config;
    if (config->turn != nullptr) {
        config->turn(config->turn_data, i->id, turn);
    }
}

static void going_look(struct instance_table *t, uint64_t now_us)
{
    struct start_turn *turn, *next;
    DL_FOREACH_SAFE(t->line.going, turn, next) {
        struct agent_instance *i = turn->data;
        uint64_t most_us = instance_startup_ms(i) * 1000 / TURN_TIME_PART;
        if (now_us - i->turn_us >= most_us || is_asleep(i, now_us)) {
            start_line_leave(&t->line, turn);
            tell(i, TURN_RETURNED);
        }
    }
}

static void go(struct agent_instance *i, uint64_t now_us)
{
    struct errmsg msg = {};
    i->line_us += now_us - i->turn_us;
    i->turn_us = now_us;
    tell(i, TURN_RUNS);
    struct status s = instance_launch(i, &msg);
    if (!status_is_ok(s)) {
        instance_end_soon(i, s.code, msg.text);
    }
}

static void on_turns(uv_timer_t *timer)
{
    struct instance_table *t = timer->data;
    uint64_t now_us = instance_now_us();
    if (now_us - t->turns_looked_us >= TURN_LOOK_MS * UINT64_C(1000)) {
        t->turns_looked_us = now_us;
        going_look(t, now_us);
    }
    for (struct start_turn *turn; (turn = start_line_next(&t->line)) != nullptr;) {
        go(turn->data, now_us);
    }
    for (struct start_turn *turn = t->line.wait; turn != nullptr; turn = turn->next) {
        struct agent_instance *i = turn->data;
        if (!i->turn_told) {
            i->turn_told = true;
            tell(i, TURN_WAITS);
        }
    }
    if (t->line.wait != nullptr) {
        turns_soon(t, TURN_LOOK_MS);
    }
}

struct status instance_launch_in_turn(struct agent_instance *i, struct errmsg *msg)
{
    struct instance_table *t = i->table;
    if (i->own) {
        return instance_launch(i, msg);
    }
    i->turn = (struct start_turn){.data = i, .revision = i->meta.revision};
    i->turn_us = instance_now_us();
    i->looked_us = 0;
    i->turn_told = false;
    if (start_line_enter(&t->line, &i->turn, i->restoring ? START_COST_RESTORE : START_COST_COLD)) {
        return instance_launch(i, msg);
    }
    i->phase = PHASE_FETCHING;
    turns_soon(t, 0);
    return status_ok();
}

void instance_turn_end(struct agent_instance *i)
{
    struct instance_table *t = i->table;
    start_line_leave(&t->line, &i->turn);
    if (t->line.wait != nullptr) {
        turns_soon(t, 0);
    }
}

void instance_turn_return(struct agent_instance *i)
{
    if (i->turn.cost != 0 && i->turn.goes) {
        instance_turn_end(i);
        tell(i, TURN_RETURNED);
    }
}
