/* What agents have of memory snapshots, several of them on one loop, without cells: a snapshot is
 * whatever two files hold.
 *
 * Thread: the test's, which runs the loop. */
#ifndef TESTS_COMPONENT_SNAPSHOT_NODES_H
#define TESTS_COMPONENT_SNAPSHOT_NODES_H

#include "agent/snapshot/snapshots.h"
#include "tests/unit/snapshot/kit.h"

enum { NODES_WAIT_MS = 30 * 1000 };

/* Of all nodes, in their folder. */
#define NODES_LIBRARY "root/usr/lib/library.so"

struct nodes {
    uv_loop_t loop;
    uv_timer_t deadline;
    bool late;
    struct folder folder;
    char runners[PATH_BYTES], root[PATH_BYTES];
    struct function_spec spec;
    struct start start;   /* of the function that all tests are about */
    uint64_t memory_max;  /* for what is open on one node; 0: 64 MiB */
    bool runsc;           /* what is made has the state of an image of runsc */
    const char *identity; /* of instances with a writable root; NULL: the root is read-only */
};

struct node {
    struct nodes *all;
    char data[PATH_BYTES];
    struct snapshots *snapshots;
};

void nodes_open(struct nodes *n);
/* After all nodes; checks that the loop is empty. */
void nodes_close(struct nodes *n);

/* secret: the number of the cluster's data key; 0: there is no cluster key. */
void node_open(struct nodes *all, struct node *n, const char *name, unsigned secret);
void node_close(struct node *n);
/* A new agent of the same node, once all that the one before was at is done. Nothing else may be
 * open on the loop. */
void node_restart(struct node *n, unsigned secret);
/* After snapshots_making: a snapshot with that memory (which stays the caller's) is offered, and on
 * its way to the disk. */
void node_put(struct node *n, int memory_fd);
/* Makes one, and waits until all that the node has are on the disk. */
void node_make(struct node *n, int memory_fd);
/* What a start gets: a restore from this memory, or (memory_fd -1) a cold start for that reason. */
void node_expect(struct node *n, int memory_fd, const char *why);

/* Runs the loop until the condition is true; fails the test after NODES_WAIT_MS. */
#define NODES_UNTIL(n, condition)                                                                  \
    do {                                                                                           \
        nodes_deadline_start(n);                                                                   \
        while (!(condition)) {                                                                     \
            assert_false((n)->late);                                                               \
            (void)uv_run(&(n)->loop, UV_RUN_ONCE);                                                 \
        }                                                                                          \
        (void)uv_timer_stop(&(n)->deadline);                                                       \
    } while (0)
void nodes_deadline_start(struct nodes *n);

#endif
