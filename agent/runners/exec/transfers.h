/* The requests that read and write a part of a file.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_TRANSFERS_H
#define AGENT_RUNNERS_EXEC_TRANSFERS_H

#include "common/runner/exec_message.h"

/* These append the response, and return 0. After a failure they return errno. */
int transfer_read(const struct exec_message *m, struct buffer *out);
/* Offset 0 creates the file and its directories, or empties the file. */
int transfer_write(const struct exec_message *m, struct buffer *out);

#endif
