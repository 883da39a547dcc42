/* Instances that leave. Whatever the reason is, an instance goes through the same states:
 *
 *     staying -> serving: it takes work until its replacement is ready, or cannot come
 *             -> closed: it takes no new work, and stops once it is idle
 *             -> past its deadline: its streams and WebSockets are ended
 *
 * The deadline is the function's timeout after the closing. If a replacement or a higher priority
 * waits for the capacity, it is stream_grace after that wait began. Plain calls run to their end,
 * and after a deploy or a restart so do streams other than WebSockets, within their timeout, unless
 * a higher priority waits. On a GPU that stays failed, all work is ended stream_grace after the
 * failure.
 *
 * rollout.c decides when a replacement has taken over. An instance that a claim has paused, or
 * that its agent stops, is closed in the same way, but may open again. */
#ifndef SCHEDULER_CORE_SCALING_LEAVING_H
#define SCHEDULER_CORE_SCALING_LEAVING_H

#include "scheduler/core/base/parts.h"

struct foreign;

enum leave_reason {
    LEAVE_NONE,
    /* These are ordered, by leaving_order or leaving_force. */
    LEAVE_QUOTA,
    LEAVE_MAX,
    LEAVE_CPU,
    LEAVE_UNHEALTHY,
    LEAVE_GPU_FAILED,
    /* These follow from the state of the function or the node. */
    LEAVE_RESTART,
    LEAVE_REVISION,
    LEAVE_SECRET,
    LEAVE_LABEL,
    LEAVE_DRAIN,
    LEAVE_GPU_DEGRADED,
};

/* All zeros: nothing has been decided. */
struct leaving {
    enum leave_reason ordered;
    bool replaced;      /* it serves despite that order, and counts in function_state.outdated */
    bool closed;        /* it does not serve again, even if its replacement stops */
    bool awaited;       /* it serves all the same, because running parents need it: awaited.h */
    uint64_t since_us;  /* since when it waits for a replacement */
    uint64_t booted_us; /* when a machine was last on its way for that replacement */
    uint64_t calm_us;   /* since when the node that it leaves for CPU has not been overbooked */
    uint64_t closed_us; /* since when it takes no new work */
    uint64_t wanted_us, renewed_us; /* the first and the last call of leaving_want */
    uint64_t outranked_until_us;    /* when the last call of leaving_outrank lapses */
};

enum leave_reason leaving_reason(const struct instance *i);
/* Whether it has a reason to leave. It then counts towards neither scaling.min nor scaling.max. */
bool instance_is_leaving(const struct instance *i);
/* Why a leaving instance stops, for people. */
const char *leaving_reason_text(const struct core *c, const struct instance *i);

/* Makes a staying instance leave. replaced: it serves until its replacement is ready. */
void leaving_order(struct core *c, struct instance *i, enum leave_reason reason, bool replaced);
/* Closes any instance for good. The reason replaces an earlier order. */
void leaving_force(struct core *c, struct instance *i, enum leave_reason reason);
/* Takes the order of leaving_order back, unless the instance has closed. */
void leaving_revoke(struct core *c, struct instance *i);
/* An instance that only the quota has closed; NULL: there is none. leaving_reopen makes it stay. */
struct instance *leaving_closed_for_quota(const struct function_state *f);
void leaving_reopen(struct core *c, struct instance *i);
void leaving_close(struct core *c, struct instance *i);
/* Notes that a claimant that may end the instance's streams waits for it. Lapses unless
 * repeated. */
void leaving_want(struct core_time now, struct instance *i);
/* A higher priority waits for the instance, so the deadline also ends its streamed answers. This
 * lapses in the same way. */
void leaving_outrank(struct core_time now, struct instance *i);

/* Whether the attempt is a stream that ends at its instance's deadline. */
bool leaving_ends_attempt(struct core_time now, const struct attempt *a);
bool leaving_ends_foreign(struct core_time now, const struct instance *i, const struct foreign *f);
/* Whether the instance has such a stream. */
bool leaving_ends_streams(struct core_time now, const struct instance *i);
/* When the instance's streams end; UINT64_MAX while nothing has set a time. */
uint64_t leaving_deadline_us(struct core_time now, const struct instance *i);
/* Closes an instance whose replacement cannot come. Returns whether its streams must end now. */
bool leaving_look(struct core *c, struct core_time now, struct instance *i);
/* Kills an instance whose work has outlasted its time on a failed GPU. */
void leaving_enforce(struct core *c, struct core_time now, struct instance *i);
/* Says what keeps the instance, and for how long. False: it neither leaves nor is closed. */
bool leaving_explain(const struct core *c, struct core_time now, const struct instance *i,
                     char out[REASON_BYTES_MAX]);

#endif
