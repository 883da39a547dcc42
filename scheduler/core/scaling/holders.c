#include "scheduler/core/scaling/holders.h"

#include "common/units.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { HOLDERS_SHOWN = 3 };

void holders_format(struct resources r, char out[HOLDINGS_TEXT_BYTES])
{
    char cpu[UNIT_STRING_BYTES], memory[UNIT_STRING_BYTES], gpus[UNIT_STRING_BYTES] = "";
    if (r.instances == 0) {
        (void)snprintf(out, HOLDINGS_TEXT_BYTES, "0 instances");
        return;
    }
    unit_format(UNIT_CPU, (uint64_t)r.cpu_millis, cpu);
    unit_format(UNIT_BYTES, (uint64_t)r.memory_bytes, memory);
    if (r.gpu_millis > 0) {
        (void)snprintf(gpus, sizeof gpus, ", GPUs %.10g", (double)r.gpu_millis / 1000);
    }
    (void)snprintf(out, HOLDINGS_TEXT_BYTES, "%" PRId64 " instance%s (CPU %s, memory %s%s)",
                   r.instances, r.instances == 1 ? "" : "s", cpu, memory, gpus);
}

static bool is_in_the_way(const struct function_state *f, struct resources held)
{
    return f->obstacles.gpus ? held.gpu_millis > 0 : held.instances > 0;
}

/* Whether g holds more than h of what f needs. */
static bool holds_more(const struct function_state *f, const struct function_state *g,
                       const struct function_state *h)
{
    const struct resources a = holdings_total(g->share.held), b = holdings_total(h->share.held);
    if (function_next_spec(f)->gpu_count > 0 && a.gpu_millis != b.gpu_millis) {
        return a.gpu_millis > b.gpu_millis;
    }
    return g->share.parts[SHARE_COMPUTE].base + g->share.parts[SHARE_COMPUTE].surplus >
           h->share.parts[SHARE_COMPUTE].base + h->share.parts[SHARE_COMPUTE].surplus;
}

static void holders_insert(const struct function_state *f, const struct function_state *g,
                           const struct function_state *top[HOLDERS_SHOWN])
{
    for (size_t k = 0; k < HOLDERS_SHOWN && g != nullptr; k++) {
        if (top[k] == nullptr || holds_more(f, g, top[k])) {
            const struct function_state *displaced = top[k];
            top[k] = g;
            g = displaced;
        }
    }
}

void holders_explain(const struct core *c, const struct function_state *f, bool for_asker,
                     char out[HOLDERS_TEXT_BYTES])
{
    const struct function_state *top[HOLDERS_SHOWN] = {nullptr};
    for (const struct function_state *g = f->space->functions; g != nullptr; g = g->space_next) {
        if (g != f && is_in_the_way(f, holdings_total(g->share.held)) &&
            (!for_asker || gate_sees(c, g->name))) {
            holders_insert(f, g, top);
        }
    }
    char held[HOLDINGS_TEXT_BYTES];
    out[0] = '\0';
    for (size_t k = 0; k < (for_asker ? HOLDERS_SHOWN : 1) && top[k] != nullptr; k++) {
        const size_t used = strlen(out);
        holders_format(holdings_total(top[k]->share.held), held);
        (void)snprintf(out + used, HOLDERS_TEXT_BYTES - used, "%s%s, with priority %u, holds %s",
                       k == 0 ? "" : "; ", top[k]->name, top[k]->priority, held);
    }
    struct resources others = {};
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        const struct resources total = holdings_total(n->share.held);
        others = resources_add(others, total, n != f->space && is_in_the_way(f, total));
    }
    if (others.instances > 0 && !f->obstacles.quota) {
        const size_t used = strlen(out);
        holders_format(others, held);
        (void)snprintf(out + used, HOLDERS_TEXT_BYTES - used, "%sother namespaces hold %s",
                       used == 0 ? "" : "; ", held);
    }
}
