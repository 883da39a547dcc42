/* The SHA-256 of the files that a copy reads, by which a build finds its cached steps.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_RUNNERS_EXEC_COPY_DIGEST_H
#define AGENT_RUNNERS_EXEC_COPY_DIGEST_H

#include "agent/runners/exec/copy_target.h"

#include <nettle/sha2.h>

/* Adds the file's name, type, mode, owner, link and content, but not its time. False and errno. */
bool copy_digest_add(struct sha256_ctx *hash, const char *name, const struct copy_file *f);
/* Writes the digest in hexadecimal. False and errno. */
bool copy_digest_write(struct sha256_ctx *hash, int output);

#endif
