/* The bounds that keep one namespace's calls and durable invocations from exhausting what all
 * namespaces share (common/share.h). The leader checks them before it accepts or proposes anything,
 * so no replica's state depends on them.
 *
 * Each check returns LIMIT with a text that names the namespace or function, and the bound. */
#ifndef SCHEDULER_CORE_INVOCATIONS_WORK_BOUNDS_H
#define SCHEDULER_CORE_INVOCATIONS_WORK_BOUNDS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/invocations/streams.h"

struct namespace_state;

enum {
    /* Only a namespace that keeps replacing its users and tokens can have more. */
    WORK_TENANTS_MAX = 60000,
};

/* One more open call of f, with an input of that size. */
struct status work_bounds_call(struct core *c, struct core_time now, const struct function_state *f,
                               size_t bytes, struct errmsg *msg);
/* One more call of f, if it asks for items or its input follows; *mode is what it gets. At the
 * bound, a caller that has not asked for all items gets them joined. */
struct status work_bounds_stream(struct core *c, struct core_time now,
                                 const struct function_state *f, const struct call *call,
                                 enum stream_mode *mode, struct errmsg *msg);
/* One more request that waits for the end of j. */
struct status work_bounds_waiter(struct core *c, struct core_time now, const struct job *j,
                                 struct errmsg *msg);
/* A spawn. storing: the payloads that are being replicated and are not proposed yet. A spawn whose
 * key is known stores nothing, and passes. */
struct status work_bounds_spawn(struct core *c, struct core_time now, const struct command_spawn *s,
                                const struct core_storing *storing, struct errmsg *msg);
/* A part of an upload, for a function that exists. A part that the upload has already passes.
 * FAILED: the upload of the output is preempted (output_queue.h). */
struct status work_bounds_part(struct core *c, struct core_time now, const struct command_part *p,
                               const struct core_storing *storing, struct errmsg *msg);
/* A user's command about durable invocations, just before it is proposed. */
struct status work_bounds_request(struct core *c, struct core_time now, const struct command *cmd,
                                  const char *user, struct errmsg *msg);
/* Has evictable outputs deleted while work_bounds_outputs holds f's work. */
void work_bounds_round(struct core *c, const struct function_state *f);

/* Remembers a refusal for the alert. n may be NULL. */
void work_bounds_note(struct namespace_state *n, struct core_time now, const char *why);
/* Returns LIMIT, with the reason, while a bound of f's namespace refuses or holds work. */
struct status work_bounds_reached(const struct core *c, struct core_time now,
                                  const struct function_state *f, struct errmsg *msg);
/* Raises namespace_full. A pass over all functions checks each namespace once. */
void work_bounds_alert(struct core *c, struct core_time now, const struct function_state *f);
/* As core_submit, for what a user asks of durable work. */
void core_submit_work(struct core *c, struct core_time now, const struct command *cmd,
                      const char *user, core_done done, void *data);

/* Whether another call of the function fits, and could stream. */
bool work_bounds_have_room(const struct core *c, const struct function_state *f);

#endif
