/* The scaling bounds in effect and their overrides, for `skep function show` and `skep why`. */
#include "common/units.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/query/query_internal.h"

#include <inttypes.h>
#include <stdio.h>

enum { OVERRIDES_TEXT_BYTES = SCALE_BOUNDS_COUNT * 96, MINUTE_MS = 60000 };

/* Rounds up, to seconds or minutes. */
static void left_format(uint64_t until_ms, uint64_t now_ms, char out[UNIT_STRING_BYTES])
{
    const uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 1;
    const uint64_t step_ms = left_ms > 2 * MINUTE_MS ? MINUTE_MS : 1000;
    unit_format(UNIT_DURATION, (left_ms + step_ms - 1) / step_ms * step_ms, out);
}

/* "min 4 (manifest 0, ends in 2h), max 50 (manifest 100)"; empty without overrides. */
static void overrides_describe(const struct core *c, struct core_time now,
                               const struct catalog_function *f, char out[OVERRIDES_TEXT_BYTES])
{
    size_t used = 0;
    out[0] = '\0';
    for (enum scale_bound bound = 0; bound < SCALE_BOUNDS_COUNT; bound++) {
        const struct scale_override *o = scale_overrides_find(&f->overrides, bound);
        if (o == nullptr) {
            continue;
        }
        char left[UNIT_STRING_BYTES] = "";
        if (o->until_ms != 0) {
            left_format(o->until_ms, durable_wall_ms(c, now), left);
        }
        used += (size_t)snprintf(out + used, OVERRIDES_TEXT_BYTES - used,
                                 "%s%s %" PRIu32 " (manifest %" PRIu32 "%s%s)",
                                 used == 0 ? "" : ", ", scale_bound_name(bound), o->value,
                                 scale_bound_of_spec(&catalog_current(f)->spec, bound),
                                 o->until_ms == 0 ? "" : ", ends in ", left);
    }
}

void put_scale_bounds(const struct core *c, struct table *t, const struct catalog_function *f)
{
    const struct scale_bounds bounds = scale_bounds_of(f);
    put_number(t, "effective_min", bounds.min);
    put_number(t, "effective_max", bounds.max);
    put_number(t, "effective_buffer", bounds.buffer);
    if (f->overrides.count > 0) {
        char text[OVERRIDES_TEXT_BYTES];
        overrides_describe(c, t->now, f, text);
        put(t, "scale_overrides", VALUE_TEXT, text);
    }
}

void why_scale_overrides(const struct core *c, const char *function, const char *subject,
                         struct table *t)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    if (f == nullptr || f->overrides.count == 0) {
        return;
    }
    char overrides[OVERRIDES_TEXT_BYTES], text[2 * OVERRIDES_TEXT_BYTES];
    overrides_describe(c, t->now, f, overrides);
    (void)snprintf(text, sizeof text, "skep function scale has set %s", overrides);
    row_begin(t);
    put_number(t, "time_ms", t->now.unix_ms);
    put(t, "subject", VALUE_TEXT, subject);
    put(t, "decision", VALUE_TEXT, text);
}
