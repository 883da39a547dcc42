/* What goes wrong: each fault is a row of a table, drawn at random times while the load runs, and
 * all of it heals at the end.
 *
 * Thread: one. */
#ifndef SIMULATIONS_FAULTS_H
#define SIMULATIONS_FAULTS_H

#include "simulations/world.h"

/* All schedulers and nodes lose their power at once, and come back one by one. */
void faults_power(struct world *w, void *data, uint64_t arg);
/* Plans the feature's faults that happen at random times, if it has any. */
void faults_plan(struct world *w, enum feature feature);
/* These two begin a fault that lasts until faults_heal. */
void faults_packet_loss(struct world *w);
void faults_resets(struct world *w);
/* Plans the feature `freezes`. */
void faults_freezes(struct world *w);
/* Everything works again, and everybody who died is started. */
void faults_heal(struct world *w);
/* Every disk at its normal speed. */
void faults_disks(struct world *w);

#endif
