/* Calls, from a client's message to its answer. */
#ifndef SCHEDULER_CORE_INVOCATIONS_CALLS_H
#define SCHEDULER_CORE_INVOCATIONS_CALLS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/values/release_tag.h"

#define CALLS_LOST_TEXT "leadership was lost while the call ran; it may have been done"

void calls_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* Sends the first queued call of f to a free slot. False: no node has room for its payload now. */
bool calls_run(struct core *c, struct core_time now, struct function_state *f);
/* Runs the calls that wait for this instance, or queues them for any if it no longer serves
 * them. */
void calls_run_named(struct core *c, struct core_time now, struct instance *i);
/* Queues them for any instance, or refuses them if the instance is held. */
void calls_unname(struct core *c, struct core_time now, struct instance *i);
/* Answers with the result of an attempt that ran on i and has left it. phases: what the caller
 * waited for, when that was the instance's start. */
void calls_ended(struct core *c, struct core_time now, struct attempt *a, const struct result *r,
                 const struct instance *i, struct start_phase *phases, size_t phases_count);
/* Queues the call again, as the first one, unless it was refused too often or its time is up. */
void calls_refused(struct core *c, struct core_time now, struct attempt *a, const struct result *r);
/* The call's time is up while it waits in its queue. */
void calls_expire(struct core *c, struct core_time now, struct attempt *a);
/* Answers a call that has left its instance or queue, and frees it. */
void calls_fail(struct core *c, struct core_time now, struct attempt *a, enum status_code code,
                const char *message);
/* The same for a call that is in its queue. */
void calls_fail_queued(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message);
/* Leadership is lost. A queued call certainly did not run: the client asks the new leader. A
 * running call goes on (former_calls.h), or else may have been done. */
void calls_lost(struct core *c, struct core_time now, struct attempt *a);
/* What the attempt counts against the limit on the bytes of open calls. */
size_t calls_bytes(const struct attempt *a);
/* Counts an answered call in the core's statistics. */
void calls_count_ends(struct core *c, enum status_code code, uint64_t count);
void calls_fail_queue(struct core *c, struct core_time now, struct function_state *f,
                      enum status_code code, const char *message);
/* The peer is gone: nobody waits for its calls any more. */
/* Ends the peer's call of that request without an answer; 0: all his calls. */
void calls_forget_peer(struct core *c, uint64_t peer, uint64_t request);
/* What a call that a function makes has from its parent. */
struct call_parent {
    struct release_tag tag;
    struct nested_wait *wait; /* The new call takes it, and sets this to NULL. */
};
/* calls_receive for such a call. */
void calls_receive_child(struct core *c, struct core_time now, uint64_t peer,
                         const struct message *m, struct call_parent *parent);
/* The side's revision has gone, or does not start: the calls that may run on another move to the
 * function's queue. */
void calls_unpin(struct core *c, const struct revision_state *s);

/* Enters a new call into the tables, and takes it out again once it has left its queue or slot. */
void calls_open(struct core *c, struct attempt *a);
void calls_free(struct core *c, struct attempt *a);
/* Gives a routed call the payload of its claim. False: that must wait in the queue. */
bool calls_fill(struct core *c, struct core_time now, struct attempt *a, const struct message *m);
/* Cancels and frees a call that nobody waits for. */
void calls_caller_left(struct core *c, struct core_time now, struct attempt *a);

#endif
