#include "scheduler/core/stats/meter.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/stats/activity_copies.h"

#include <string.h>

enum { TICK_METERS_MAX = 128 };

/* A new leader does not know the levels before it has settled. */
static void areas_add(const struct core *c, const struct meter *m, uint64_t from_ms,
                      uint64_t until_ms, struct series_step *step)
{
    const uint64_t settled_ms = c->usages.settled_ms;
    from_ms = from_ms > settled_ms ? from_ms : settled_ms;
    for (unsigned v = SERIES_FIRST_AREA; v < SERIES_VALUES && settled_ms != 0 && until_ms > from_ms;
         v++) {
        step->values[v] += m->levels[v] * (until_ms - from_ms);
    }
}

/* The open step as it is at that time, or at its end. */
static struct series_step step_at(const struct core *c, const struct meter *m, uint64_t now_ms)
{
    struct series_step step = m->step;
    const uint64_t end_ms = (step.number + 1) * SERIES_STEP_MS;
    areas_add(c, m, m->since_ms, now_ms < end_ms ? now_ms : end_ms, &step);
    return step;
}

/* A step at its beginning. */
static struct series_step step_new(const struct meter *m, uint64_t now_ms)
{
    return (struct series_step){.number = now_ms / SERIES_STEP_MS,
                                .values = {[SERIES_QUEUED] = m->levels[SERIES_QUEUED],
                                           [SERIES_INSTANCES] = m->levels[SERIES_INSTANCES]}};
}

static bool is_zero(const uint64_t values[SERIES_VALUES])
{
    static const uint64_t zeros[SERIES_VALUES];
    return memcmp(values, zeros, sizeof zeros) == 0;
}

static void step_record(struct core *c, const struct meter *m)
{
    const struct series_step step = step_at(c, m, c->usages.now_ms);
    struct activity *a =
        c->leader && !is_zero(step.values) ? activity_get(c, m->kind, m->name) : nullptr;
    if (a != nullptr) {
        series_put(&a->series, &step);
        activity_copies_step(c, a, &step);
    }
}

static void step_close(struct core *c, struct meter *m)
{
    step_record(c, m);
    DL_DELETE(c->usages.open, m);
    m->prev = nullptr;
}

void meter_clear(struct meter *m)
{
    if (m != nullptr) {
        m->step = step_new(m, m->step.number * SERIES_STEP_MS);
    }
}

/* The steps that a stalled leader has skipped stay gaps. */
uint64_t *meter_counts(struct core *c, struct meter *m)
{
    const uint64_t now_ms = c->usages.now_ms;
    if (m->prev != nullptr && m->step.number != now_ms / SERIES_STEP_MS) {
        step_close(c, m);
    }
    if (m->prev == nullptr) {
        m->step.number = now_ms / SERIES_STEP_MS;
        m->since_ms = m->step.number * SERIES_STEP_MS;
        meter_clear(m);
        DL_APPEND(c->usages.open, m);
    }
    return m->step.values;
}

void meter_level_set(struct core *c, struct meter *m, enum series_value level, uint64_t value)
{
    if (m->levels[level] == value) {
        return;
    }
    uint64_t *values = meter_counts(c, m);
    areas_add(c, m, m->since_ms, c->usages.now_ms, &m->step);
    m->since_ms = c->usages.now_ms;
    m->levels[level] = value;
    if ((int)level < SERIES_FIRST_AREA && value > values[level]) {
        values[level] = value;
    }
}

void meters_tick(struct core *c)
{
    const uint64_t number = c->usages.now_ms / SERIES_STEP_MS;
    for (unsigned k = 0; k < TICK_METERS_MAX; k++) {
        struct meter *m = c->usages.open;
        if (m == nullptr || m->step.number == number) {
            return;
        }
        step_close(c, m);
        if (!is_zero(m->levels)) {
            (void)meter_counts(c, m);
        }
    }
}

void meters_flush(struct core *c)
{
    while (c->usages.open != nullptr &&
           c->usages.open->step.number != c->usages.now_ms / SERIES_STEP_MS) {
        meters_tick(c);
    }
    for (struct meter *m = c->usages.open; m != nullptr; m = m->next) {
        step_record(c, m);
        meter_clear(m);
        m->since_ms = c->usages.now_ms;
    }
}

bool meter_ensure(struct meter **m, enum activity_kind kind, const char *name)
{
    if (*m == nullptr && (*m = mem_zalloc(1, sizeof **m)) != nullptr) {
        (*m)->kind = kind;
        (*m)->name = name;
    }
    return *m != nullptr;
}

void meter_free(struct core *c, struct meter **m)
{
    if (*m != nullptr && (*m)->prev != nullptr) {
        step_close(c, *m);
    }
    mem_free(*m);
    *m = nullptr;
}

void meter_read(const struct core *c, struct core_time now, const struct meter_subject *subject,
                const struct series_reader *r)
{
    const struct activity *a = activity_find(c, subject->kind, subject->name);
    const struct meter *m = subject->meter;
    struct series_step open[2];
    struct series_reader all = *r;
    all.open = open;
    all.open_count = 0;
    if (m != nullptr && m->prev != nullptr) {
        open[all.open_count++] = step_at(c, m, now.unix_ms);
        if (m->step.number < now.unix_ms / SERIES_STEP_MS) { /* No tick has closed it yet. */
            open[all.open_count++] = step_new(m, now.unix_ms);
            areas_add(c, m, open[1].number * SERIES_STEP_MS, now.unix_ms, &open[1]);
        }
    }
    series_read(a == nullptr ? nullptr : &a->series, &all);
}
