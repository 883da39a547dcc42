/* skep-cell's side of the contract's socket: listens on cell.sock, serves one agent at a time,
 * hands it the runner channel, takes its commands and tells it events. An agent that does not read
 * is dropped.
 *
 * Thread: the only one of skep-cell; all descriptors are non-blocking. */
#ifndef AGENT_CELL_AGENT_CHANNEL_H
#define AGENT_CELL_AGENT_CHANNEL_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/loggauge.h"
#include "agent/cell/common/logmask.h"

struct agent_channel {
    int listen_fd; /* -1: not yet; poll for reading, then agent_channel_accept */
    int agent_fd;  /* -1: no agent; poll for reading, then agent_channel_receive */
    int channel_fd;
    bool started;
    struct cell_event started_event;
    /* Takes the memory file of a CELL_SECRETS, borrowed, and returns the answer. NULL: no such
     * packet is taken. */
    struct cell_event (*secrets)(void *data, int fd);
    void *secrets_data;
    const struct logmask *mask; /* for CELL_MASK. NULL: no such packet is taken. */
    struct loggauge gauge;      /* for CELL_LOG */
    const int *log_fd;          /* likewise: the pipe of the cell's output, or -1. May be NULL. */
};

/* Serves agent_fd (or -1), a connection that exists already; channel_fd is the agent's end of the
 * runner channel. Both are owned from now on. */
void agent_channel_open(struct agent_channel *c, int agent_fd, int channel_fd);
/* Listens on cell.sock in the current folder, in place of an older socket. */
struct status agent_channel_listen(struct agent_channel *c, struct errmsg *msg);
/* Accepts every waiting connection of the cell's own user or root, and serves the last one. */
void agent_channel_accept(struct agent_channel *c);
/* Receives the agent's packets; *stop and *kill are set when the agent asks for that. */
void agent_channel_receive(struct agent_channel *c, bool *stop, bool *kill);
/* Waits for the next packet, which must be CELL_SECRETS. The caller closes *fd, and *watch_fd,
 * which is -1 when the packet has no inotify instance. CANCELED. */
struct status agent_channel_await_secrets(struct agent_channel *c, int *fd, int *watch_fd,
                                          struct errmsg *msg);
/* Sends the event, if an agent is there. STARTED is kept for later agents too. */
void agent_channel_tell(struct agent_channel *c, const struct cell_event *event);
void agent_channel_close(struct agent_channel *c);

#endif
