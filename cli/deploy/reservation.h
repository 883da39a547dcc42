/* An upload as the leader knows it. The leader reserves space for the upload before its first
 * chunk, and keeps its chunks until it ends.
 *
 * Thread: the client's. */
#ifndef CLI_DEPLOY_RESERVATION_H
#define CLI_DEPLOY_RESERVATION_H

#include "cli/common/cli.h"
#include "common/digests.h"

struct reservation {
    struct cli *cli;
    struct client *client;
    const char *function; /* a name in the namespace that the chunks count against; may be empty */
    uint64_t upload;
};

/* Sends nothing. All reservations of a process are one upload, so the code of a deploy stays while
 * its layers are sent. */
struct reservation reservation_make(struct cli *cli, struct client *client, const char *function);
/* Asks which of the query's chunks the leader lacks; *out lies in the arena. False: the failure was
 * printed, with *code set. */
bool reservation_query(const struct reservation *r, struct chunk_query query, struct arena *a,
                       struct bytes *out, int *code);
/* Replaces the reserved space by so many bytes. False as above. */
bool reservation_set(const struct reservation *r, uint64_t bytes, int *code);
/* Releases the space, and the chunks that nothing refers to. A failure only delays that. */
void reservation_end(const struct reservation *r);

/* A chunk that occurs several times takes space once. This gathers concatenated digests for
 * digests_sort_unique. */
void reservation_digests_add(struct digests *all, struct bytes digests);

#endif
