/* Schedulers of different versions: what each reads, what the others know of it, and who lets whom
 * in, as scheduler/server/members/member_versions.c does it by their hellos.
 *
 * Thread: one. */
#ifndef SIMULATIONS_VERSIONS_H
#define SIMULATIONS_VERSIONS_H

#include "simulations/schedulers.h"

/* Tells the core what the members read, as far as this scheduler knows. */
void versions_tell(struct scheduler *s);
/* Would the two have a connection, by what they read? */
bool versions_meet(const struct scheduler *a, const struct scheduler *b);
/* Does s know the other one as connected, and reading so much? */
bool versions_knows(const struct scheduler *s, const struct scheduler *other, uint32_t reads);
/* A command is about to go into the log: nobody may be asked to read more than he can. */
void versions_check(const struct scheduler *s, const struct command *c);
/* The operators' plan: all are upgraded, one goes back in between; then the version rises, asked
 * for or by itself; then an earlier program comes back. */
void versions_plan(struct world *w);

#endif
