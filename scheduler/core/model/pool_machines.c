#include "scheduler/core/model/pool_machines.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    FAULTY_GPU_S = 10 * 60,   /* An operator or the driver may reset the GPU sooner. */
    FAULTY_DOUBLINGS_MAX = 3, /* of that time, while each new machine is faulty too */
    BRAKE_PARTS = 5,
    JOIN_BACKOFF_MS = 60 * 1000,
    JOIN_BACKOFF_SICK_MS = 30 * 60 * 1000,
};

static struct core_time time_now(const struct core *c)
{
    return c->pools == nullptr ? c->applying : c->pools->now;
}

uint64_t machine_lost_us(const struct core *c, const struct catalog_machine *m)
{
    const struct node *n = node_find(c, m->name);
    const struct pool_watch *w = pool_watch_find(c, m->pool->name);
    const uint64_t now_us = time_now(c).mono_us;
    if (m->state != MACHINE_JOINED && m->state != MACHINE_LEAVING) {
        return 0;
    }
    if (n != nullptr) {
        return !n->lost ? 0 : now_us > n->seen_us ? now_us - n->seen_us : 1;
    }
    if (w == nullptr || now_us < w->began_us + w->paused_us) {
        return 0;
    }
    const uint64_t silent_us = now_us - w->began_us - w->paused_us;
    return silent_us > c->config.lease_ms * UINT64_C(1000) ? silent_us : 0;
}

bool machine_serves(const struct core *c, const struct catalog_machine *m)
{
    const struct catalog_node *n = catalog_node_find(&c->catalog, m->name);
    return m->state == MACHINE_JOINED && n != nullptr && n->mode == NODE_MODE_NORMAL &&
           machine_lost_us(c, m) == 0;
}

static bool has_gpu_that_is(const struct node *n, enum gpu_health health)
{
    for (size_t i = 0; i < n->gpu.gpus_count; i++) {
        if (n->gpu.gpus[i].health == health) {
            return true;
        }
    }
    return false;
}

const char *machine_fault(const struct core *c, const struct catalog_machine *m)
{
    const struct node *n = node_find(c, m->name);
    if (n == nullptr || !n->gpu_said) {
        return nullptr;
    }
    if (n->no_cells[0] != '\0') {
        return "no cell starts";
    }
    if (n->gpu.state == GPU_STATE_FAILING || n->gpu.state == GPU_STATE_SILENT) {
        return "its GPU driver does not work";
    }
    if (has_gpu_that_is(n, GPU_HEALTH_FAILED)) {
        return "a GPU has failed";
    }
    if (n->gpu.state != GPU_STATE_STARTING && node_gpus_are_missing(n)) {
        return "a GPU has disappeared";
    }
    return has_gpu_that_is(n, GPU_HEALTH_DEGRADED) ? "a GPU is degraded" : nullptr;
}

bool machine_is_faulty(const struct core *c, const struct catalog_machine *m)
{
    const struct node *n = node_find(c, m->name);
    if (n == nullptr || !n->gpu_said) {
        return false;
    }
    return machine_fault(c, m) != nullptr || n->gpu.state == GPU_STATE_STARTING ||
           node_gpus_await_check(n);
}

bool machine_is_sound(const struct core *c, const struct catalog_machine *m)
{
    const struct machine_watch *w = machine_watch_find(pool_watch_find(c, m->pool->name), m->name);
    return w != nullptr && w->sound;
}

uint64_t machine_fault_due_us(const struct core *c, const struct catalog_machine *m)
{
    const struct machine_watch *w = machine_watch_find(pool_watch_find(c, m->pool->name), m->name);
    if (w == nullptr || w->faulty_us == 0) {
        return UINT64_MAX;
    }
    const uint32_t doublings =
        w->bad_before < FAULTY_DOUBLINGS_MAX ? w->bad_before : FAULTY_DOUBLINGS_MAX;
    return w->faulty_us + (SECONDS_US(FAULTY_GPU_S) << doublings);
}

