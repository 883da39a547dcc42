/* The faults calls.fail and calls.slow: the leader fails or delays a share of one function's
 * attempts, of calls and of durable invocations.
 *
 *     attempt_run -> held: the attempt has its slot, and its agent knows nothing of it
 *         -> it fails as if its handler had failed; no instance crashes
 *         -> its invoke leaves after the delay, which counts against its timeout
 *
 * A durable attempt's failure counts against its retries. When the fault ends, every held invoke
 * leaves at once. The share is exact: every second attempt at 50%, beginning with the first. */
#ifndef SCHEDULER_CORE_INVOCATIONS_CALL_FAULTS_H
#define SCHEDULER_CORE_INVOCATIONS_CALL_FAULTS_H

#include "scheduler/core/base/parts.h"

/* The last such fault of a function. It stays after its end, for its counts, which are this
 * leader's. */
struct call_fault {
    char function[NAME_BYTES_MAX + 1];
    char exercise[NAME_BYTES_MAX + 1];
    struct id128 run;
    uint32_t step;
    uint32_t share_milli, delay_ms; /* delay_ms 0: the attempts fail */
    uint64_t until_ms;
    uint64_t since_us, ended_us; /* ended_us 0: not yet */
    uint64_t attempts, affected;
    UT_hash_handle hh;
};

const struct call_fault *call_fault_find(const struct core *c, const char *function);
bool call_fault_is_active(const struct core *c, struct core_time now, const struct call_fault *f);
/* Begins and ends faults as the records say. */
void call_faults_sync(struct core *c, struct core_time now);
void call_faults_clear(struct core *c);

/* Whether a fault holds this attempt, which has just taken its slot. Its deadline entry then says
 * when call_faults_release is due. */
bool call_faults_hold(struct core *c, struct core_time now, struct attempt *a);
/* Sends or ends a held attempt. May free it. */
void call_faults_release(struct core *c, struct core_time now, struct attempt *a);

#endif
