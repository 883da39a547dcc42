/* The requests copy and mkdir, which follow the rules of a Dockerfile's COPY and WORKDIR, and the
 * request digest, which reads what a copy would. docs/internals/step-sandboxes.md lists those
 * rules.
 *
 * Thread: any, blocking; no shared state. The runner calls it in a child process. */
#ifndef AGENT_RUNNERS_EXEC_COPIER_H
#define AGENT_RUNNERS_EXEC_COPIER_H

#include "common/runner/exec_message.h"

bool copier_serves(const struct exec_message *m);
/* Writes the digest of the request's sources to `output`. */
struct status copier_digest(const struct exec_message *m, int output, struct errmsg *msg);
/* For copy and mkdir. Writes below `root`. Without `from` in the request, a copy reads a stream of
 * files from `input` (common/runner/copy_stream.h). After a failure, the files so far remain. */
struct status copier_run(const struct exec_message *m, int root, int input, struct errmsg *msg);

#endif
