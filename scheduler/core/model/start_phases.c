/* What starts cost: which phases the first invocations of an instance waited for.
 *
 *     queue         an invocation waited until a start was decided
 *     place         the start's way to the node and back
 *     ...           what the agent says: fetch, cell, restore or init
 *     first_result  from READY to the first result
 *
 * An invocation that came when the start was under way has waited for the rest of it only. */
#include "scheduler/core/model/start_phases.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>
#include <string.h>

static void tell(const struct core *c, const char *origin, const char *phase, uint64_t us)
{
    if (c->env.start_took != nullptr) {
        c->env.start_took(c->env.data, origin, phase, us);
    }
}

static void cold_start_note(const struct instance *i, const struct instance_report *r)
{
    struct revision_state *s = i->side;
    for (size_t k = 0; k < i->start.phases_count; k++) {
        if (strcmp(i->start.phases[k].name, "init") == 0) {
            s->load_us = i->start.phases[k].us;
        }
    }
    (void)snprintf(s->notice, sizeof s->notice, "%s", r->notice != nullptr ? r->notice : "");
    for (char *at = s->notice; *at != '\0'; at++) {
        *at = *at >= ' ' && *at <= '~' ? *at : '?';
    }
}

void start_ready(struct core *c, struct core_time now, struct instance *i,
                 const struct instance_report *r)
{
    uint64_t took_us = now.mono_us - i->created_us;
    instance_start_keep(&i->start, r);
    if (strcmp(i->start.origin, "cold") == 0) {
        cold_start_note(i, r);
    }
    i->startup_us = r->startup_us;
    i->place_us = took_us > r->startup_us ? took_us - r->startup_us : 0;
    tell(c, i->start.origin, "", took_us);
    struct start_phase phases[STARTS_PHASES_MAX];
    size_t count = start_phases(i, 0, phases);
    for (size_t k = 0; k < count; k++) {
        tell(c, i->start.origin, phases[k].name, phases[k].us);
    }
}

size_t start_phases(const struct instance *i, uint64_t late_us, struct start_phase *out)
{
    size_t count = 0;
    out[count++] = (struct start_phase){.name = "place", .us = i->place_us};
    if (i->start.phases_count == 0) {
        out[count++] = (struct start_phase){.name = "start", .us = i->startup_us};
    }
    for (size_t k = 0; k < i->start.phases_count; k++) {
        out[count++] = i->start.phases[k];
    }
    for (size_t k = 0; k < count; k++) {
        uint64_t over_us = late_us < out[k].us ? late_us : out[k].us;
        out[k].us -= over_us;
        late_us -= over_us;
    }
    return count;
}

void start_origin(const struct instance *i, char *out, size_t out_size)
{
    const struct instance_start *s = &i->start;
    const char *origin = strcmp(s->origin, "restored") == 0  ? "restored from memory"
                         : strcmp(s->origin, "standby") == 0 ? "restored in advance, on standby"
                         : s->origin[0] == '\0'              ? "started"
                                                             : s->origin;
    (void)snprintf(out, out_size, "%s%s%s", origin, s->why[0] == '\0' ? "" : ": ", s->why);
}

void start_print(const struct start_phase *phases, size_t count, char *out, size_t out_size)
{
    size_t used = 0;
    out[0] = '\0';
    for (size_t k = 0; k < count && used < out_size; k++) {
        uint64_t tenths = (phases[k].us + 50) / 100;
        used += (size_t)snprintf(
            out + used, out_size - used, "%s%s %llu.%llu ms", k == 0 ? "" : ", ", phases[k].name,
            (unsigned long long)(tenths / 10), (unsigned long long)(tenths % 10));
    }
}

size_t start_waited(struct core *c, struct core_time now, const struct attempt *w,
                    struct start_phase out[STARTS_PHASES_MAX])
{
    const struct instance *i = w->instance;
    bool before = w->arrived_us <= i->created_us;
    uint64_t queue_us = before ? i->created_us - w->arrived_us : 0;
    uint64_t first_us = now.mono_us - w->sent_us;
    out[0] = (struct start_phase){.name = "queue", .us = queue_us};
    size_t count = 1 + start_phases(i, before ? 0 : w->arrived_us - i->created_us, out + 1);
    out[count++] = (struct start_phase){.name = "first_result", .us = first_us};
    tell(c, i->start.origin, "queue", queue_us);
    tell(c, i->start.origin, "first_result", first_us);

    char invocation[ID_STRING_BYTES], instance[ID_STRING_BYTES], origin[REASON_BYTES_MAX],
        phases[REASON_BYTES_MAX];
    id_format(w->id, INVOCATION_PREFIX, invocation);
    id_format(i->id, INSTANCE_PREFIX, instance);
    start_origin(i, origin, sizeof origin);
    start_print(out, count, phases, sizeof phases);
    decisions_of(c, now,
                 ABOUT(.function = w->function->name, .subject = invocation,
                       .quotes = i->start.why[0] != '\0'),
                 "waited for %s of %s on %s (%s): %s", instance, w->function->name, i->node->name,
                 origin, phases);
    return count;
}
