/* Fetches the chunks that the state names and this scheduler lacks from other schedulers, and tells
 * up to which log index the store is complete.
 *
 * A pass scans the store on a thread (chunk_scan.h). If many chunks are missing, it copies them
 * over lanes (chunk_copier.h). It then asks the other members in turn, by messages, for each chunk
 * that is still missing. A chunk that all of them lack is lost. Only a scan that finds nothing
 * missing but lost chunks makes the store complete. After a deploy, a pass covers only what is new.
 * It covers everything at the start, after a failed read, while chunks are lost, and once an hour.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_PULL_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_PULL_H

#include "common/digests.h"
#include "proto/message.h"

struct server;

struct status chunk_pull_open(struct server *s, struct errmsg *msg);
/* Calls next once no thread runs. */
void chunk_pull_stop(struct server *s, void (*next)(struct server *s));
void chunk_pull_close(struct server *s);

/* Call it only once the store has its keys. has_space: fetched chunks can be stored. */
void chunk_pull_tick(struct server *s, uint64_t applied_index, bool has_space);
/* Takes another scheduler's chunk_data. */
void chunk_pull_receive(struct server *s, const struct message *m);
/* Called when chunks have been written: asks for further chunks. */
void chunk_pull_continue(struct server *s);
/* Called when earlier scans no longer hold, as after the whole state was replaced. */
void chunk_pull_restored(struct server *s);
/* Called when a revision or an image was uploaded again: it is not lost, as the next scan will
 * confirm. */
void chunk_pull_repaired(struct server *s, const struct digest *owner);

/* Fills in the counts of chunks, and lowers complete_index to what the store has. */
void chunk_pull_report(const struct server *s, struct member_report *r);
/* Whether all other members have answered that they lack the chunk. */
bool chunk_pull_is_lost(const struct server *s, const struct digest *chunk);
/* Appends those chunks in sorted order. NOMEM. */
struct status chunk_pull_lost(const struct server *s, struct digests *out);
/* The names of the revisions and images with lost chunks. Borrowed until the loop's next turn. */
const char *chunk_pull_lost_owners(const struct server *s);
/* The sorted IDs of the revisions with lost code. The list changes with each scan. */
const struct digests *chunk_pull_lost_revisions(const struct server *s);

#endif
