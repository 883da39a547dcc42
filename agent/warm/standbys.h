/* Standby instances: restored instances that wait, so that the next start of a function in use
 * finds a process that needs nothing but its random numbers. This module decides how many there are
 * of which function; instance_table.h makes them and hands them out.
 *
 * A function has one from its first start on, more (each_max) while starts come faster than
 * instances are made, and none once it was not started for STANDBY_IDLE_MS. A plan of the leader
 * replaces that time. Each costs the memory that it has changed, 1 MB or so of a Python process,
 * and ends when the node runs short. Under gVisor each has all of its memory for itself: a function
 * has one at most, and only where there is room for it.
 *
 * Thread: the loop's. */
#ifndef AGENT_WARM_STANDBYS_H
#define AGENT_WARM_STANDBYS_H

#include "agent/instance/instance_table.h"
#include "agent/snapshot/snapshots.h"

enum {
    STANDBYS_MAX = 64, /* of a node */
    /* from a start to the making of the next instance: the start comes first */
    STANDBY_DELAY_MS = 5,
    STANDBY_LOOK_MS = 5000,
    STANDBY_DOUBLINGS_MAX = 6, /* of the pause after standby instances that end too soon */
    STANDBY_IDLE_MS = 5 * 60 * 1000,
    STANDBY_PLANNED_LOOK_MS = 500,
    STANDBY_PLAN_WAIT_MS = 24 * 3600 * 1000,
};
constexpr uint64_t STANDBY_MEMORY_LEFT_BYTES = UINT64_C(256) << 20;

struct standbys;

struct standbys_config {
    uv_loop_t *loop;
    struct instance_table *instances;
    struct snapshots *snapshots;
    uint32_t each_max; /* of a function */
    void *data;
    /* Bytes of memory that the machine has left. */
    uint64_t (*memory_left)(void *data);
};

/* Opens the module. NOMEM. */
struct status standbys_open(struct standbys **out, const struct standbys_config *config);
/* Ends all standby instances. `closed` is called from the loop, once the module is freed. Call it
 * before the instances' close. */
void standbys_close(struct standbys *t, void (*closed)(void *data), void *data);

/* Called for every start before instance_table_start: a standby instance becomes the instance.
 * False: there is none. */
bool standbys_take(struct standbys *t, const struct start *s);
/* Called when an instance of that start is ready. missed: it was restored, and there was no standby
 * instance. */
void standbys_started(struct standbys *t, const struct start *s, bool missed);
/* Makes missing standby instances soon, instead of at the next periodic check. */
void standbys_look(struct standbys *t);
/* Takes the leader's plan for when the revision has standby instances. */
void standbys_keep(struct standbys *t, const struct snapshot_keep *m);

#endif
