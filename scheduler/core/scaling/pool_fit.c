#include "scheduler/core/scaling/pool_fit.h"

#include "common/units.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/placement/gpu_fit.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/node_labels.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    BOOT_MS_ASSUMED = 60000,
    BOOTS_AWAITED = 3,
    WAIT_MS_MIN = 60000,
    NEWEST_MACHINES_MAX = 8,
};

/* A function goes to the pools of the best tier. */
enum tier { TIER_FITS, TIER_GUESSED, TIER_WASTES_GPUS, TIER_NONE };

/* Checks, as bits. guessed: they pass only if the machine has more than its pool's record says. */
struct verdict {
    uint32_t failing, guessed;
};

bool pool_size_is_known(const struct catalog_pool *p)
{
    return pool_size(p)->cpu_millis != 0 && pool_size(p)->memory_bytes != 0;
}

struct resources pool_capacity(const struct catalog_pool *p)
{
    const struct machine_size *size = pool_size(p);
    const struct resources known = {.cpu_millis = size->cpu_millis,
                                    .memory_bytes = resources_bytes(size->memory_bytes),
                                    .gpu_millis = (int64_t)size->gpu_count * 1000};
    const struct resources endless = {.cpu_millis = INT64_C(1) << 52,
                                      .memory_bytes = INT64_C(1) << 52,
                                      .gpu_millis = INT64_C(1) << 52};
    return pool_size_is_known(p) ? known : endless;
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

static void note(struct verdict *v, enum fleet_check check, bool fails, bool known)
{
    *(known ? &v->failing : &v->guessed) |= (uint32_t)fails << check;
}

static const char *label_find(const struct pair *labels, size_t count, const char *key)
{
    for (size_t k = 0; k < count; k++) {
        if (strcmp(labels[k].key, key) == 0) {
            return labels[k].value;
        }
    }
    return NULL;
}

static void labels_check(struct verdict *v, const struct core *c, const struct catalog_pool *p,
                         const struct function_spec *spec)
{
    const struct machine_size *size = pool_size(p);
    for (size_t i = 0; i < spec->require_count; i++) {
        const struct pair *r = &spec->require[i];
        const bool recorded = label_key_recorded(&c->catalog, r->key);
        const char *value = recorded ? label_find(p->spec.labels, p->spec.labels_count, r->key)
                                     : label_find(size->labels, size->labels_count, r->key);
        note(v, FLEET_CHECK_LABELS, value == NULL || strcmp(value, r->value) != 0,
             recorded || pool_size_is_known(p));
    }
}

static void gpus_check(struct verdict *v, const struct catalog_pool *p,
                       const struct function_spec *spec)
{
    const struct machine_size *size = pool_size(p);
    const bool learned = p->learned != NULL;
    const struct gpu_report gpu = {.model = size->gpu_model == NULL ? "" : size->gpu_model,
                                   .parent = "",
                                   .memory_bytes = size->gpu_memory_bytes};
    const struct function_spec model = {.gpu_model = spec->gpu_model};
    note(v, FLEET_CHECK_GPU, spec->gpu_count > size->gpu_count,
         size->gpu_count > 0 || pool_size_is_known(p));
    note(v, FLEET_CHECK_GPU, !gpu_is_of_kind(&gpu, &model), learned || gpu.model[0] != '\0');
    note(v, FLEET_CHECK_GPU, spec->gpu_memory_bytes > gpu.memory_bytes,
         learned || gpu.memory_bytes > 0);
}

/* If the pool's newest machine cannot take the instance, another would not either. */
static uint32_t newest_failing(const struct core *c, const struct catalog_pool *p,
                               const struct function_state *f)
{
    const struct catalog_machine *m = p->machines;
    for (uint32_t k = 0; k < p->machines_count && k < NEWEST_MACHINES_MAX; k++) {
        m = m->prev;
        const struct node *n = node_find(c, m->name);
        if (n != NULL && m->generation == p->generation && machine_serves(c, m)) {
            return obstacles_lasting(n, f);
        }
    }
    return 0;
}

static struct verdict verdict_of(const struct core *c, const struct catalog_pool *p,
                                 const struct function_state *f)
{
    const struct function_spec *spec = function_next_spec(f);
    const struct machine_size *size = pool_size(p);
    const bool known = pool_size_is_known(p);
    const bool image = spec->image != NULL && spec->image[0] != '\0';
    struct verdict v = {.failing = newest_failing(c, p, f)};
    note(&v, FLEET_CHECK_CPU, size->cpu_millis != 0 && spec->cpu_millis > size->cpu_millis, true);
    note(&v, FLEET_CHECK_MEMORY, size->memory_bytes != 0 && spec->memory_bytes > size->memory_bytes,
         true);
    note(&v, FLEET_CHECK_NETWORK, spec->egress_count > 0 && !size->egress, known);
    note(&v, FLEET_CHECK_GVISOR, isolation_is_gvisor(spec) && !size->gvisor, known);
    note(&v, FLEET_CHECK_IMAGES, (image || spec->layers_count > 0) && size->no_images, true);
    labels_check(&v, c, p, spec);
    if (spec->gpu_count > 0) {
        const struct pool_watch *w = pool_watch_find(c, p->name);
        note(&v, FLEET_CHECK_GPU_CDI, image && w != NULL && w->no_cdi, true);
        gpus_check(&v, p, spec);
    }
    return v;
}

uint32_t pool_failing(const struct core *c, const struct catalog_pool *p,
                      const struct function_state *f)
{
    return verdict_of(c, p, f).failing;
}

/* ---- The choice among pools ---- */

static enum tier tier_of_pool(const struct core *c, const struct catalog_pool *p,
                              const struct function_state *f)
{
    const struct verdict v = verdict_of(c, p, f);
    if (v.failing != 0 || pool_machines_max(p) == 0) {
        return TIER_NONE;
    }
    if (pool_size(p)->gpu_count > 0 && function_next_spec(f)->gpu_count == 0) {
        return TIER_WASTES_GPUS;
    }
    return v.guessed != 0 ? TIER_GUESSED : TIER_FITS;
}

void pool_list_init(struct pool_list *l, const struct core *c)
{
    l->count = 0;
    for (int gpus = 0; gpus <= 1; gpus++) {
        for (const struct catalog_pool *p = c->catalog.pools; p != NULL; p = p->hh.next) {
            if (p->spec.managed && (pool_size(p)->gpu_count > 0) == gpus && l->count < POOLS_MAX) {
                l->pools[l->count++] = p;
            }
        }
    }
}

uint64_t pool_list_taking(const struct pool_list *l, const struct core *c,
                          const struct function_state *f)
{
    uint64_t tiers[TIER_NONE + 1] = {0};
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
        (void)snprintf(out, REASON_BYTES_MAX, "pool %s has machines %s%s", p->name,
                       check == FLEET_CHECK_GPU ? "without such GPUs" : obstacle_text(check),
                       check == FLEET_CHECK_GPU_CDI ? "; run " GPU_CDI_COMMAND
                                                      " at boot, then skep pool set"
                                                    : "");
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
    } else if (pool_obstacle(c, p, why) != NULL) {
        /* What follows may quote the provider, which only those with cluster.read may see. */
        char *details = strstr(why, " (");
        if (details != NULL) {
            (void)snprintf(details, sizeof why - (size_t)(details - why), "; see skep why pool/%s",
                           p->name);
        }
        (void)snprintf(out.text, sizeof out.text, "pool %s cannot add a machine: %.150s", p->name,
                       why);
    } else if (counts.booting == 0 && counts.serving + counts.held + counts.lost >= p->spec.max) {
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
