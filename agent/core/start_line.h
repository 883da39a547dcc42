/* Who may start now: as many cold starts at a time as the machine has processors, and four times as
 * many restores; the others wait in their order. Started all at once, none would be ready for long.
 *
 * A function's first start in the line waits only for the first starts of other functions, so that
 * another function's burst does not delay it. At worst, twice as many starts then run at once.
 *
 *     start_line_enter -> it goes -----------------------+-> start_line_leave
 *         |                                              |
 *         +-> it waits -> start_line_next, once there is room
 *
 * Thread: the owner's. */
#ifndef AGENT_CORE_START_LINE_H
#define AGENT_CORE_START_LINE_H

#include "proto/message.h"

#include <stdint.h>

enum { START_COST_RESTORE = 1, START_COST_COLD = 4 };

/* Zeros: in no line. */
struct start_turn {
    void *data;             /* the owner's */
    struct digest revision; /* that starts; the owner sets it */
    uint32_t cost;          /* 0: in no line */
    bool goes;
    bool first;                     /* the line had no other start of its revision */
    struct start_turn *prev, *next; /* of those that wait, or of those that go */
};

struct start_line {
    uint32_t room, taken;            /* room: at least START_COST_COLD */
    uint32_t taken_by_first;         /* the part of `taken` that first starts have */
    struct start_turn *wait, *going; /* in order of arrival, but first starts wait in front */
};

void start_line_init(struct start_line *l, uint32_t processors);
/* True when the start may begin; else it waits. */
bool start_line_enter(struct start_line *l, struct start_turn *t, uint32_t cost);
/* The start is over, or does not need a processor any more. Safe for one that is in no line. */
void start_line_leave(struct start_line *l, struct start_turn *t);
/* The next of those that wait, if there is room for it: it goes now. NULL: none. */
struct start_turn *start_line_next(struct start_line *l);

#endif
