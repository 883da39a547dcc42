/* The fault "a majority restarts with empty disks", on bare replicas with the daemon's rules
 * (scheduler/replica/log_origin.h). A run:
 *
 *   1. 3 or 5 members bootstrap at different times, under crashes and partitions, or start on
 *      logs that were stored without IDs. All must end with one ID.
 *   2. One member returns with an empty disk, and must catch up.
 *   3. A majority restarts with empty disks, several times, and accepts commands if it can. The
 *      survivors are running, cut off or down, and then return. They must take no such command.
 *   4. A survivor is recovered, and the others are wiped and added. All must have its commands.
 *
 * Same options, same run. Thread: one. */
#ifndef SIMULATIONS_RAFT_LOST_DISKS_H
#define SIMULATIONS_RAFT_LOST_DISKS_H

#include <stdint.h>
#include <stdio.h>

struct lost_disks_options {
    uint64_t seed;
    bool unguarded; /* from step 3 on every message passes, to show that the checks can fail */
    FILE *trace;    /* NULL: none */
};

struct lost_disks_result {
    char failure[200]; /* empty: none */
    uint64_t commands, leaders, virtual_ms;
    bool second_bootstrap; /* the empty majority has accepted commands */
};

void lost_disks_run(const struct lost_disks_options *options, struct lost_disks_result *out);

#endif
