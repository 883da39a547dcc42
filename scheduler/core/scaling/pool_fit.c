#include "scheduler/core/scaling/pool_fit.h"

#include "common/units.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/state/node_labels.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { BOOT_MS_ASSUMED = 60000, BOOTS_AWAITED = 3, WAIT_MS_MIN = 60000 };

/* A function goes to the pools of the best tier. */
enum tier { TIER_FITS, TIER_GUESSED, TIER_WASTES_GPUS, TIER_NONE };

bool pool_size_is_known(const struct catalog_pool *p)
{
    return pool_size(p)->cpu_millis != 0 && pool_size(p)->memory_bytes != 0;
}

uint64_t pool_boot_ms(const struct catalog_pool *p)
{
    return p->boot_ms != 0 ? p->boot_ms : BOOT_MS_ASSUMED;
}

uint32_t pool_machines_max(const struct catalog_pool *p)
{
    return p->deleting ? 0 : p->spec.max;
}

/* ---- Checks ---- */

/* The labels of operators are the same on each machine. */
static bool lacks_recorded_label(const struct core *c, const struct catalog_pool *p,
                                 const struct function_spec *spec)
{
    bool lacks = false;
    for (const struct pair *r = spec->require; r < spec->require + spec->require_count; r++) {
        bool has = !label_key_recorded(&c->catalog, r->key);
        for (size_t k = 0; k < p->spec.labels_count; k++) {
            const struct pair *l = &p->spec.labels[k];
            has = has || (strcmp(l->key, r->key) == 0 && strcmp(l->value, r->value) == 0);
        }
        lacks = lacks || !has;
    }
    return lacks;
}

/* The checks for which the next machine is known to be like the template. Once an operator has
 * changed the pool, that holds only for the size, until another machine has joined. */
static uint32_t checks_known(const struct core *c, const struct catalog_pool *p,
                             const struct pool_template *t, const struct function_spec *spec)
{
    const struct machine_size *size = t->size;
    const bool sized = size->cpu_millis != 0 && size->memory_bytes != 0;
    const bool declared = sized && !t->registered && p->boot_ms == 0; /* before any machine */
    const bool kind_is_open =
        (spec->gpu_model != nullptr && spec->gpu_model[0] != '\0' && size->gpu_model[0] == '\0') ||
        (spec->gpu_memory_bytes > 0 && size->gpu_memory_bytes == 0);
    /* The last machine may have lacked its driver. */
    const bool counted =
        (sized || size->gpu_count > 0) && size->gpu_count >= p->spec.size->gpu_count;
    const bool gpus = spec->gpu_count > size->gpu_count ? counted : !kind_is_open;
    return 1u << FLEET_CHECK_RESERVED | 1u << FLEET_CHECK_CONFINED |
           (uint32_t)(size->cpu_millis != 0) << FLEET_CHECK_CPU |
           (uint32_t)(size->memory_bytes != 0) << FLEET_CHECK_MEMORY |
           (uint32_t)gpus << FLEET_CHECK_GPU | (uint32_t)!t->registered << FLEET_CHECK_IMAGES |
           (uint32_t)declared << FLEET_CHECK_NETWORK | (uint32_t)declared << FLEET_CHECK_GVISOR |
           (uint32_t)(declared || lacks_recorded_label(c, p, spec)) << FLEET_CHECK_LABELS;
}

/* *guessed: the next machine takes the instance only if it has more than the template. */
static uint32_t template_failing(const struct core *c, const struct catalog_pool *p,
                                 const struct function_state *f, bool *guessed)
{
    const struct pool_watch *w = pool_watch_find(c, p->name);
    *guessed = true;
    if (w == nullptr || w->template.placed == nullptr) {
        return 0;
    }
    const struct pool_template *t = &w->template;
    const uint32_t failing = fleet_failing_empty(f->group, t->placed) & ~(1u << FLEET_CHECK_READY);
    *guessed = failing != 0;
    return failing == 0 || t->certain ? failing
                                      : failing & checks_known(c, p, t, function_next_spec(f));
}

uint32_t pool_failing(const struct core *c, const struct catalog_pool *p,
                      const struct function_state *f)
{
    bool guessed;
    return template_failing(c, p, f, &guessed);
}

/* ---- The choice among pools ---- */

static enum tier tier_of_pool(const struct core *c, const struct catalog_pool *p,
                              const struct function_state *f)
{
    bool guessed;
    if (template_failing(c, p, f, &guessed) != 0 || pool_machines_max(p) == 0) {
        return TIER_NONE;
    }
    if (pool_size(p)->gpu_count > 0 && function_next_spec(f)->gpu_count == 0) {
        return TIER_WASTES_GPUS;
    }
    return guessed ? TIER_GUESSED : TIER_FITS;
}

void pool_list_init(struct pool_list *l, const struct core *c)
{
    l->count = 0;
    for (int gpus = 0; gpus <= 1; gpus++) {
        for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
            if (p->spec.managed && (pool_size(p)->gpu_count > 0) == gpus && l->count < POOLS_MAX) {
                l->pools[l->count++] = p;
            }
        }
    }
}

