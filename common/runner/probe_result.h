/* What a server's runner reports of its probes after readiness, and the agent passes on to the
 * leader: one of these numbers, or the HTTP status with which the server keeps answering. A report
 * has no text, so that anybody who may see the function may see it. The runner repeats the report
 * of a failure after each probe, so neither a new agent process nor a new leader needs a record.
 *
 * Thread: any; no state. */
#ifndef COMMON_RUNNER_PROBE_RESULT_H
#define COMMON_RUNNER_PROBE_RESULT_H

enum {
    PROBE_UNANSWERED = 1,
    PROBE_RECOVERED = 2,
    PROBE_RESULT_MAX = 999,
};

enum {
    PROBE_INTERVAL_MS = 10000,
    PROBE_INTERVALS_MAX = 6, /* that a probe waits for a busy server */
};

#endif
