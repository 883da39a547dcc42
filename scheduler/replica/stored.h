/* A member's files as somebody sees them who searches them, while Raft goes on writing.
 *
 * Thread: any, blocking; no shared state. */
#ifndef SCHEDULER_REPLICA_STORED_H
#define SCHEDULER_REPLICA_STORED_H

#include "common/leftovers.h"

/* Counts the folder's segments and snapshots, each by when it was written last. now_ms: Unix. */
void stored_ages(const char *folder, uint64_t now_ms, struct finding *log,
                 struct finding *snapshots);
/* Calls fn for whatever looks like a command of at most bytes_max in a piece of a segment, which
 * begins at a multiple of 8 bytes. It follows no chain, so it reads pieces and torn files, too; and
 * not all that it finds is a command. */
void stored_commands(struct bytes piece, size_t bytes_max,
                     void (*fn)(void *data, struct bytes command), void *data);

#endif
