/* Runs one check in a cell, which the instance table starts exactly as it starts a function's.
 *
 *     check_cell_start -> ready -> the steps as an invocation -> result: decided -> killed -> ended
 *
 * A failed start, an early exit and the deadline decide the check too. The owner passes on the
 * table's events and the time, and reads `decided` and `alive`. A cell whose driver hangs may stay
 * alive long after its check is decided.
 *
 * Thread: the loop's. */
#ifndef AGENT_CHECK_CHECK_CELL_H
#define AGENT_CHECK_CHECK_CELL_H

#include "agent/check/check_result.h"
#include "agent/instance/instance_table.h"

enum { CHECK_CELL_MS_DEFAULT = 60 * 1000 };

struct check_order {
    /* The steps of skep-check, borrowed until the check is decided. NULL: only start the command
     * runner, which is static and so runs in any root. */
    const char *steps;
    struct instance_own own; /* its code is the directory of the runners */
    bool writable_root;      /* on own.root */
    bool with_children;      /* see CHECK_CHILDREN_VARIABLE */
    struct text *gpus;
    size_t gpus_count;
    uint32_t timeout_ms;
};

/* Begins as zeros. */
struct check_cell {
    struct instance_table *table;
    struct id128 id;
    const char *steps;
    uint32_t timeout_ms;
    uint64_t deadline_us;
    bool park; /* the owner takes a snapshot, and then decides the check */
    bool alive, decided;
    struct check_result result;
};

/* The cell must not be alive. */
void check_cell_start(struct check_cell *c, struct instance_table *table,
                      const struct check_order *order, uint64_t now_us);
/* Fails the check if its deadline has passed. */
void check_cell_tick(struct check_cell *c, uint64_t now_us);
/* Decides the check unless it is decided, and kills the cell. */
void check_cell_decide(struct check_cell *c, bool passed, const char *line);

/* Whether the table's event is about this cell. */
bool check_cell_is(const struct check_cell *c, struct id128 instance);
void check_cell_ready(struct check_cell *c);
void check_cell_result(struct check_cell *c, const struct result *r);
void check_cell_ended(struct check_cell *c, const char *message);

#endif
