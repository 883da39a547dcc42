/* Runs independent tasks on several threads.
 *
 * Thread: any, blocking; the caller's thread runs tasks too. */
#ifndef CLI_IMAGE_PARALLEL_H
#define CLI_IMAGE_PARALLEL_H

#include "common/status.h"

#include <stddef.h>

enum { PARALLEL_THREADS_MAX = 32 };

typedef struct status (*parallel_task)(void *data, size_t index, struct errmsg *msg);

/* The CPUs that this process may use, up to PARALLEL_THREADS_MAX. */
size_t parallel_cpus(void);
/* Starts the tasks in the order of their indexes. Returns the first failure, after which no task
 * starts. */
struct status parallel_run(size_t count, size_t threads, parallel_task task, void *data,
                           struct errmsg *msg);

#endif
