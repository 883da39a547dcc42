/* The processes of a cell, all standing still: process 1 and all that came from it.
 *
 * Thread: one (ptrace binds a traced thread to the thread that traces it). */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_TREE_H
#define AGENT_SNAPSHOT_CHECKPOINT_TREE_H

#include "agent/snapshot/checkpoint/frozen.h"
#include "agent/snapshot/checkpoint/maps.h"
#include "agent/snapshot/format/state.h"

struct tree_process {
    pid_t pid; /* in this program's namespace; the draft's header has the number inside */
    char name[SNAPSHOT_NAME_BYTES];
    struct frozen frozen;        /* without threads when the process has ended */
    struct maps maps;            /* the caller opens them */
    struct snapshot_draft draft; /* its part of the state */
};

struct tree {
    struct tree_process *items; /* by number inside; process 1 first */
    size_t count;
    size_t capacity;
};

/* Stops all threads of process pid and of all its descendants; a child that is born meanwhile is
 * stopped, too. Fills in the headers' numbers, parents, sessions and groups. UNSUPPORTED names a
 * relation that cannot be made again. Errors of frozen_open. Close it in every case. */
struct status tree_open(struct tree *t, pid_t pid, struct errmsg *msg);

/* Lets all processes go on; their drafts stay. */
void tree_release(struct tree *t);
/* Releases the processes, if need be, and frees the rest. Safe on zeroed memory. */
void tree_close(struct tree *t);

/* Names the process in msg, unless it is process 1; returns s. */
struct status tree_blame(const struct tree_process *p, struct status s, struct errmsg *msg);

static inline bool tree_has_ended(const struct tree_process *p)
{
    return p->frozen.count == 0;
}

#endif
