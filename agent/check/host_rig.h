/* What the checks of `skep host check` run on: an instance table and a GPU reader of their own, in
 * a temporary directory. Each function runs the event loop until it has a result. After SIGINT,
 * SIGTERM or SIGHUP, each returns at once with a failure.
 *
 * Thread: the process's main thread. */
#ifndef AGENT_CHECK_HOST_RIG_H
#define AGENT_CHECK_HOST_RIG_H

#include "agent/check/check_cell.h"
#include "agent/check/host_check.h"

#include <limits.h>

enum { HOST_RIG_SIGNALS = 3, HOST_RIG_DIRECTORY_BYTES = 256 };

#define HOST_RIG_FIX_REPORT "report this as a bug, with the output of skep host check -o json"

struct host_rig {
    const struct host_check_options *options;
    uv_loop_t loop;
    uv_timer_t pulse;
    uv_signal_t signals[HOST_RIG_SIGNALS];
    bool interrupted;
    char directory[HOST_RIG_DIRECTORY_BYTES];
    char node[32];
    struct agent_gpus *gpus;
    struct instance_table *table;
    struct check_cell cell;
    int parked_pid;       /* of the cell, while it waits for its snapshot */
    char image[PATH_MAX]; /* the mounted test image; empty: there is none */
    json_t *checks;       /* the rows of the report */
};

/* Call host_rig_close in any case. IO, NOMEM, and the errors of instance_table_open. */
struct status host_rig_open(struct host_rig *rig, const struct host_check_options *options,
                            json_t *checks, struct errmsg *msg);
void host_rig_close(struct host_rig *rig);

/* Runs the loop until its next event, for some milliseconds at most. Returns the time in µs. */
uint64_t host_rig_turn(struct host_rig *rig);

/* Runs a check in a cell. The rig fills in the order's code and timeout. */
void host_rig_cell(struct host_rig *rig, struct check_order order, struct check_result *out);
/* All zeros: a snapshot without a GPU. */
struct snapshot_check {
    struct text *gpu;   /* the device whose memory the snapshot includes */
    bool with_children; /* as in struct check_order */
    /* Another device to restore to, and the first as parked_write describes it. */
    struct text *moves_to;
    const char *gpus_made;
};
/* Takes a snapshot of skep-check, restores it in another cell, and compares its memory. */
void host_rig_snapshot(struct host_rig *rig, struct snapshot_check wanted,
                       struct check_result *out);
/* Runs a program from PATH on the host. It passes with exit code 0, and the result is its last
 * line. variables: KEY=VALUE texts that override our environment. Both lists end with NULL. files:
 * its descriptors 3 and 4. The last two may be NULL. */
void host_rig_program(struct host_rig *rig, const char *const *argv, const char *const *variables,
                      const struct cell_restore *files, struct check_result *out);

/* What a check that has not passed is reported as. Only a failure makes the command fail. */
enum host_verdict { HOST_FAILED, HOST_WARNING, HOST_SKIPPED };

/* Adds a row to the report. gpu: the device's index, or "". */
void host_rig_report(struct host_rig *rig, const char *check, const char *gpu,
                     enum host_verdict verdict, const struct check_result *r);
/* Adds the row of a check that has not passed, from a line as in check_result_set. */
void host_rig_note(struct host_rig *rig, const char *check, const char *gpu,
                   enum host_verdict verdict, const char *line);

#endif
