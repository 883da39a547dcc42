/* Who changes a table of nftables: the kernel tells of every transaction on this machine.
 *
 *     nft_watch_open -> fd is readable -> nft_watch_take, again and again -> nft_watch_close
 *
 * A change is told before the program that makes it has its answer: after nft_apply its own change
 * is there to be taken.
 *
 * Thread: one at a time; never blocks. */
#ifndef AGENT_EGRESS_NFT_WATCH_H
#define AGENT_EGRESS_NFT_WATCH_H

#include "common/status.h"

#include <stdint.h>

enum { NFT_WATCH_PROGRAM_BYTES = 16 };

struct nft_watch;

/* Watches the inet and netdev tables of this name in the calling thread's network namespace,
 * whether or not they exist. NOMEM, IO, DENIED. */
struct status nft_watch_open(struct nft_watch **out, const char *table, struct errmsg *msg);
/* NULL is fine. */
void nft_watch_close(struct nft_watch *w);
/* Readable while there is something to take; the module's. */
int nft_watch_fd(const struct nft_watch *w);

struct nft_changes {
    uint64_t count; /* transactions that touched the table */
    bool lost;      /* there was more than the kernel keeps: maybe of this table, too */
    /* that made the last one, other than this thread's; "": nobody, or not known */
    char program[NFT_WATCH_PROGRAM_BYTES];
};
/* Takes what has been told since the last call. */
struct nft_changes nft_watch_take(struct nft_watch *w);

#endif
