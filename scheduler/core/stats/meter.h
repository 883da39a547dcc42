/* The step that the leader is counting for one subject. When the step ends, it goes into the
 * subject's activity (activity.h).
 *
 * A level holds until it is changed, so nothing is sampled. A meter is open from its first change
 * until a step ends in which all its levels are 0; a tick closes the steps of a few open meters. */
#ifndef SCHEDULER_CORE_STATS_METER_H
#define SCHEDULER_CORE_STATS_METER_H

#include "scheduler/core/stats/activity.h"

struct meter {
    enum activity_kind kind;
    const char *name; /* borrowed from the owner */
    struct series_step step;
    uint64_t levels[SERIES_VALUES]; /* from SERIES_FIRST_LEVEL on */
    uint64_t since_ms;              /* the step has the levels' areas up to this time */
    struct meter *prev, *next;      /* of usages.open; prev is NULL outside of it */
};

/* Creates *m unless it is there. False: no memory. */
bool meter_ensure(struct meter **m, enum activity_kind kind, const char *name);
/* Records the open step, frees the meter and sets *m to NULL. Safe on NULL. */
void meter_free(struct core *c, struct meter **m);
/* Drops what the open step has counted. Safe on NULL. */
void meter_clear(struct meter *m);
void meters_tick(struct core *c);
/* Records what the open steps have counted so far. */
void meters_flush(struct core *c);

/* These two act at usages.now_ms. The first returns the values of the open step. */
uint64_t *meter_counts(struct core *c, struct meter *m);
void meter_level_set(struct core *c, struct meter *m, enum series_value level, uint64_t value);

/* Reads the subject's steps with those that its meter, which may be NULL, has not recorded yet. */
struct meter_subject {
    enum activity_kind kind;
    const char *name;
    const struct meter *meter;
};
void meter_read(const struct core *c, struct core_time now, const struct meter_subject *subject,
                const struct series_reader *r);

#endif
