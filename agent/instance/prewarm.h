/* Pre-warmed cells, so that a start only has to say which instance a cell becomes. The protocol of
 * skep-cell calls them blank cells (agent/cell/common/cell.h).
 *
 * A pre-warmed cell fits one kind of start, and this module prepares the kinds that were requested
 * last. It creates one cell at a time, from the loop, shortly after the last start. A pre-warmed
 * cell holds some files of the node as they were at its creation (/etc/ld.so.cache), so it is
 * replaced after a while. Pre-warmed cells exit with their agent.
 *
 * Life: prewarm_open -> prewarm_take... -> prewarm_close -> closed from the loop.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_PREWARM_H
#define AGENT_INSTANCE_PREWARM_H

#include "agent/cell/common/cell_client.h"

#include <uv.h>

enum {
    PREWARM_REFILL_MS = 2,      /* between the creation of two cells */
    PREWARM_START_MS = 20,      /* from a start to the next one, while others wait */
    PREWARM_AGE_MS = 50 * 1000, /* of a cell: docs/guides/cold-starts.md promises a minute */
    PREWARM_RETRY_MS = 10000,   /* after a failure to create a cell */
    PREWARM_END_MS = 2000,      /* the loop waits at most this long for cells to exit */
    PREWARM_CGROUP_BYTES = 256, /* of a group's path */
};

/* The kind of cell that a start needs. */
struct prewarm_kind {
    const char *root;
    bool resolves; /* with the node's resolver in its files */
    bool has_net;  /* its network namespace is given a network before it begins */
    bool writable_root;
};

/* One pre-warmed cell, or none if its pid is 0. */
struct prewarmed_cell {
    struct cell_process process;
    struct cell_client client;
    uint32_t uid;
    char cgroup[PREWARM_CGROUP_BYTES];
    char root[CELL_STRING_BYTES_MAX];
    bool resolves;
    bool writable_root;
};

struct prewarm;

/* Texts are borrowed until the module is closed. */
struct prewarm_config {
    uv_loop_t *loop;
    const char *program; /* skep-cell */
    const char *root;    /* of the first ones */
    size_t count;        /* CONFIG_CELLS_PREWARMED_MAX at most; 0: no cell is pre-warmed */
    uint64_t age_ms;     /* a cell is replaced at this age; 0: never */
    const char *cgroups; /* the group in which theirs are made, below "skep/NODE"; "": without */
    /* the agent's data directory, which tells its cgroups from another agent's */
    const char *owner;
    void *data;
    /* Describes a cell of this kind: fills in the specification, whose array of mounts has
     * mounts_count entries, and picks an unused user ID. */
    struct status (*describe)(void *data, const struct prewarm_kind *kind, struct cell_spec *spec,
                              struct errmsg *msg);
};

struct prewarm_counts {
    uint64_t blank;  /* cells that wait */
    uint64_t taken;  /* starts that took a cell */
    uint64_t missed; /* starts that found no cell */
};

/* Also removes the cgroups of pre-warmed cells that a former agent left. NOMEM. */
struct status prewarm_open(struct prewarm **out, const struct prewarm_config *config,
                           struct errmsg *msg);
/* Takes a pre-warmed cell of this kind. The caller owns it: begin it, or call prewarmed_cell_end.
 * False when there is none. */
bool prewarm_take(struct prewarm *p, const struct prewarm_kind *kind, struct prewarmed_cell *out);
/* Stops the cells with that root (NULL: all), and makes no more until a start asks for it. */
void prewarm_drop(struct prewarm *p, const char *root);
bool prewarm_has_uid(const struct prewarm *p, uint32_t uid);
void prewarm_count(const struct prewarm *p, struct prewarm_counts *out);
/* Stops all pre-warmed cells. `closed` is called from the loop, once the module is freed. */
void prewarm_close(struct prewarm *p, void (*closed)(void *data), void *data);

/* Returns a descriptor of the network namespace that the cell has made for itself; -1: not made
 * yet. */
int prewarmed_cell_netns(const struct prewarmed_cell *c);
/* Stops a pre-warmed cell and waits for it. Safe on zeroed memory and twice. */
void prewarmed_cell_end(struct prewarmed_cell *c);

#endif
