/* Starts are ordered in waves. A node runs one cold start or four restores per processor at once
 * (agent/core/start_line.h). A function gets twice that many starts on the node, and the next when
 * one of them ends. So a burst gets the instances that can start in time to be of use.
 *
 * A start passes a full wave if a comparable node's wave has space (scale.c). A node whose
 * processors are not known has no bound. */
#ifndef SCHEDULER_CORE_SCALING_WAVES_H
#define SCHEDULER_CORE_SCALING_WAVES_H

#include "scheduler/core/base/parts.h"

/* An instance's place in its node's wave. */
struct wave_entry {
    uint32_t cost; /* 0: it is in no wave */
    bool waits;    /* for its turn, as its agent says */
    struct instance *prev, *next;
};

/* Whether the function may order another start on the node now. Always true for a function that has
 * no start under way. */
bool wave_admits(const struct node *n, const struct function_state *f);
/* Counts the start of an instance. restore: the node has its memory snapshot. */
void wave_enter(struct instance *i, bool restore);
/* Does nothing unless the instance is in a wave. */
void wave_leave(struct instance *i);
/* Takes what the agent reports of a starting instance: enum instance_turn. */
void wave_note_turn(struct core *c, struct instance *i, uint32_t turn);
/* If no work of the function waits, stops its starts that still wait for their turn. Keeps those
 * that a first instance, scaling.min or a rolling update needs. */
void waves_cancel(struct core *c, struct core_time now, struct function_state *f);
/* Describes the wave that the function's further starts wait for. False: there is none. */
bool waves_explain(const struct core *c, const struct function_state *f,
                   char out[REASON_BYTES_MAX]);

#endif
