/* Decides when a fetch leaves the agent that it takes its chunks from.
 *
 * A slow node slows all nodes behind it in a chain, and only the first of those should go to the
 * schedulers. So a fetch that waits for its source is "in doubt", and its relay says so to the next
 * node (LANE_WAIT_SOURCE), which then holds still. After a few seconds of doubt about a source that
 * does not say that, the fetch measures a scheduler. It leaves the source if the scheduler is
 * clearly faster. Otherwise it accepts the pace, until the pace falls.
 *
 * Thread: any; pure. */
#ifndef AGENT_ARTIFACT_SOURCE_PACE_H
#define AGENT_ARTIFACT_SOURCE_PACE_H

#include <stdint.h>

enum {
    SOURCE_PACE_DOUBT_S = 3,       /* before a scheduler is measured */
    SOURCE_PACE_STANDSTILL_S = 20, /* without a byte, whatever the source says */
    SOURCE_PACE_WORTH_S = 10,      /* A fetch that ends sooner than this keeps its source. */
    SOURCE_PACE_FACTOR = 3,        /* One lane of a scheduler against all lanes of the source. */
};

/* All zeros at the start of a fetch. */
struct source_pace {
    bool is_accepted;
    uint64_t accepted_bytes; /* in a second */
    uint32_t doubt_s, standstill_s;
    uint64_t doubt_bytes; /* in doubt_s */
};

/* What a fetch has seen in a second. */
struct source_second {
    uint64_t bytes;      /* from the source */
    uint64_t left_bytes; /* of the image */
    /* The lanes mostly waited for the source, and not for the disk or a CPU. */
    bool was_waiting;
    bool source_waits; /* The source has said LANE_WAIT_SOURCE. */
};

enum source_verdict { SOURCE_KEEP, SOURCE_COMPARE, SOURCE_LEAVE };

enum source_verdict source_pace_review(struct source_pace *p, const struct source_second *second);
/* Follows SOURCE_COMPARE, with a scheduler's rate on one lane; 0 if no scheduler answers. */
enum source_verdict source_pace_compare(struct source_pace *p, uint64_t scheduler_bytes_per_s);

#endif
