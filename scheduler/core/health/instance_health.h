/* Judges an instance by the results of its attempts, and by its runner's probes.
 *
 * After a failure the instance comes last in dispatch, for a time that doubles with each failure in
 * a row. After HEALTH_FAILURES_MAX it is replaced, if it has succeeded before or another instance
 * of its revision has succeeded meanwhile. It serves until then, and a success acquits it.
 *
 * Two signs need no such comparison, and raise an alert: the last of those failures is a response
 * that timed out before its body, or the path of web.ready keeps failing. Only a probe acquits an
 * instance of the latter. If all instances fail their probes, the cause may lie elsewhere, so they
 * are replaced one at a time.
 *
 * Bad inputs look the same as a broken instance. So the replacements of a revision's replacements
 * wait for a growing time, which is long compared to a start. */
#ifndef SCHEDULER_CORE_HEALTH_INSTANCE_HEALTH_H
#define SCHEDULER_CORE_HEALTH_INSTANCE_HEALTH_H

#include "scheduler/core/base/parts.h"

enum { HEALTH_FAILURES_MAX = 5 };

/* All zeros: no attempt has ended. */
struct instance_health {
    bool has_succeeded;
    bool was_ordered;           /* to leave; another order counts as a new replacement */
    bool stalls;                /* the last failure was a response without a byte of body */
    uint32_t probe;             /* as in common/runner/probe_result.h; 0: it does not fail */
    uint32_t failures;          /* in a row */
    uint64_t first_us, last_us; /* of those */
    struct id128 last_job;      /* the invocation of the last failure */
    uint64_t avoided_until_us;  /* 0: it is not avoided */
};

struct revision_health {
    uint64_t succeeded_us; /* its last success */
    uint64_t usual_us;     /* the moving mean of the run times of its successes */
    uint32_t replacements; /* in a row; instances that ran at the same time count once */
    uint64_t replaced_us;  /* the last counted replacement */
    /* The last instance that has stalled or failed its probe, for the alert. */
    struct {
        uint64_t seen_us; /* 0: there is none, or it has recovered */
        struct id128 instance;
        struct name node;
        uint32_t probe;
    } unhealthy;
};

/* Notes the end of an attempt that is still in its instance. final: the handler has declared that
 * no retry would help, which blames the input. */
void instance_health_note(struct core *c, struct core_time now, const struct attempt *a,
                          enum status_code code, bool final);
/* Notes the head of a streamed HTTP response. A response may last for hours, so it counts by its
 * head, or with attempt.head_only by the first byte of its body. */
void instance_health_note_head(struct core *c, struct core_time now, struct attempt *a);
/* Notes that the response has a byte of body. Does nothing without attempt.head_only. */
void instance_health_note_body(struct core *c, struct core_time now, struct attempt *a);
/* result: `probe` of an instance_report. */
void instance_health_note_probe(struct core *c, struct core_time now, struct instance *i,
                                uint32_t result);
/* Notes that the caller has stopped waiting for a running call, which may mean that it hangs. */
void instance_health_note_abandoned(struct core *c, struct core_time now, const struct attempt *a);
/* Whether the instance, of the current revision, should be replaced even if it is idle. */
bool instance_health_awaits_replacement(struct core_time now, const struct instance *i);
/* Ends the avoidance when its time is over. */
void instance_health_look(struct core *c, struct core_time now, struct instance *i);
/* Describes an instance that keeps failing and is not being replaced. False: it is none. */
bool instance_health_explain(struct core_time now, const struct instance *i,
                             char out[REASON_BYTES_MAX]);
/* Describes the function's last unhealthy instance, for some minutes. False: there is none. */
bool instance_health_alert(struct core_time now, const struct function_state *f,
                           char out[REASON_BYTES_MAX]);

#endif