bool machine_is_proven(const struct core *c, const struct catalog_machine *m)
{
    const struct node *n = node_find(c, m->name);
    return !machine_is_faulty(c, m) && (n == nullptr || !node_probes_gvisor(n));
}

bool machine_is_doubled(const struct core *c, const struct catalog_machine *m)
{
    const struct machine_watch *w = machine_watch_find(pool_watch_find(c, m->pool->name), m->name);
    return w != nullptr && w->alive > 1;
}

static uint64_t replace_before_ms(const struct core *c)
{
    return c->pools == nullptr ? 0 : c->pools->replace_before_ms;
}

uint64_t pool_epoch(const struct core *c, const struct catalog_pool *p)
{
    return p->index + replace_before_ms(c) + core_cluster_version(c);
}

bool machine_is_current(const struct core *c, const struct catalog_machine *m)
{
    return m->generation == m->pool->generation &&
           (m->external || m->created_ms >= replace_before_ms(c));
}

const char *machine_outdated(const struct core *c, const struct catalog_machine *m)
{
    const struct catalog_pool *p = m->pool;
    const struct core_time now = time_now(c);
    if (m->external) {
        return nullptr;
    }
    if (m->joined_ms != 0 && machine_is_doubled(c, m)) {
        return "the provider has several machines of this name";
    }
    if (!machine_is_current(c, m)) {
        return m->generation != p->generation ? "the pool's options have changed"
                                              : "it is older than " REPLACE_SETTING;
    }
    if (p->spec.max_age_ms != 0 && m->joined_ms != 0 &&
        core_wall_ms(c, now) - m->joined_ms >= p->spec.max_age_ms) {
        return "it has reached max_age";
    }
    if (now.mono_us < machine_fault_due_us(c, m)) {
        return nullptr;
    }
    const char *fault = machine_fault(c, m);
    return fault != nullptr ? fault : "its GPUs have not passed their check";
}

const char *machine_condition(const struct core *c, const struct catalog_machine *m)
{
    return m->state != MACHINE_JOINED   ? machine_state_name(m->state)
           : machine_lost_us(c, m) != 0 ? "lost"
           : machine_serves(c, m)       ? "ready"
                                        : "cordoned";
}

struct pool_counts pool_count(const struct core *c, const struct catalog_pool *p)
{
    struct pool_counts n = {.all = p->machines_count};
    for (const struct catalog_machine *m = p->machines; m != nullptr; m = m->next) {
        if (m->state == MACHINE_WANTED || m->state == MACHINE_BOOTING) {
            n.booting++;
        } else if (m->state == MACHINE_LEAVING) {
            n.leaving++;
            n.leaving_outdated += machine_outdated(c, m) != nullptr;
            n.leaving_lost += machine_lost_us(c, m) != 0;
        } else if (m->state != MACHINE_JOINED) {
            n.removing++;
        } else if (machine_serves(c, m)) {
            const bool outdated = machine_outdated(c, m) != nullptr;
            n.serving++;
            n.outdated += outdated;
            n.unproven += !outdated && !machine_is_proven(c, m);
        } else if (machine_lost_us(c, m) != 0) {
            n.lost++;
        } else {
            n.held++;
        }
    }
    return n;
}

/* One lost node of a small pool is no pattern. */
enum { MARK_BYTES = 4 };

void machine_name_make(const struct core *c, const struct catalog_pool *p, uint64_t bits,
                       char out[NAME_BYTES_MAX + 1])
{
    static const char digits[] = "0123456789abcdefghjkmnpqrstvwxyz";
    constexpr uint64_t base = sizeof digits - 1;
    char suffix[MACHINE_SUFFIX_BYTES + 1] = "";
    for (size_t d = 0; d < MACHINE_SUFFIX_BYTES - MARK_BYTES; d++, bits /= base) {
        suffix[d] = digits[bits % base];
    }
    uint64_t mark = c->cluster_id.id.low;
    for (size_t d = 1; d <= MARK_BYTES; d++, mark /= base) {
        suffix[MACHINE_SUFFIX_BYTES - d] = digits[mark % base];
    }
    (void)snprintf(out, NAME_BYTES_MAX + 1, "%.*s-%s", POOL_NAME_BYTES_MAX, p->name, suffix);
}

