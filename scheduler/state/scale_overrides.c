#include "scheduler/state/scale_overrides.h"

#include "scheduler/state/catalog.h"

#include <inttypes.h>

/* The manifest's ranges. A change needs a new cluster version. */
static const struct {
    const char *name;
    uint32_t least, most;
} bounds[SCALE_BOUNDS_COUNT] = {
    [SCALE_MIN] = {"min", 0, 1000},
    [SCALE_MAX] = {"max", 1, 10000},
    [SCALE_BUFFER] = {"buffer", 0, 1000},
};

const char *scale_bound_name(uint32_t bound)
{
    return bound < SCALE_BOUNDS_COUNT ? bounds[bound].name : "unknown";
}

uint32_t scale_bound_of_spec(const struct function_spec *spec, enum scale_bound bound)
{
    return bound == SCALE_MIN   ? spec->scale_min
           : bound == SCALE_MAX ? spec->scale_max
                                : spec->scale_buffer;
}

const struct scale_override *scale_overrides_find(const struct scale_overrides *o,
                                                  enum scale_bound bound)
{
    for (size_t k = 0; k < o->count; k++) {
        if (o->items[k].bound == bound) {
            return &o->items[k];
        }
    }
    return nullptr;
}

static uint32_t value_of(const struct scale_overrides *o, const struct function_spec *spec,
                         enum scale_bound bound)
{
    const struct scale_override *found = scale_overrides_find(o, bound);
    return found != nullptr ? found->value : scale_bound_of_spec(spec, bound);
}

struct scale_bounds scale_bounds_of(const struct catalog_function *f)
{
    const struct function_spec *spec = &catalog_current(f)->spec;
    const uint32_t min = value_of(&f->overrides, spec, SCALE_MIN);
    const uint32_t max = value_of(&f->overrides, spec, SCALE_MAX);
    return (struct scale_bounds){.min = min < max ? min : max,
                                 .max = max,
                                 .buffer = value_of(&f->overrides, spec, SCALE_BUFFER)};
}

uint64_t scale_overrides_due_ms(const struct scale_overrides *o)
{
    uint64_t due_ms = UINT64_MAX;
    for (size_t k = 0; k < o->count; k++) {
        if (o->items[k].until_ms != 0 && o->items[k].until_ms < due_ms) {
            due_ms = o->items[k].until_ms;
        }
    }
    return due_ms;
}

struct status scale_overrides_put(struct scale_overrides *o, const struct scale_override *items,
                                  size_t count, struct errmsg *msg)
{
    struct scale_overrides next = *o;
    for (const struct scale_override *v = items; v != nullptr && v < items + count; v++) {
        if (v->bound >= SCALE_BOUNDS_COUNT) {
            return status_fail(msg, STATUS_INVALID, "scaling bound %" PRIu32 " is not known",
                               v->bound);
        }
        if (v->value < bounds[v->bound].least || v->value > bounds[v->bound].most) {
            return status_fail(
                msg, STATUS_INVALID, "%s: %" PRIu32 " is outside the range %" PRIu32 " to %" PRIu32,
                bounds[v->bound].name, v->value, bounds[v->bound].least, bounds[v->bound].most);
        }
        const struct scale_override *old = scale_overrides_find(&next, v->bound);
        next.items[old != nullptr ? (size_t)(old - next.items) : next.count++] = *v;
    }
    *o = next;
    return status_ok();
}

static struct scale_overrides unexpired(const struct scale_overrides *o, uint64_t now_ms)
{
    struct scale_overrides left = {.count = 0};
    for (size_t k = 0; k < o->count; k++) {
        if (o->items[k].until_ms == 0 || o->items[k].until_ms > now_ms) {
            left.items[left.count++] = o->items[k];
        }
    }
    return left;
}

static bool sets_min_or_max(const struct command_function_scale *m)
{
    for (size_t k = 0; k < m->overrides_count; k++) {
        if (m->overrides[k].bound != SCALE_BUFFER) {
            return true;
        }
    }
    return false;
}

struct status scale_overrides_apply(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const struct command_function_scale *m = &cmd->command_function_scale;
    struct catalog_function *f = catalog_function_find(c, m->name);
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s", m->name);
    }
    struct scale_overrides next =
        m->reset ? (struct scale_overrides){.count = 0} : unexpired(&f->overrides, c->time_ms);
    TRY(scale_overrides_put(&next, m->overrides, m->overrides_count, msg));
    const struct function_spec *spec = &catalog_current(f)->spec;
    const uint32_t min = value_of(&next, spec, SCALE_MIN), max = value_of(&next, spec, SCALE_MAX);
    if (min > max && sets_min_or_max(m)) {
        return status_fail(msg, STATUS_INVALID,
                           "min (%" PRIu32 ") would be more than max (%" PRIu32 "); set both", min,
                           max);
    }
    f->overrides = next;
    return status_ok();
}
