/* A cold start that is still loading when its snapshot arrives from another node begins again from
 * the snapshot. The cold cell runs on until the snapshot is open, so it may still win. If the
 * restore fails, a cold start follows as after any other.
 *
 * A start that has no cell yet takes the snapshot in instance_start.c. */
#include "agent/instance/instance.h"

/* A younger start is likely to be ready as soon as a restored cell would be. */
enum { SWITCH_AFTER_MS = 1000, SWITCH_GVISOR_AFTER_MS = 5000 };

bool instance_is_starting(const struct agent_instance *i)
{
    uint32_t concurrency;
    uint64_t startup_us;
    return i->phase == PHASE_FETCHING ||
           (i->phase == PHASE_RUNNING &&
            !attempt_file_ready(&i->attempts, &concurrency, &startup_us));
}

static bool may_switch(const struct agent_instance *i)
{
    return instance_is_starting(i) && !i->restoring && !i->again && !i->stop_asked &&
           !i->end_asked && !i->left_behind && !i->table->closing;
}

static void on_opened(void *data);

static void switch_try(struct agent_instance *i)
{
    char why[SNAPSHOT_TEXT_BYTES];
    if (!may_switch(i)) {
        return;
    }
    i->snapshot_wait = (struct snapshot_wait){.done = on_opened, .data = i};
    const enum snapshot_answer answer = snapshots_get(
        i->table->config.snapshots, &i->start.revision, &i->snapshot_wait, &i->files, why);
    i->snapshot_waiting = answer == SNAPSHOT_ANSWER_WAIT;
    if (answer == SNAPSHOT_ANSWER_USE) {
        i->again = true;
        instance_turn_end(i);
        instance_signal(i, true);
    }
}

static void on_opened(void *data)
{
    struct agent_instance *i = data;
    i->snapshot_waiting = false;
    switch_try(i);
}

bool instance_switches_look(struct instance_table *t)
{
    bool later = false;
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        i->snapshot_came = i->snapshot_came && may_switch(i);
        const uint64_t after_ms = i->gvisor ? SWITCH_GVISOR_AFTER_MS : SWITCH_AFTER_MS;
        if (i->snapshot_came && i->phase == PHASE_RUNNING && !i->snapshot_waiting &&
            instance_now_us() - i->begun_us >= after_ms * 1000) {
            i->snapshot_came = false;
            switch_try(i);
        }
        later = later || i->snapshot_came;
    }
    return later;
}
