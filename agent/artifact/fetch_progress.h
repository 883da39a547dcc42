/* How far a fetch of code or of an image has come. */
#ifndef AGENT_ARTIFACT_FETCH_PROGRESS_H
#define AGENT_ARTIFACT_FETCH_PROGRESS_H

#include "common/ids.h"

#include <stdint.h>

/* For code, both count whole chunks, so they may exceed the exact size by part of a chunk. */
struct fetch_progress {
    uint64_t done_bytes, bytes;
    char source[NAME_BYTES_MAX + 1]; /* the node that the bytes come from; "": the schedulers */
};

#endif
