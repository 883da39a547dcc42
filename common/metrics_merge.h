/* Makes one Prometheus text of those of many daemons: each family stands once, with the series of
 * all, and each series gains the labels `daemon` and `role`.
 *
 * The texts come from other machines. One is taken whole or not at all, and only in the form that
 * metrics_print writes, so that no daemon can spoil the result or speak for another. A family
 * that belongs to the other role is dropped.
 *
 * Thread: the owner's. */
#ifndef COMMON_METRICS_MERGE_H
#define COMMON_METRICS_MERGE_H

#include "common/buffer.h"
#include "common/status.h"

/* All zeros but bytes_max is an empty one. */
struct metrics_merge {
    size_t bytes_max; /* of what is printed */
    size_t bytes;
    struct merged_family *families;
    bool broken; /* memory ran out in the middle of a text */
};

/* daemon is a name (common/ids.h), role "agent" or "scheduler". INVALID, with the line; LIMIT when
 * the result could grow over bytes_max: the merge is unchanged then. After NOMEM it cannot be
 * printed. */
struct status metrics_merge_add(struct metrics_merge *m, const char *daemon, const char *role,
                                struct bytes text, struct errmsg *msg);

/* Appends the families in the order of their first appearance, each with the help and the type that
 * came first. NOMEM; the buffer's content is unchanged then. */
struct status metrics_merge_print(const struct metrics_merge *m, struct buffer *out);

void metrics_merge_close(struct metrics_merge *m);

#endif
