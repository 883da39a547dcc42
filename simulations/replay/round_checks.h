/* Debug and sanitizer builds call core_check after each of the leader's rounds. The check walks
 * every stored invocation, so an hour's replay would take about an hour. These builds link with
 * --wrap=core_check, which lets a replay check at longer intervals. Other simulations keep every
 * check.
 *
 * Thread: the main one. */
#ifndef SIMULATIONS_REPLAY_ROUND_CHECKS_H
#define SIMULATIONS_REPLAY_ROUND_CHECKS_H

#include "scheduler/core/core.h"

/* core_tick without the check of its round. */
void round_checks_tick_unchecked(struct core *c, struct core_time now);

#endif
