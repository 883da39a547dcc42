/* An invocation of a command: a process group, its three pipes, and their end.
 *
 *     job_start -> job_write, job_read_output, job_read_error as poll says
 *               -> job_exited -> job_result, job_close
 *     A job that streams gives its output by job_item, and has its result once job_is_done.
 *     job_stop, job_kill at any time before the exit: the first reason given wins over how the
 *     process ended. After job_stop the rest of the group has the same time as its leader: when
 *     that
 *     exits earlier, job_linger comes before job_exited.
 *
 * Thread: the only one. */
#ifndef AGENT_RUNNERS_COMMAND_JOB_H
#define AGENT_RUNNERS_COMMAND_JOB_H

#include "agent/runners/command/ends.h"
#include "agent/runners/part_transfer.h"
#include "common/runner/runner_frames.h"

#include <sys/types.h>

enum {
    JOB_TEXT_BYTES_MAX = 4096,
    JOB_EXIT_FINAL = 100, /* by which a command says that another attempt would fail as well */
};

struct command_job {
    uint64_t id;
    pid_t pid; /* also the process group; 0: the job is not in use */
    int input_fd;
    int output_fd;
    int error_fd;
    struct buffer input;
    size_t written;
    struct buffer output;
    bool streams;
    uint64_t output_bytes; /* in all */
    size_t sent;           /* of the output, as items */
    struct item_flow flow;
    struct part_transfer parts;
    struct ends errors;      /* of standard error */
    uint64_t deadline_ms;    /* of the monotonic clock; UINT64_MAX: none */
    uint64_t kill_ms;        /* when it is killed that was told to end; UINT64_MAX: it was not */
    enum status_code killed; /* why we ended it; OK: we did not */
    bool lingers;            /* its leader has exited and is reaped, the rest may still end */
    bool exited;             /* pid is no process group any more */
    bool is_stored;          /* it has exited, and no part of its output is still to be stored */
    int wait_status;         /* once it has exited */
    char text[JOB_TEXT_BYTES_MAX];
};

/* Starts argv with envp in a process group of its own. FAILED when the program cannot be executed,
 * LIMIT when the machine has no room; the message is for the caller of the function. *j is then not
 * in use. */
struct status job_start(struct command_job *j, const struct runner_frame *invoke, char **argv,
                        char **envp, struct errmsg *msg);

/* Writes what can be written without waiting. A pipe that ended is closed and its descriptor
 * becomes -1. */
void job_write(struct command_job *j);
/* Reads at most one chunk, so that one busy process does not hold up the others; false when there
 * is nothing now. */
bool job_read_output(struct command_job *j);
bool job_read_error(struct command_job *j);
/* False while output waits for credit: the pipe then fills, and the process waits. */
bool job_wants_output(const struct command_job *j);
/* Takes the next ITEM that the credit allows; it borrows from the job. False: there is none. */
bool job_item(struct command_job *j, struct runner_frame *out);

/* False while the next part of the input is on its way. */
bool job_has_input(const struct command_job *j);
/* Moves the parts of a large input and output, and takes the next ASK that is due; it borrows from
 * the job. False: there is none. */
bool job_ask(struct command_job *j, uint64_t now_ms, struct runner_frame *out);

/* Tells the process group to end: SIGTERM, and SIGKILL at kill_ms by whoever looks at that. The
 * first reason and time are kept. */
void job_stop(struct command_job *j, enum status_code why, uint64_t kill_ms);
/* Kills the process group; the first reason is kept. */
void job_kill(struct command_job *j, enum status_code why);

/* The process has exited as it was told to, and is about to be reaped; others of its group may
 * still tidy up. */
void job_linger(struct command_job *j, int wait_status);
/* Whether nothing of the group is left. */
bool job_is_empty(const struct command_job *j);

/* The process has ended: ends the rest of its group too and takes what is still in its pipes. Call
 * it before the process is reaped, so that its number still means this group; a job that lingers
 * has been reaped, and its number stands for the group while something is in it. */
void job_exited(struct command_job *j, int wait_status);

/* Whether the job has exited, and no output waits for credit. */
bool job_is_done(const struct command_job *j);
/* The RESULT of a job that is done; borrows from it. */
struct runner_frame job_result(struct command_job *j);
void job_close(struct command_job *j);

#endif
