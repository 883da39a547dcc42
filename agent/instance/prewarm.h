/* Blank cells (agent/cell/common/cell.h), made ahead, so that a start only has to say which
 * instance a cell becomes.
 *
 * A blank cell is made for one kind of cell; the pool makes the kinds that were asked for last. The
 * pool makes one cell at a time, a moment after the last start, from the loop. A blank cell holds
 * some files of the node as they were when it was made (/etc/ld.so.cache), so it gives way to
 * another one after a while. Blank cells end with their agent.
 *
 * Life: prewarm_open -> prewarm_take... -> prewarm_close -> closed from the loop.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_PREWARM_H
#define AGENT_INSTANCE_PREWARM_H

#include "agent/cell/common/cell_client.h"

#include <uv.h>

enum {
    PREWARM_REFILL_MS = 2,      /* from the last blank cell to the next one */
    PREWARM_START_MS = 20,      /* from a start to the next one, while others wait */
    PREWARM_AGE_MS = 50 * 1000, /* of a blank cell: docs/guides/cold-starts.md promises a minute */
    PREWARM_RETRY_MS = 10000,   /* after a blank cell that could not be made */
    PREWARM_END_MS = 2000,      /* the loop waits so long for blank cells to end, at the most */
    PREWARM_CGROUP_BYTES = 256, /* of a group's path */
};

/* The kind of cell that a start needs. */
struct prewarm_kind {
    const char *root;
    bool resolves; /* with the node's resolver in its files */
    bool has_net;  /* its network namespace is given a network before it begins */
};

/* One blank cell: pid 0: none. */
struct prewarmed_cell {
    struct cell_process process;
    struct cell_client client;
    uint32_t uid;
    char cgroup[PREWARM_CGROUP_BYTES];
    char root[CELL_STRING_BYTES_MAX];
    bool resolves;
};

struct prewarm;

/* Texts are borrowed for the life of the pool. */
struct prewarm_config {
    uv_loop_t *loop;
    const char *program; /* skep-cell */
    const char *root;    /* of the first ones */
    size_t count;        /* CONFIG_CELLS_PREWARMED_MAX at most; 0: a pool that never has one */
    uint64_t age_ms;     /* a blank cell waits so long; 0: for ever */
    const char *cgroups; /* the group in which theirs are made, "skep/NODE"; "": without */
    void *data;
    /* Describes a cell of this kind: fills in the specification, with the pool's mounts (as many as
     * mounts_count says there is room for) and a user that nobody has. */
    struct status (*describe)(void *data, const struct prewarm_kind *kind, struct cell_spec *spec,
                              struct errmsg *msg);
};

struct prewarm_counts {
    uint64_t blank;  /* cells that wait */
    uint64_t taken;  /* starts that took a cell */
    uint64_t missed; /* starts that found no cell */
};

/* Opens the pool, and removes the control groups of blank cells that a former agent left. NOMEM. */
NODISCARD struct status prewarm_open(struct prewarm **out, const struct prewarm_config *config,
                                     struct errmsg *msg);
/* Takes a blank cell of this kind. The caller owns it: begin it, or call prewarmed_cell_end. False
 * when there is none. */
bool prewarm_take(struct prewarm *p, const struct prewarm_kind *kind, struct prewarmed_cell *out);
bool prewarm_has_uid(const struct prewarm *p, uint32_t uid);
void prewarm_count(const struct prewarm *p, struct prewarm_counts *out);
/* Ends all blank cells; closed comes from the loop, the pool is gone then. */
void prewarm_close(struct prewarm *p, void (*closed)(void *data), void *data);

/* Returns a descriptor of the network namespace that the cell has made for itself; -1: not made
 * yet. */
int prewarmed_cell_netns(const struct prewarmed_cell *c);
/* Ends a blank cell and waits for it. Safe on zeroed memory and twice. */
void prewarmed_cell_end(struct prewarmed_cell *c);

#endif
