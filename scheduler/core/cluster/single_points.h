/* The single points of failure: what the cluster would lose with one machine. Only connected
 * daemons count, so the answer is about the next loss. What a node pool replaces is left out.
 *
 * Thread: the core's, on the leader; no state. */
#ifndef SCHEDULER_CORE_CLUSTER_SINGLE_POINTS_H
#define SCHEDULER_CORE_CLUSTER_SINGLE_POINTS_H

#include "scheduler/core/base/answer_table.h"

enum {
    SINGLE_POINTS_TEXT_BYTES = 200,
    /* The search for functions that depend on one machine ends after so many nodes in all. */
    SINGLE_POINTS_CHECKS_MAX = 1 << 20,
};

struct connected_daemon {
    enum role role;
    const char *name;
    uint64_t machine;    /* as in its hello; 0: its address stands for the machine */
    const char *address; /* HOST:PORT */
    bool votes, has_ca_key;
};

/* What only the edge knows. A machine gets the name of its first daemon. */
struct machine_facts {
    const struct connected_daemon *daemons;
    size_t daemons_count;
    size_t voters;                 /* also those that are not connected */
    const char *backups_scheduler; /* whose own disk has the newest backup; may be NULL */
    const char *backups_server;    /* HOST or HOST:PORT that stores the backups; may be NULL */
};

struct single_point {
    const char *kind, *machine;
    const char *what;  /* as in "only MACHINE has WHAT" */
    const char *brief; /* the same without names that some users may not see */
    const char *remedy;
    struct single_point *prev, *next;
};

/* Returns the list in the arena, machine by machine. A cluster on one machine has a single entry,
 * of the kind "everything". */
const struct single_point *single_points_find(const struct core *c,
                                              const struct machine_facts *facts, struct arena *a);
/* Adds a row for each entry. */
void single_points_put(const struct single_point *list, struct table *t);
/* Writes "KIND=MACHINE,KIND=MACHINE", with as many entries as fit. */
void single_points_name(const struct single_point *list, char *out, size_t size);
/* Writes a clause such as "only h1 has the gateway and the backups"; "" for an empty list. */
void single_points_describe(const struct single_point *list, char out[SINGLE_POINTS_TEXT_BYTES]);

#endif
