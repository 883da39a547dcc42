/* Runs removals on the thread pool, one at a time for each loop. Removals come in batches, and each
 * may take seconds. Queued directly, they would take all threads, and fetches and starts would wait
 * for the whole batch.
 *
 * Thread: the loop's. */
#ifndef AGENT_DISK_REMOVAL_QUEUE_H
#define AGENT_DISK_REMOVAL_QUEUE_H

#include <uv.h>

/* As uv_queue_work, but the request begins after the earlier removals, and only its `data` is
 * valid in the callbacks. `subject` names it for removal_queue_hurry, and may be NULL. */
void removal_queue_add(uv_loop_t *loop, uv_work_t *request, const void *subject, uv_work_cb run,
                       uv_after_work_cb done);
/* Makes the subject's removal the next one, because a start waits for it. Does nothing if there is
 * none, or if it has begun. */
void removal_queue_hurry(const void *subject);

#endif
