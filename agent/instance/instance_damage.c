/* What becomes of instances when their code, images or volumes are damaged or replaced. */
#include "agent/instance/instance.h"

#include "common/clock.h"

enum { VERIFY_PAUSE_MS = 60 * 1000 }; /* Most starts fail for the function's own reasons. */

static const char *why_obsolete(const struct agent_instance *i)
{
    if (i->unreadable) {
        return "the filesystem with its code is damaged";
    }
    for (const struct instance_mount *m = i->mounts; m < i->mounts + VOLUMES_MAX; m++) {
        const uint64_t id =
            m->id == 0 ? 0
                       : volume_store_directory_mount(i->table->config.volumes, m->directory.text);
        if (id != 0 && id != m->id) {
            return "the filesystem of a directory that it mounts was unmounted or replaced";
        }
    }
    return i->volumes_held ? volume_store_why_obsolete(i->table->config.volumes, &i->meta.volumes)
                           : nullptr;
}

void instance_table_obsolete(struct instance_table *t,
                             void (*fn)(void *arg, struct id128 instance, const char *why),
                             void *arg)
{
    struct agent_instance *i, *next;
    HASH_ITER(hh, t->all, i, next) {
        const char *why = why_obsolete(i);
        if (why != nullptr && i->own) {
            instance_table_stop(t, i->id, true);
        } else if (why != nullptr) {
            fn(arg, i->id, why);
        }
    }
}

void instance_abandon(struct agent_instance *i, const char *why)
{
    i->again = i->restoring = false;
    instance_waits_forget(i);
    instance_end_soon(i, STATUS_UNAVAILABLE, why);
    instance_signal(i, true);
}

void instance_table_vault_replaced(struct instance_table *t, bool readable)
{
    prewarm_drop(t->prewarm, nullptr);
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (i->code_held && instance_is_starting(i)) {
            instance_abandon(i, "the node's filesystem for code and images was replaced");
        } else if (!readable && (i->code_held || i->left_behind)) {
            i->unreadable = true;
        }
    }
}

bool instance_table_start_failed(struct instance_table *t, struct id128 instance)
{
    uint32_t concurrency;
    uint64_t startup_us;
    const struct agent_instance *i = instance_find(t, instance);
    if (i == nullptr || i->end_code == STATUS_OK ||
        attempt_file_ready(&i->attempts, &concurrency, &startup_us)) {
        return false;
    }
    code_store_doubt(t->config.code, &i->meta.revision,
                     clock_unix_ms(clock_real()) - VERIFY_PAUSE_MS);
    return true;
}
