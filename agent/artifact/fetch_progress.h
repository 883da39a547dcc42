/* How far a fetch of code or of an image has come. */
#ifndef AGENT_ARTIFACT_FETCH_PROGRESS_H
#define AGENT_ARTIFACT_FETCH_PROGRESS_H

#include "common/ids.h"

#include <stdint.h>
#include <string.h>

/* For code, both count whole chunks, so they may exceed the exact size by part of a chunk. */
struct fetch_progress {
    uint64_t done_bytes, bytes;
    char source[NAME_BYTES_MAX + 1]; /* the node that the bytes come from; "": the schedulers */
};

/* Adds a part's last progress to the sum. A part that has arrived counts in full, so that the sum
 * never goes back. The sum's source is the first node that sends a part now. */
static inline void fetch_progress_add(struct fetch_progress *sum, const struct fetch_progress *part,
                                      bool has_arrived)
{
    sum->bytes += part->bytes;
    sum->done_bytes += has_arrived ? part->bytes : part->done_bytes;
    if (!has_arrived && part->done_bytes > 0 && sum->source[0] == '\0') {
        memcpy(sum->source, part->source, sizeof sum->source);
    }
}

#endif
