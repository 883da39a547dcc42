/* The turns of instances in the line of starts (start_line.h). What the agent starts for itself is
 * in no line: it is little, and nobody's call waits for it.
 *
 * A start that sleeps most of the time, since it waits for a disk or for somebody else, keeps
 * nobody from starting: it gives its turn back, and so does one that takes very long. */
#include "agent/instance/instance.h"

#include "common/cleanup.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    TURN_LOOK_MS = 100, /* from one look at those that start to the next, while others wait */
    TURN_BUSY_PART = 4, /* one that wants a processor for less than this part of the time sleeps */
    TURN_TIME_PART = 4, /* of startup_timeout, after which the next may start beside it */
};

static void on_turns(uv_timer_t *timer);

static void turns_soon(struct instance_table *t, uint64_t ms)
{
    if (!t->closing) {
        (void)uv_timer_start(&t->turns, on_turns, ms, 0);
    }
}

/* How long a process has run, or waited for a processor: /proc/PID/schedstat. False: the kernel
 * does not say. */
static bool wanted_us(int pid, uint64_t *us)
{
    char path[64], text[64];
    (void)snprintf(path, sizeof path, "/proc/%d/schedstat", pid);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd >= 0 ? read(fd, text, sizeof text - 1) : -1;
    uint64_t ran_ns, waited_ns;
    if (size <= 0) {
        return false;
    }
    text[size] = '\0';
    if (sscanf(text, "%" SCNu64 " %" SCNu64, &ran_ns, &waited_ns) != 2) {
        return false;
    }
    *us = (ran_ns + waited_ns) / 1000;
    return true;
}

/* schedstat counts a wait for a processor only when it ends. So on an overloaded machine, only the
 * state tells a process that is starved from one that sleeps. */
static bool is_runnable(int pid)
{
    char path[64], text[128];
    (void)snprintf(path, sizeof path, "/proc/%d/stat", pid);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd >= 0 ? read(fd, text, sizeof text - 1) : -1;
    text[size > 0 ? size : 0] = '\0';
    const char *name_end = strrchr(text, ')');
    return name_end != NULL && strncmp(name_end, ") R", 3) == 0;
}

static bool is_asleep(struct instance *i, uint64_t now_us)
{
    uint64_t us;
    if (i->gvisor || i->runner_pid == 0 || !wanted_us(i->runner_pid, &us)) {
        return false; /* Of a sandbox's many threads one says nothing. */
    }
    uint64_t past_us = now_us - i->looked_us;
    bool asleep = i->looked_us != 0 && us - i->wanted_us < past_us / TURN_BUSY_PART;
    i->looked_us = now_us;
    i->wanted_us = us;
    return asleep && !is_runnable(i->runner_pid);
}

static void tell(const struct instance *i, enum instance_turn turn)
{
    const struct instance_table_config *config = &i->table->config;
    if (config->turn != NULL) {
        config->turn(config->turn_data, i->id, turn);
    }
}

static void going_look(struct instance_table *t, uint64_t now_us)
{
    struct start_turn *turn, *next;
    DL_FOREACH_SAFE(t->line.going, turn, next) {
        struct instance *i = turn->data;
        uint64_t most_us = instance_startup_ms(i) * 1000 / TURN_TIME_PART;
        if (now_us - i->turn_us >= most_us || is_asleep(i, now_us)) {
            start_line_leave(&t->line, turn);
            tell(i, TURN_RETURNED);
        }
    }
}

static void go(struct instance *i, uint64_t now_us)
{
    struct errmsg msg = {{0}};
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
    for (struct start_turn *turn; (turn = start_line_next(&t->line)) != NULL;) {
        go(turn->data, now_us);
    }
    for (struct start_turn *turn = t->line.wait; turn != NULL; turn = turn->next) {
        struct instance *i = turn->data;
        if (!i->turn_told) {
            i->turn_told = true;
            tell(i, TURN_WAITS);
        }
    }
    if (t->line.wait != NULL) {
        turns_soon(t, TURN_LOOK_MS);
    }
}

struct status instance_launch_in_turn(struct instance *i, struct errmsg *msg)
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

void instance_turn_end(struct instance *i)
{
    struct instance_table *t = i->table;
    start_line_leave(&t->line, &i->turn);
    if (t->line.wait != NULL) {
        turns_soon(t, 0);
    }
}
