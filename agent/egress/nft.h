/* libnftables, in a few words: texts in nft's language, each applied as one transaction in the
 * calling thread's network namespace.
 *
 * Thread: any, blocking; one waits for the other. */
#ifndef AGENT_EGRESS_NFT_H
#define AGENT_EGRESS_NFT_H

#include "common/status.h"

#include <jansson.h>
#include <stdint.h>

/* Applies the text as one transaction: all of it or nothing. NOMEM; IO with nft's first
 * complaint; UNSUPPORTED without the library. */
struct status nft_apply(const char *text, struct errmsg *msg);

/* Runs a list command. *out is the array of its JSON output, or NULL, and the caller's. */
struct status nft_list(const char *text, json_t **out, struct errmsg *msg);

/* Reads how many packets a counter of a table of the family inet has counted. NOT_FOUND, NOMEM,
 * IO. */
struct status nft_counter(const char *table, const char *counter, uint64_t *packets,
                          struct errmsg *msg);

#endif
