/* The agent's side of a cell: starts it, connects to it, commands it, receives its events, and
 * judges whether the skep-cell of a folder still lives. The module has no loop: the caller polls
 * the descriptors.
 *
 * Life: (cell_start | cell_start_blank, cell_become | cell_client_connect) -> cell_client_next...
 * -> cell_client_close. A lost or replaced connection is an end (CELL_MESSAGE_CLOSED); connect
 * again for as long as the process lives.
 *
 * Thread: the owner's. */
#ifndef AGENT_CELL_COMMON_CELL_CLIENT_H
#define AGENT_CELL_COMMON_CELL_CLIENT_H

#include "agent/cell/common/cell.h"

#include <sys/types.h>

/* A connection to one skep-cell. */
struct cell_client {
    int fd; /* non-blocking; poll it for reading, then call cell_client_next until NONE */
    bool open;
};

enum cell_message_kind {
    CELL_MESSAGE_NONE,   /* no packet is waiting */
    CELL_MESSAGE_HELLO,  /* channel_fd is the runner channel: CLOEXEC, the caller owns it */
    CELL_MESSAGE_MASK,   /* mask_fd is the answer to CELL_MASK: CLOEXEC, the caller owns it */
    CELL_MESSAGE_LOG,    /* pipe_fd and gauge_fd answer CELL_LOG: CLOEXEC, the caller owns them */
    CELL_MESSAGE_EVENT,  /* event is set */
    CELL_MESSAGE_CLOSED, /* skep-cell has ended, or serves another agent */
};

struct cell_message {
    enum cell_message_kind kind;
    int channel_fd, mask_fd, pipe_fd, gauge_fd;
    struct cell_event event;
};

/* A process started by cell_start. */
struct cell_process {
    pid_t pid;
    int pidfd; /* readable when skep-cell has ended; then waitid(P_PIDFD, pidfd, ...) reaps it */
};

/* The descriptors that process 1 gets as 4 (state) and 5 (memory), when it restores a snapshot. */
struct cell_restore {
    int state_fd;
    int memory_fd;
};

/* What a cell becomes. Descriptors stay the caller's. */
struct cell_order {
    const char *folder;
    int spec_fd;                        /* the specification (cell_spec_memory) */
    const struct cell_restore *restore; /* where the specification says `restore`; else NULL */
    const int *secrets_fd; /* where it says `secrets_follow` (secret_set_memory); else NULL */
    const int *watch_fd;   /* where it says `secrets_watched` (cell_secrets_begin); else NULL */
};

/* Writes the specification to a memory file, which the caller closes. INVALID, NOMEM, IO. */
struct status cell_spec_memory(const struct cell_spec *spec, int *fd, struct errmsg *msg);

/* Starts skep-cell or another program that keeps its contract (cell.h), in a session of its own,
 * with standard input and output on /dev/null and standard error on log_fd, and fills *client with
 * a connection that exists from the start: HELLO, STARTED and EXITED arrive there without waiting
 * for cell.sock. The child is the caller's to reap (waitid on the pidfd; it is not libuv's).
 * NOT_FOUND, NOMEM, LIMIT, IO. */
struct status cell_start(const char *program, const struct cell_order *order, int log_fd,
                         struct cell_process *process, struct cell_client *client,
                         struct errmsg *msg);

/* Starts a blank cell for `spec`, as cell_start does; the cell waits for cell_become. When the
 * connection is closed before that, the cell ends and leaves nothing. */
struct status cell_start_blank(const char *program, const struct cell_spec *spec, int log_fd,
                               struct cell_process *process, struct cell_client *client,
                               struct errmsg *msg);
/* Turns a blank cell into the one ordered. UNAVAILABLE when the blank cell has ended; NOT_FOUND. */
struct status cell_become(struct cell_client *client, const struct cell_order *order,
                          struct errmsg *msg);

/* Connects to FOLDER/cell.sock, also where the path is longer than sun_path. NOT_FOUND when there
 * is no such socket, UNAVAILABLE when nobody listens. HELLO follows by cell_client_next. */
struct status cell_client_connect(const char *folder, struct cell_client *client,
                                  struct errmsg *msg);

/* Takes the next message, without blocking. CORRUPT for a packet of another form: close the client
 * then. */
struct status cell_client_next(struct cell_client *client, struct cell_message *out,
                               struct errmsg *msg);

/* Sends CELL_STOP, CELL_KILL, CELL_MASK or CELL_LOG. UNAVAILABLE when the connection has ended. */
struct status cell_client_send(struct cell_client *client, enum cell_packet packet,
                               struct errmsg *msg);

/* Sends CELL_SECRETS with a memory file, which stays the caller's. UNAVAILABLE. */
struct status cell_client_send_secrets(struct cell_client *client, int fd, struct errmsg *msg);

/* Closes the connection; the cell goes on. Safe on zeroed memory and twice. */
void cell_client_close(struct cell_client *client);

/* The content of cell.pid. */
struct cell_pid {
    pid_t pid;
    uint64_t start_time; /* clock ticks after boot: field 22 of /proc/PID/stat */
};

/* Reads FOLDER/cell.pid. NOT_FOUND, IO, INVALID. */
struct status cell_pid_read(const char *folder, struct cell_pid *out, struct errmsg *msg);
/* True while that very process (not a later one with the same number) lives; a zombie does not. */
bool cell_pid_is_alive(const struct cell_pid *pid);
/* A pidfd for that very process. NOT_FOUND when it has ended. */
struct status cell_pid_open(const struct cell_pid *pid, int *pidfd, struct errmsg *msg);
/* "PID STARTTIME": decodes the text of cell.pid. INVALID. */
struct status cell_pid_decode(struct bytes text, struct cell_pid *out, struct errmsg *msg);

/* Reads FOLDER/exit.json. NOT_FOUND while the cell runs or when it was killed from outside. */
struct status cell_exit_read(const char *folder, struct cell_event *out, struct errmsg *msg);

#endif
