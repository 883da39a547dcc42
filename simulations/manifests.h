/* The feature `manifests`: the drawn functions of one namespace share a manifest, and an operator
 * releases good and bad versions of it. Half of the versions have a new contract, and a parent
 * fails on the result of a child with another contract. The other versions may leave a function
 * unchanged, so a revision belongs to a set of versions, which is a mask of bits.
 *
 * The invariant `releases`, which also holds during faults:
 *
 *   - After each command, the current revisions belong to one version.
 *   - The invocations of a tree belong to one version, unless a rolling update is going on.
 *   - The leader does not promote a version whose failures it has seen.
 *
 * Thread: one. */
#ifndef SIMULATIONS_MANIFESTS_H
#define SIMULATIONS_MANIFESTS_H

#include "simulations/functions.h"

struct instance_run;
struct scheduler;

/* NULL without the feature. Free it with mem_free. */
struct manifests *manifests_new(const struct world *w);
void manifests_plan(struct world *w);

/* These also work without the feature. */
/* The versions that have this revision; all of them for a function outside the manifest. */
uint32_t manifests_versions(const struct world *w, const struct function *f,
                            const struct digest *revision);
/* From 1; 0 for a function outside the manifest. */
uint32_t manifests_contract(const struct instance_run *i);
/* The run gets the result of a child that was first asked for at asked_us, and whose tree has run
 * on these versions. Returns false if their contracts differ. */
bool manifests_join(struct run *r, uint32_t versions, uint64_t asked_us, bool own_key);
/* Whether the run's requests may be refused, because its tree is on a canary that is given up. */
bool manifests_may_refuse(const struct world *w, const struct run *r);
/* Whether the run has been on a canary that is not promoted, and whether it is certainly not on the
 * side of the open release. */
bool manifests_is_canary(const struct world *w, const struct run *r);
bool manifests_is_old(const struct world *w, const struct run *r);
/* A handler has failed because its revision is bad. */
void manifests_failed(struct world *w, const struct instance_run *i);
/* The scheduler has applied the command. */
void manifests_applied(const struct scheduler *s, const struct command *cmd);

#endif
