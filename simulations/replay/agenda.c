#include "simulations/replay/agenda.h"

#include "common/check.h"
#include "common/mem.h"

static bool before(const struct agenda_alarm *a, const struct agenda_alarm *b)
{
    return a->at_us != b->at_us ? a->at_us < b->at_us : a->order < b->order;
}

static void put(struct agenda *a, struct agenda_alarm *alarm, size_t position)
{
    a->heap[position - 1] = alarm;
    alarm->position = position;
}

/* Fills the gap at `position` with the alarm, which moves up or down to its place. */
static void sift(struct agenda *a, struct agenda_alarm *alarm, size_t position)
{
    for (; position > 1 && before(alarm, a->heap[position / 2 - 1]); position /= 2) {
        put(a, a->heap[position / 2 - 1], position);
    }
    for (size_t child = 2 * position; child <= a->count; child = 2 * position) {
        child += child < a->count && before(a->heap[child], a->heap[child - 1]);
        if (!before(a->heap[child - 1], alarm)) {
            break;
        }
        put(a, a->heap[child - 1], position);
        position = child;
    }
    put(a, alarm, position);
}

void agenda_set(struct agenda *a, struct agenda_alarm *alarm, int64_t at_us)
{
    CHECK(at_us >= a->now_us);
    alarm->at_us = at_us;
    alarm->order = ++a->order;
    if (alarm->position == 0) {
        a->heap =
            mem_must(mem_grow(a->heap, a->count, &a->capacity, sizeof(struct agenda_alarm *)));
        alarm->position = ++a->count;
    }
    sift(a, alarm, alarm->position);
}

void agenda_cancel(struct agenda *a, struct agenda_alarm *alarm)
{
    if (alarm->position == 0) {
        return;
    }
    struct agenda_alarm *last = a->heap[--a->count];
    if (last != alarm) {
        sift(a, last, alarm->position);
    }
    alarm->position = 0;
}

bool agenda_step(struct agenda *a, int64_t until_us)
{
    if (a->count == 0 || a->heap[0]->at_us >= until_us) {
        a->now_us = until_us;
        return false;
    }
    struct agenda_alarm *next = a->heap[0];
    agenda_cancel(a, next);
    a->now_us = next->at_us;
    next->ring(next->data);
    return true;
}

void agenda_close(struct agenda *a)
{
    mem_free(a->heap);
    *a = (struct agenda){};
}
