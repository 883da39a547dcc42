#include "scheduler/core/actions/scale_changes.h"

#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/surplus.h"

#include <string.h>

enum {
    FOR_MS_MIN = 1000,
    ENDS_AT_ONCE_MAX = 64,
    SCAN_PAUSE_MS = 1000, /* between scans of all functions */
};
constexpr uint64_t FOR_MS_MAX = UINT64_C(365) * 24 * 3600 * 1000;

/* ---- The action ---- */

static struct status argument_parse(const struct action *a, const char *name, enum unit unit,
                                    uint64_t *out)
{
    const char *text = arg_find(a->admin, name);
    struct errmsg why = {.text = ""};
    return status_is_ok(unit_parse(unit, text, strlen(text), out, &why))
               ? status_ok()
               : status_fail(a->msg, STATUS_INVALID, "%s: %s", name, why.text);
}

/* *out is 0 without the argument `for`. */
static struct status until_parse(const struct action *a, uint64_t *out)
{
    uint64_t for_ms;
    *out = 0;
    if (arg_find(a->admin, "for")[0] == '\0') {
        return status_ok();
    }
    TRY(argument_parse(a, "for", UNIT_DURATION, &for_ms));
    if (for_ms < FOR_MS_MIN || for_ms > FOR_MS_MAX) {
        return status_fail(a->msg, STATUS_INVALID, "for: must be from 1s to 365d");
    }
    *out = durable_wall_ms(a->core, a->now) + for_ms;
    return status_ok();
}

static struct status overrides_parse(const struct action *a, struct command_function_scale *out)
{
    uint64_t until_ms, value;
    TRY(until_parse(a, &until_ms));
    out->overrides = mem_must(arena_zalloc(a->arena, SCALE_BOUNDS_COUNT, sizeof *out->overrides));
    for (uint32_t bound = 0; bound < SCALE_BOUNDS_COUNT; bound++) {
        const char *name = scale_bound_name(bound);
        if (arg_find(a->admin, name)[0] == '\0') {
            continue;
        }
        TRY(argument_parse(a, name, UNIT_COUNT, &value));
        if (value > UINT32_MAX) {
            return status_fail(a->msg, STATUS_INVALID, "%s: the number is too large", name);
        }
        out->overrides[out->overrides_count++] =
            (struct scale_override){.bound = bound, .value = (uint32_t)value, .until_ms = until_ms};
    }
    return out->overrides_count > 0 || (out->reset && until_ms == 0)
               ? status_ok()
               : status_fail(a->msg, STATUS_INVALID, "give min, max or buffer%s",
                             until_ms == 0 ? ", or reset" : "");
}

/* Arguments: min, max, buffer, for, and reset, which first removes all overrides. */
struct status make_function_scale(const struct action *a, struct command *out)
{
    if (catalog_function_find(&a->core->catalog, a->admin->name) == nullptr) {
        return function_unknown(a->core, a->admin->name, "", a->msg);
    }
    out->type = COMMAND_FUNCTION_SCALE;
    out->command_function_scale = (struct command_function_scale){
        .name = a->admin->name, .reset = strcmp(arg_find(a->admin, "reset"), "true") == 0};
    return overrides_parse(a, &out->command_function_scale);
}

/* ---- Following the catalog ---- */

/* A rollout's replacements do not count. */
bool scale_changes_exceed(const struct function_state *f)
{
    return f->current != nullptr && function_staying(f) > f->bounds.max && !rollout_is_on(f);
}

void scale_changes_trim(struct core *c, struct core_time now, struct function_state *f)
{
    if (!scale_changes_exceed(f)) {
        return;
    }
    struct instance **order = surplus_order(f);
    for (struct instance **at = order; *at != nullptr && scale_changes_exceed(f); at++) {
        /* attempt_place bounds the slots. With a concurrency of 1 that leaves instances idle.
         * Otherwise a backlog can keep some slots busy on every instance. */
        if ((*at)->inflight + (*at)->foreign == 0) {
            instance_retire(c, now, *at, SCALE_MAX_EXCEEDED);
        } else if (f->current->spec.concurrency > 1 || f->free != nullptr) {
            leaving_order(c, *at, LEAVE_MAX, false);
        } else {
            break;
        }
    }
    mem_free((void *)order);
}

/* ---- Ends ---- */

static void on_ended(void *data, struct status s, const char *, uint64_t)
{
    (void)s; /* An override that is still there is found by the next scan. */
    struct core *c = data;
    c->scale_ends_pending--;
}

void scale_changes_tick(struct core *c, struct core_time now)
{
    const uint64_t now_ms = durable_wall_ms(c, now);
    if (now_ms < c->scale_ends_ms || c->scale_ends_pending > 0) {
        return;
    }
    uint64_t next_ms = UINT64_MAX;
    for (const struct catalog_function *k = c->catalog.functions; k != nullptr; k = k->hh.next) {
        const uint64_t due_ms = scale_overrides_due_ms(&k->overrides);
        next_ms = due_ms < next_ms ? due_ms : next_ms;
        if (due_ms <= now_ms && c->scale_ends_pending < ENDS_AT_ONCE_MAX) {
            const struct command cmd = {.type = COMMAND_FUNCTION_SCALE,
                                        .by = "scheduler",
                                        .command_function_scale = {.name = k->name}};
            c->scale_ends_pending++;
            core_submit_end(c, now, &cmd, on_ended, c);
        }
    }
    c->scale_ends_ms = next_ms > now_ms + SCAN_PAUSE_MS ? next_ms : now_ms + SCAN_PAUSE_MS;
}
