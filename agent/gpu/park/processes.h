/* The processes of a cell: its process 1 and all descendants. That includes orphans, because the
 * kernel makes them children of process 1, or of a subreaper below it.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_GPU_PARK_PROCESSES_H
#define AGENT_GPU_PARK_PROCESSES_H

#include "common/status.h"

#include <stddef.h>

enum { PROCESSES_MAX = 256 }; /* as many as a snapshot holds */
enum { LIBCUDA_VERSION_BYTES = 24 };

struct processes {
    int pids[PROCESSES_MAX]; /* in this program's PID namespace; the first is process 1 */
    size_t count;
};

/* Lists the process and its descendants. They keep running, so some may have exited by the time
 * that the list is used. UNSUPPORTED: more than PROCESSES_MAX. */
struct status processes_list(int first_pid, struct processes *out, struct errmsg *msg);

/* Whether the PID now names the first process or one of its descendants. */
bool process_descends_from(int pid, int first_pid);

/* Whether the process has the thread that libcuda starts in cuInit. */
bool process_has_cuda_thread(int pid);

/* Finds a libcuda in the process's memory whose version is not `other_than`, and writes that
 * version. It is the end of the file's name, such as 580.95.05. */
bool process_libcuda_find(int pid, const char *other_than, char out[static LIBCUDA_VERSION_BYTES]);

/* Puts "process N (NAME)" before the message, with the PID that the cell sees. Returns s. */
struct status process_blame(int pid, struct status s, struct errmsg *msg);

#endif
