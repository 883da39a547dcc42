/* The revision that a replay deploys for a function of the workload. It is written as skep.yaml and
 * read by the real loader, so it has the manifest's defaults and limits.
 *
 * Thread: any; no shared state. */
#ifndef SIMULATIONS_REPLAY_MODEL_MANIFEST_H
#define SIMULATIONS_REPLAY_MODEL_MANIFEST_H

#include "common/arena.h"
#include "proto/message.h"
#include "simulations/replay/workload.h"

/* The handler of a revision whose instances fail to start. */
#define MODEL_HANDLER_BROKEN "broken.py:run"

struct model_variant {
    const char *idle; /* replaces the function's idle time; NULL: it does not */
    bool schedules;   /* a trace's timer gets the schedules that fit its counts, if any do */
    bool broken;
};

/* The texts of *out are in the arena. Schedules assume that the replay begins at midnight UTC.
 * INVALID, LIMIT or UNSUPPORTED, naming the manifest key. */
struct status model_manifest(const struct workload_function *f, const struct model_variant *v,
                             struct arena *a, struct function_spec *out, struct errmsg *msg);

#endif
