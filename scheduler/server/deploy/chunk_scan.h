/* Finds the chunks that the state names and the store lacks.
 *
 *     chunk_scan_open (on the loop) -> chunk_scan_run (on any thread) -> chunk_scan_close */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_SCAN_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_SCAN_H

#include "common/digests.h"
#include "common/store/chunks.h"
#include "scheduler/core/cluster/member_health.h"
#include "scheduler/state/catalog.h"

struct chunk_owner {
    struct chunk_owner *next;
    const char *name;
    struct digest revision;   /* its ID, or the image's digest */
    struct bytes code;        /* the digests of a revision */
    struct image_spec *image; /* NULL for a revision */
};

struct chunk_scan {
    struct arena arena;
    struct chunk_owner *owners; /* copies of the revisions and images, in reverse order */
    atomic_bool canceled;
    /* The results. While a chunk list is missing, the other chunks of its image are not listed. */
    struct digests missing; /* sorted, without duplicates */
    struct digests damaged; /* chunk lists that the store's owner must remove; also in missing */
    struct digests lists;   /* sorted; the chunk lists of the images that lack a list */
    size_t lost_count;      /* of the missing chunks */
    struct digests lost_revisions; /* sorted; the revisions and images that have a lost chunk */
    char lost_owners[MEMBER_TEXT_BYTES];
    struct chunk_scan *prev, *next; /* of chunk_collector.pins */
};

/* Copies the revisions and images that were added after that index; 0: all. NOMEM. */
struct status chunk_scan_open(struct chunk_scan *scan, const struct catalog *c,
                              uint64_t after_index);
/* Copies the owners of another scan. NOMEM. */
struct status chunk_scan_extend(struct chunk_scan *scan, const struct chunk_scan *other);
/* lost is sorted, and has the chunks that no scheduler has. CANCELED, NOMEM, and the errors of
 * reading a chunk list. */
struct status chunk_scan_run(struct chunk_scan *scan, const struct chunk_store *store,
                             const struct digests *lost, struct errmsg *msg);
void chunk_scan_close(struct chunk_scan *scan);

#endif
