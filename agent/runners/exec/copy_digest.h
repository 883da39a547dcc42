/* The digest of the files that a copy reads, by which a build finds its cached steps.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_RUNNERS_EXEC_COPY_DIGEST_H
#define AGENT_RUNNERS_EXEC_COPY_DIGEST_H

#include "agent/runners/exec/blake2b.h"
#include "agent/runners/exec/copy_target.h"

/* Adds the file's name, type, mode, owner, link and content, but not its time. False and errno. */
bool copy_digest_add(struct blake2b *hash, const char *name, const struct copy_file *f);
/* Writes the digest in hexadecimal. False and errno. */
bool copy_digest_write(struct blake2b *hash, int output);

#endif
