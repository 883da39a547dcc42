/* The virtual clock of a replay, and its pending alarms in a binary heap. Alarms with the same time
 * ring in the order in which they were set.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_AGENDA_H
#define SIMULATIONS_REPLAY_AGENDA_H

#include <stddef.h>
#include <stdint.h>

/* Embedded in its owner, which sets ring and data. */
struct agenda_alarm {
    void (*ring)(void *data);
    void *data;
    int64_t at_us;
    uint64_t order;
    size_t position; /* in the heap, from 1; 0: not set */
};

/* All zeros is a valid empty agenda. The workload begins at time 0, and the cluster before that. */
struct agenda {
    int64_t now_us;
    uint64_t order;
    struct agenda_alarm **heap;
    size_t count, capacity;
};

/* Sets or moves an alarm. at_us is not in the past. */
void agenda_set(struct agenda *a, struct agenda_alarm *alarm, int64_t at_us);
void agenda_cancel(struct agenda *a, struct agenda_alarm *alarm);
/* Moves the clock to the next alarm before until_us, and rings it. False: there is none, and the
 * clock is at until_us. */
bool agenda_step(struct agenda *a, int64_t until_us);
/* Forgets the alarms without touching them. */
void agenda_close(struct agenda *a);

#endif
