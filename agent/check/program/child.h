/* A child process of skep-check that is part of its snapshot, like a worker of a model server. It
 * does one piece of work before the snapshot, and another when it is asked after the restore.
 *
 * Thread: one. */
#ifndef AGENT_CHECK_PROGRAM_CHILD_H
#define AGENT_CHECK_PROGRAM_CHILD_H

#include "common/status.h"

struct steps;

struct check_child {
    const char *name; /* for people */
    struct status (*before)(struct steps *s, struct errmsg *msg);
    struct status (*after)(struct steps *s, struct errmsg *msg); /* NULL: it only answers */
    int fd; /* the socket to the process, once it is started */
};

/* Forks, and waits until `before` has run on the child's copy of the steps. CUDA does not work in a
 * child that is forked after cuInit. FAILED. */
struct status child_start(struct check_child *c, struct steps *s, struct errmsg *msg);
/* Waits until `after` has run. FAILED. */
struct status child_ask(const struct check_child *c, struct errmsg *msg);

#endif
