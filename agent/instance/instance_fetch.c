/* Reports how far the code and image of waiting starts have arrived. The agent's core counts
 * startup_timeout from the end of the fetch, and ends a start whose fetch has stalled. */
#include "agent/instance/instance.h"

enum { FETCH_REPORT_MS = 1000 };

static void tell(const struct agent_instance *i, struct fetch_progress progress)
{
    const struct instance_table_config *config = &i->table->config;
    if (config->fetch != nullptr) {
        config->fetch(config->turn_data, i->id, &progress);
    }
}

static struct fetch_progress progress_of(struct agent_instance *i)
{
    const struct instance_table_config *config = &i->table->config;
    if (i->code_waiting) {
        i->code_fetch = code_store_progress(config->code, &i->meta.revision);
    }
    struct fetch_progress all = instance_images_progress(i);
    fetch_progress_add(&all, &i->code_fetch, !i->code_waiting);
    return all;
}

static void on_fetches(uv_timer_t *timer)
{
    struct instance_table *t = timer->data;
    bool some = instance_switches_look(t);
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (!i->own && (i->code_waiting || i->image_waiting)) {
            tell(i, progress_of(i));
            some = true;
        }
    }
    if (some) {
        (void)uv_timer_start(timer, on_fetches, FETCH_REPORT_MS, 0);
    }
}

void instance_table_snapshot_came(struct instance_table *t, const struct digest *revision)
{
    for (struct agent_instance *i = t->all; i != nullptr && !t->closing; i = i->hh.next) {
        if (!i->own && !i->restoring && !i->again && i->start.spec != nullptr &&
            i->start.gpus_count == 0 && digest_compare(&i->start.revision, revision) == 0) {
            i->snapshot_came = true;
            (void)uv_timer_start(&t->fetches, on_fetches, 0, 0);
        }
    }
}

void instance_fetch_begin(struct agent_instance *i)
{
    if (!i->table->closing && (i->code_waiting || i->image_waiting)) {
        (void)uv_timer_start(&i->table->fetches, on_fetches, 0, 0);
    }
}

void instance_fetch_came(struct agent_instance *i)
{
    if (!i->own && !i->code_waiting && !i->image_waiting) {
        i->fetch_us = instance_now_us() - i->begun_us;
        tell(i, (struct fetch_progress){});
    }
}
