/* Memory snapshots by `runsc checkpoint` and `runsc restore`.
 *
 * runsc wants a folder to write to and to read from, and an instance's memory must lie on no disk.
 * So it writes to a file system in memory that is mounted nowhere, and reads, by way of a link in
 * the instance's folder, from a descriptor that it inherits and holds as long as the sandbox lives.
 *
 * The channel and the log are carried by their numbers: what runsc gets as 0 and 1 when it restores
 * takes their place.
 *
 * Thread: the only one of the program. */
#ifndef AGENT_GVISOR_CHECKPOINT_H
#define AGENT_GVISOR_CHECKPOINT_H

#include "common/status.h"

#include <stdint.h>
#include <sys/types.h>

/* Writes the sandbox of which pid is the first process outside (struct sandbox) to two empty files,
 * as runsc_image.h says, and ends it. bytes_max: of the second. Changes the caller's namespaces
 * and working directory. UNSUPPORTED: it holds what cannot be written, which the message names;
 * FAILED with what runsc says; LIMIT, NOT_FOUND, IO. */
struct status checkpoint_write(pid_t pid, int state_fd, int memory_fd, uint64_t bytes_max,
                               struct errmsg *msg);

/* Makes the working directory one that runsc restores from, where RUNSC_FD is the image. IO. */
struct status checkpoint_link(struct errmsg *msg);

#endif
