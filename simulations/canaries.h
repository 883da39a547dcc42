/* Canary releases in the simulation: the revisions that are released, the checks that watch them in
 * every run, and the feature `canaries`.
 *
 *   - A canary gets at most its step's share and one more invocation, and none after its end.
 *   - The leader's move is committed only on the state that it was decided on.
 *   - The leader promotes only after the last step, and never a held or a bad revision.
 *   - A durable attempt that fails on a canary uses up no retry.
 *   - Once the faults are over, each release that is not held ends.
 *
 * Thread: one. */
#ifndef SIMULATIONS_CANARIES_H
#define SIMULATIONS_CANARIES_H

#include "simulations/schedulers.h"

#define CANARY_ERROR "the canary raised an error"

struct canaries *canaries_new(void);
void canaries_free(struct canaries *k);

/* Gives a deploy of that version its steps, if it is released as a canary. */
void canaries_steps(uint32_t version, struct command_deploy *d);
/* Adds the feature's steps to the operator's. */
void canaries_plan(struct world *w);
/* Whether a release is open that the leader will end by itself. bad: only one of a bad revision. */
bool canaries_open(const struct world *w, bool bad);

/* The core sends a message, and proposes a command; both before tamper.h. */
void canaries_sent(const struct scheduler *s, const struct message *m);
void canaries_proposed(const struct scheduler *s, const struct command *cmd);
/* The command is about to be applied. */
void canaries_applies(const struct scheduler *s, const struct command *cmd);
/* The deliberate bugs. May change the command, or propose another. */
void canaries_tamper(struct scheduler *s, struct command *cmd);

#endif
