/* The order in which a namespace's running attempts get space for large outputs. An output's size
 * is unknown until its end, so partial outputs could fill the stores and wait for each other.
 *
 *   - Only the oldest upload may use the reserve that work_bounds.c keeps free.
 *   - While the oldest upload is short of space, the others get none. After OUTPUT_STALL_US, those
 *     that hold parts are preempted.
 *   - Uploads of two namespaces can block each other too. So while another namespace uploads, the
 *     oldest upload is itself preempted after OUTPUT_SHARED_STALL_US.
 *
 * An attempt that is preempted, or that times out after a wait, counts as lost: its parts are
 * deleted, and it runs again without using a retry. After OUTPUT_EXCUSED_MAX attempts, that holds
 * only for a preemption by an older upload. All of this is the leader's soft state. */
#ifndef SCHEDULER_CORE_INVOCATIONS_OUTPUT_QUEUE_H
#define SCHEDULER_CORE_INVOCATIONS_OUTPUT_QUEUE_H

#include "scheduler/core/base/parts.h"

enum { OUTPUT_STALL_US = 5000000, OUTPUT_SHARED_STALL_US = 60000000, OUTPUT_EXCUSED_MAX = 10 };

/* Returns the upload of that attempt of j, which joins the queue at its first part. NULL: the
 * attempt is not running. The functions below accept NULL. */
struct output_upload *output_queue_join(struct core *c, const struct job *j, uint32_t attempt,
                                        uint64_t attempt_term);
void output_queue_leave(struct core *c, struct output_upload *u);
bool output_queue_is_first(const struct output_upload *u);
/* Counts the uploads from u on. Each holds the state of its namespace. */
uint64_t output_queue_count(const struct output_upload *u);

/* Whether the upload may store another part. LIMIT: it waits. FAILED: it is preempted. */
struct status output_queue_check(const struct core *c, struct core_time now,
                                 struct output_upload *u, bool holds_parts, struct errmsg *msg);
/* Records that a part was refused for lack of space. */
void output_queue_refused(struct output_upload *u, struct core_time now, const char *why);
void output_queue_stored(struct output_upload *u);

/* Returns the code with which the attempt's end counts: UNKNOWN if lack of space caused it. */
enum status_code output_queue_verdict(const struct output_upload *u, enum status_code code);
/* Appends why the upload waits, if it does. */
void output_queue_explain(const struct output_upload *u, char *text, size_t size);

#endif