bool machine_name_is_own(const struct core *c, const struct catalog_pool *p, const char *name)
{
    char own[NAME_BYTES_MAX + 1];
    machine_name_make(c, p, 0, own);
    const size_t mark_at = strlen(own) - MARK_BYTES;
    return machine_name_is_of(name, p) && strcmp(name + mark_at, own + mark_at) == 0;
}

bool pool_is_braked(const struct pool_counts *n)
{
    const uint32_t lost = n->lost + n->leaving_lost;
    return lost > 1 && lost * BRAKE_PARTS > n->serving + n->lost + n->held + n->leaving;
}

static const char *fault_obstacle(const struct provider_fault *f, const char *verb,
                                  struct core_time now, char out[REASON_BYTES_MAX])
{
    if (f->until_us == UINT64_MAX) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "%s failed (%s); it is retried after skep pool set or skep pool resume",
                       verb, f->text);
    } else if (f->until_us > now.mono_us) {
        (void)snprintf(out, REASON_BYTES_MAX, "%s failed (%s); next attempt in %" PRIu64 " s", verb,
                       f->text, (f->until_us - now.mono_us) / SECONDS_US(1) + 1);
    } else {
        (void)snprintf(out, REASON_BYTES_MAX, "%s failed (%s)", verb, f->text);
    }
    return out;
}

static const char *join_obstacle(const struct core *c, const struct catalog_pool *p,
                                 char out[REASON_BYTES_MAX])
{
    const uint64_t now_ms = core_wall_ms(c, time_now(c));
    const uint64_t until_ms = p->failed_ms + (p->failures >= POOL_FAILURES_SICK
                                                  ? JOIN_BACKOFF_SICK_MS
                                                  : p->failures * (uint64_t)JOIN_BACKOFF_MS);
    if (p->failures == 0 || now_ms >= until_ms) {
        return nullptr;
    }
    (void)snprintf(out, REASON_BYTES_MAX,
                   "new machines did not join (%u in a row); next attempt in %" PRIu64 " s",
                   p->failures, (until_ms - now_ms) / 1000 + 1);
    return out;
}

const char *pool_obstacle(const struct core *c, const struct catalog_pool *p,
                          char out[REASON_BYTES_MAX])
{
    const struct pool_watch *w = pool_watch_find(c, p->name);
    const struct core_time now = time_now(c);
    if (!p->spec.managed) {
        (void)snprintf(out, REASON_BYTES_MAX, "it is external, so Skep does not size it");
    } else if (p->paused) {
        (void)snprintf(out, REASON_BYTES_MAX, "it is paused: skep pool resume %s", p->name);
    } else if (!pool_has_runner(w, now)) {
        (void)snprintf(out, REASON_BYTES_MAX, "it has no runner: skep pool run %s -- PROVIDER",
                       p->name);
    } else if (p->deleting) {
        (void)snprintf(out, REASON_BYTES_MAX, "it is being deleted");
    } else if (w->listed_us == 0 && w->list_fault.count > 0) {
        return fault_obstacle(&w->list_fault, "list", now, out);
    } else if (w->add_fault.until_us > now.mono_us) {
        return fault_obstacle(&w->add_fault, "add", now, out);
    } else {
        return join_obstacle(c, p, out);
    }
    return out;
}

void pool_subject(const char *pool, char out[NAME_BYTES_MAX + 1])
{
    (void)snprintf(out, NAME_BYTES_MAX + 1, "pool/%.*s", POOL_NAME_BYTES_MAX, pool);
}
