/* Measures how many bytes wait in a pipe whose writer is not trusted.
 *
 * FIONREAD takes the pipe's lock, which a writer can hold for as long as it likes: splice(2) from
 * an idle socket does. So another thread asks, and the caller waits only for a bounded time.
 *
 * Thread: the loop's. The process has one probe. */
#ifndef AGENT_INSTANCE_PIPE_PROBE_H
#define AGENT_INSTANCE_PIPE_PROBE_H

#include "common/status.h"

#include <stdint.h>

/* TIMEOUT: the pipe is locked, and a thread stays behind until it is not; do not measure that pipe
 * again. LIMIT: the caller has waited too much lately. NOMEM. */
struct status pipe_probe_measure(int pipe_fd, uint64_t *bytes);

#endif
