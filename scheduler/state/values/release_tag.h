/* The side of a canary release that a tree of invocations is on.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_STATE_VALUES_RELEASE_TAG_H
#define SCHEDULER_STATE_VALUES_RELEASE_TAG_H

#include <stdint.h>

/* All zeros: no side has been chosen. */
struct release_tag {
    uint64_t release; /* release_key of its canary revisions */
    bool canary;
};

#endif
