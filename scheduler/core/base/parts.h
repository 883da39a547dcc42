/* What all parts of the core name. Nothing outside scheduler/core includes this, or the header of a
 * part. All parts run on the core's thread. */
#ifndef SCHEDULER_CORE_BASE_PARTS_H
#define SCHEDULER_CORE_BASE_PARTS_H

#include "common/function/manifest_limits.h"
#include "common/hash.h"
#include "scheduler/core/base/wheel.h"
#include "scheduler/core/core.h"
#include "scheduler/placement/fleet.h"
#include "scheduler/state/catalog.h"

struct attempt;
struct function_state;
struct instance;
struct node;
struct revision_state;

enum {
    REASON_BYTES_MAX = 256,
    OUTCOMES_MAX = 1024,
    REFUSED_BACKOFF_MS = 200,    /* before an agent that refused something is asked again */
    REFUSED_AVOID_US = 30000000, /* a node that refused a start comes last for so long */
    STOP_REPEAT_MS = 2000,
    START_GUARD_MS = 15000, /* after startup_timeout, for the agent to say so itself */
};

#endif