uint64_t pool_list_taking(const struct pool_list *l, const struct core *c,
                          const struct function_state *f)
{
    uint64_t tiers[TIER_NONE + 1] = {};
    for (uint32_t k = 0; k < l->count; k++) {
        tiers[tier_of_pool(c, l->pools[k], f)] |= UINT64_C(1) << k;
    }
    enum tier best = TIER_FITS;
    while (best + 1 < TIER_NONE && tiers[best] == 0) {
        best++;
    }
    return tiers[best];
}

/* ---- Prospects ---- */

static void misfit_write(const struct catalog_pool *p, enum fleet_check check,
                         char out[REASON_BYTES_MAX])
{
    char amount[UNIT_STRING_BYTES];
    if (check == FLEET_CHECK_CPU || check == FLEET_CHECK_MEMORY) {
        const bool cpu = check == FLEET_CHECK_CPU;
        const uint64_t bytes = pool_size(p)->memory_bytes;
        unit_format(cpu ? UNIT_CPU : UNIT_BYTES,
                    cpu               ? pool_size(p)->cpu_millis
                    : bytes < 1 << 20 ? bytes
                                      : bytes >> 20 << 20,
                    amount);
        (void)snprintf(out, REASON_BYTES_MAX, "pool %s has machines with only %s of %s", p->name,
                       amount, cpu ? "CPU" : "memory");
    } else {
        (void)snprintf(out, REASON_BYTES_MAX, "pool %s has machines %s", p->name,
                       check == FLEET_CHECK_GPU    ? "without such GPUs"
                       : check == FLEET_CHECK_DISK ? "with too small a disk"
                                                   : obstacle_text(check));
    }
}

static uint64_t wait_ms_of(const struct catalog_pool *p)
{
    const uint64_t usual_ms = BOOTS_AWAITED * p->boot_ms;
    return p->boot_ms == 0 ? pool_boot_max_ms(p) : usual_ms > WAIT_MS_MIN ? usual_ms : WAIT_MS_MIN;
}

struct pool_prospect pool_prospect_in(const struct core *c, const struct catalog_pool *p,
                                      const struct function_state *f, bool taking)
{
    struct pool_prospect out = {.some = true, .fits = taking};
    const struct pool_counts counts = pool_count(c, p);
    const uint32_t staying = counts.serving + counts.held + counts.lost;
    const uint32_t failing = pool_failing(c, p, f);
    char why[REASON_BYTES_MAX], usually[48] = "";
    if (p->boot_ms != 0) {
        (void)snprintf(usually, sizeof usually, " (a boot takes up to %" PRIu64 " s)",
                       (p->boot_ms + 999) / 1000);
    }
    if (failing != 0) {
        misfit_write(p, (enum fleet_check)__builtin_ctz(failing), out.text);
    } else if (!taking) {
        (void)snprintf(out.text, sizeof out.text, "pool %s %s", p->name,
                       p->deleting        ? "is being deleted"
                       : p->spec.max == 0 ? "has a max of 0"
                                          : "is not asked, because another pool fits better");
    } else if (pool_obstacle(c, p, why) != nullptr) {
        /* What follows may quote the provider, which only those with cluster.read may see. */
        char *details = strstr(why, " (");
        if (details != nullptr) {
            (void)snprintf(details, sizeof why - (size_t)(details - why), "; see skep why pool/%s",
                           p->name);
        }
        (void)snprintf(out.text, sizeof out.text, "pool %s cannot add a machine: %.150s", p->name,
                       why);
    } else if (counts.booting == 0 &&
               (staying >= p->spec.max ||
                staying + counts.leaving_outdated >= pool_surge_max(&c->catalog, p))) {
        (void)snprintf(out.text, sizeof out.text, "pool %s is at its max of %u", p->name,
                       p->spec.max);
    } else {
        out.booting = counts.booting > 0;
        out.wait_ms = wait_ms_of(p);
        (void)snprintf(out.text, sizeof out.text, "pool %s %s a machine%s", p->name,
                       out.booting ? "is booting" : "can add", usually);
    }
    return out;
}

static int hope_of(const struct pool_prospect *p)
{
    return p->some + p->fits + (p->wait_ms != 0) + p->booting;
}

struct pool_prospect pool_prospect_of(const struct core *c, const struct function_state *f)
{
    struct pool_prospect best = {.some = false};
    struct pool_list l;
    pool_list_init(&l, c);
    const uint64_t taking = pool_list_taking(&l, c, f);
    for (uint32_t k = 0; k < l.count; k++) {
        const bool takes = (taking >> k & 1) != 0;
        if (takes || (taking == 0 && k == 0)) {
            const struct pool_prospect p = pool_prospect_in(c, l.pools[k], f, takes);
            best = hope_of(&p) > hope_of(&best) ? p : best;
        }
    }
    if (taking == 0 && l.count > 1) {
        (void)snprintf(best.text, sizeof best.text, "none of the %u pools fits", l.count);
    }
    return best;
}
