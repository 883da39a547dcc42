/* A token bucket that limits the rate at which attempts start. Only the leader uses it, so it is
 * not replicated.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_VALUES_JOB_BUCKET_H
#define SCHEDULER_STATE_VALUES_JOB_BUCKET_H

#include <stdint.h>

/* Tokens for a rate: starts a second, in millionths. */
struct job_bucket {
    uint64_t level, at_us;
};

/* The tokens that the bucket has, plus those that come within horizon_us; 0 if it has none. */
uint64_t bucket_allowance(struct job_bucket b, uint64_t rate_nano, uint32_t burst, uint64_t now_us,
                          uint64_t horizon_us);
/* Takes one token. False when there is none. rate_nano: billionths a second; 0: no limit. */
bool bucket_take(struct job_bucket *b, uint64_t rate_nano, uint32_t burst, uint64_t now_us);
/* Gives back a token that was not used. */
void bucket_give(struct job_bucket *b, uint64_t rate_nano);

#endif
