/* One verdict for all functions of a release. Each round it asks release_rule.h about each of them,
 * and proposes the next move: on, if all may go on, and back, if one must. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_MOVES_H
#define SCHEDULER_CORE_RELEASES_RELEASE_MOVES_H

#include "scheduler/core/base/parts.h"

/* Called each round for a function with a canary. */
void release_moves_tick(struct core *c, struct core_time now, struct function_state *f);
/* Fills in the name, the ID and the figures of a move that ends f's release with that state, and
 * whether it is gradual. The lists are in the arena. */
void release_moves_end(const struct function_state *f, uint32_t state, struct arena *a,
                       struct command_release_move *m);
/* Whether f's open release is staged, and one of its trials needs the capacity of a builder. */
bool release_moves_await_builder(struct core_time now, const struct function_state *f);
/* What the function's open release waits for. */
void release_moves_explain(const struct core *c, struct core_time now,
                           const struct function_state *f, char out[REASON_BYTES_MAX]);

#endif
