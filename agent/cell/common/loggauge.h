/* Tells the agent, without a round trip, which offset the next byte that a cell prints will have in
 * its log. The supervisor moves the output from a pipe to the log a little later, so the offset is
 * the log's end plus what waits in the pipe. The supervisor publishes the first in a shared word,
 * and the agent asks the pipe for the second. The agent never reads from the pipe.
 *
 * Thread: a gauge belongs to one thread; the two sides are different processes. */
#ifndef AGENT_CELL_COMMON_LOGGAUGE_H
#define AGENT_CELL_COMMON_LOGGAUGE_H

#include "common/status.h"

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

enum { LOGGAUGE_READ_BYTES_MAX = 64 << 10 };

/* All zeros is a closed gauge. */
struct loggauge {
    _Atomic uint64_t *word; /* NULL: closed */
    int fd;                 /* the supervisor's memory file, or the agent's end of the pipe */
    uint64_t offset;        /* of the supervisor */
    bool locked;            /* the agent has found the pipe locked, and no longer measures it */
};

/* ---- The supervisor ---- */
/* Returns the memory file for the agent, borrowed; -1 when it cannot be made. */
int loggauge_share(struct loggauge *g);
/* As read(2) on the non-blocking pipe. Also works on a closed gauge, as does loggauge_set. */
ssize_t loggauge_read(struct loggauge *g, int pipe_fd, void *to, size_t size);
/* Says where the log ends, with all that was read. */
void loggauge_set(struct loggauge *g, uint64_t offset);

/* ---- The agent ---- */
/* Takes both descriptors. INVALID when the memory file could shrink; NOMEM. */
struct status loggauge_open(struct loggauge *g, int pipe_fd, int memory_fd);

struct loggauge_reading {
    uint64_t offset; /* too high if the mask of secrets shortens bytes that still wait */
    bool certain;
};
/* As pipe_probe_measure: the cell can make FIONREAD block. */
typedef struct status (*loggauge_measure)(int pipe_fd, uint64_t *bytes);
struct loggauge_reading loggauge_look(struct loggauge *g, loggauge_measure measure);

/* Safe on zeroed memory and twice. */
void loggauge_close(struct loggauge *g);

#endif
