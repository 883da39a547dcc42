/* A process of a sandbox, with the input that it has not read and the output that its caller has
 * not acknowledged. Requests name offsets, so a repeated request changes nothing.
 *
 *     running -> exited: its output so far is kept -> delivered: a response has told of the exit
 *
 * What its children write after the exit is read and dropped, so that they can go on.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_PROCESS_H
#define AGENT_RUNNERS_EXEC_PROCESS_H

#include "agent/cell/common/logmask.h"
#include "agent/runners/exec/launch.h"

#include <poll.h>

enum {
    PROCESS_INPUT_BYTES_MAX = 2 << 20,
    PROCESS_OUTPUT_BYTES_MAX = 4 << 20,  /* of each stream, at which the process blocks */
    PROCESS_OUTPUT_BYTES_MIN = 64 << 10, /* the same while the runner is short of memory */
};

struct process_stream {
    int fd; /* -1: closed */
    struct buffer bytes;
    uint64_t offset;     /* of the first of those bytes */
    struct logmask mask; /* of an output; its offsets count the masked bytes */
};

struct process {
    char key[EXEC_KEY_BYTES_MAX + 1];
    pid_t pid;
    int terminal; /* as in struct launch */
    struct process_stream in, out, err;
    size_t written;       /* of in.bytes */
    uint64_t deadline_ms; /* UINT64_MAX: none */
    uint64_t eof_due_ms, signals;
    uint32_t code, signal;
    size_t output_bytes_max;
    uint64_t kills_before; /* memory_kills_count at its start */
    char out_of_memory[WORKSTATION_REASON_BYTES];
    bool killed; /* by its caller or its timeout */
    bool drops, attached;
    bool is_entry; /* its exit is still to be reported to the agent */
    bool eof;      /* all input has arrived */
    bool exited, timed_out, delivered;
    struct process *prev, *next;
};

/* Takes the descriptors of l. NULL: out of memory. */
struct process *process_new(const struct exec_message *m, const struct launch *l, uint64_t now_ms);
void process_free(struct process *p);

/* Takes the input, the acknowledgement, the size and the signal of a request. False: the request's
 * offsets are beyond what the process has seen. */
bool process_apply(struct process *p, const struct exec_message *m);
/* Whether the request need not wait longer. Only the size of its data is read. */
bool process_has_news(const struct process *p, const struct exec_message *m);
/* Appends the response to the request. NOMEM. */
struct status process_respond(struct process *p, const struct exec_message *m, struct buffer *out);
/* Appends the last response of a process that has exited: the end of its unacknowledged output, in
 * at most bytes_max bytes. NOMEM. */
struct status process_respond_last(const struct process *p, size_t bytes_max, struct buffer *out);

/* Fills in what to wait for, and then handles what has happened. */
void process_poll(const struct process *p, struct pollfd fds[LAUNCH_FDS]);
void process_serve(struct process *p, const struct pollfd fds[LAUNCH_FDS]);
/* Kills the process group if its time is over, and ends a terminal's input. Returns when to call
 * again; UINT64_MAX: only after an event. */
uint64_t process_tick(struct process *p, uint64_t now_ms);
/* Called with the status of waitpid. */
void process_exited(struct process *p, int wait_status);

/* Whether it runs, or a child of it still has its pipes. */
bool process_is_open(const struct process *p);
size_t process_memory_bytes(const struct process *p);
void process_drop_output(struct process *p);

#endif
