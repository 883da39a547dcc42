/* Opens the directories that have a held instance's files. Its supervisor keeps them without the
 * mounts in them, so they show no secret and no volume.
 *
 * Thread: the loop's. */
#ifndef AGENT_SAVE_SAVE_SOURCE_H
#define AGENT_SAVE_SAVE_SOURCE_H

#include "agent/instance/instance_table.h"
#include "agent/layer/host_ids.h"
#include "agent/layer/layer_view.h"

struct save_source {
    pid_t supervisor; /* 0: nothing is open */
    /* The upper directory, and then the root's images. Empty if the root is read-only. */
    struct layer_view layers;
    int root;            /* the overlay of those, or -1 */
    int app;             /* the working directory if it is a separate mount, or -1 */
    struct host_ids ids; /* as in layer_packing */
};

/* The function of a held instance that is running and was not told to stop, or NULL. */
const char *save_source_function(const struct instance_table *t, struct id128 instance);
/* Whether the cell of such an instance has reported its first process. On a busy node, the runner
 * can be ready before that. */
bool save_source_has_started(const struct instance_table *t, struct id128 instance);
/* For an instance that has started. UNSUPPORTED says why it has nothing to save. INVALID,
 * NOT_FOUND, IO. The caller closes `out`, also after a failure. */
struct status save_source_open(const struct instance_table *t, const struct save_order *order,
                               struct save_source *out, struct errmsg *msg);
void save_source_close(struct save_source *s);

#endif
