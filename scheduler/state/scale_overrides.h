/* What `skep function scale` stores: values that replace scaling.min, scaling.max and
 * scaling.buffer of whichever revision is current. Each override has its own end.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_SCALE_OVERRIDES_H
#define SCHEDULER_STATE_SCALE_OVERRIDES_H

#include "common/status.h"
#include "proto/message.h"

struct catalog;
struct catalog_function;

/* In scale_override.bound. */
enum scale_bound { SCALE_MIN, SCALE_MAX, SCALE_BUFFER, SCALE_BOUNDS_COUNT };

struct scale_overrides {
    struct scale_override items[SCALE_BOUNDS_COUNT]; /* at most one for each bound */
    size_t count;
};

struct scale_bounds {
    uint32_t min, max, buffer;
};

/* "min", "max" or "buffer"; "unknown" for another number. */
const char *scale_bound_name(uint32_t bound);
/* The bound's value in the manifest. */
uint32_t scale_bound_of_spec(const struct function_spec *spec, enum scale_bound bound);
/* The bounds in effect. If a deploy or the end of an override has left min above max, max wins. */
struct scale_bounds scale_bounds_of(const struct catalog_function *f);

/* NULL: the manifest's value is in effect. */
const struct scale_override *scale_overrides_find(const struct scale_overrides *o,
                                                  enum scale_bound bound);
/* When the first override ends; UINT64_MAX: none does. */
uint64_t scale_overrides_due_ms(const struct scale_overrides *o);
/* Adds overrides, or replaces those of the same bounds. INVALID; o is unchanged then. */
struct status scale_overrides_put(struct scale_overrides *o, const struct scale_override *items,
                                  size_t count, struct errmsg *msg);
/* Applies a command_function_scale. NOT_FOUND, INVALID. */
struct status scale_overrides_apply(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg);

#endif
