/* The deliberate bugs of the scenario `contention`. They change what the leader or an agent
 * receives, or the leader's soft state, while the ledger keeps the truth. */
#ifndef SIMULATIONS_CONTENTION_BUGS_H
#define SIMULATIONS_CONTENTION_BUGS_H

#include "simulations/contention_ledger.h"

/* The invariant that must find the bug; INVARIANT_ALL for the bugs of other scenarios. */
enum invariant contention_bug_invariant(enum simulation_bug bug);
/* A changed deploy points to *spec. */
void contention_bug_command(enum simulation_bug bug, struct command *cmd,
                            struct function_spec *spec);
void contention_bug_order(enum simulation_bug bug, const struct ledger *l, size_t node,
                          struct message *m);
void contention_bug_report(enum simulation_bug bug, struct message *m);
void contention_bug_tick(enum simulation_bug bug, const struct ledger *l);

#endif
