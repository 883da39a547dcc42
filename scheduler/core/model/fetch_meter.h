/* The progress of a node's fetch, and the rate that follows from its agent's reports. */
#ifndef SCHEDULER_CORE_MODEL_FETCH_METER_H
#define SCHEDULER_CORE_MODEL_FETCH_METER_H

#include "scheduler/core/base/parts.h"

/* All zeros: nothing is being fetched. */
struct fetch_meter {
    uint64_t bytes, done_bytes;
    struct name source;   /* a node; empty: the schedulers */
    uint64_t advanced_us; /* when done_bytes last grew, or the first report came */
    uint64_t sample_us, sample_bytes;
    double bytes_per_second; /* 0: not known yet */
};

/* Takes a report. bytes 0 ends the fetch. */
void fetch_meter_note(struct fetch_meter *m, struct core_time now, uint64_t done_bytes,
                      uint64_t bytes, const char *source);
/* The time until the end at the present rate. 0: not known. */
uint64_t fetch_meter_left_us(const struct fetch_meter *m);
/* Writes "40 of 100 MiB from n2 at 20 MiB/s, 3 s left". */
void fetch_meter_describe(const struct fetch_meter *m, char *out, size_t out_size);

#endif
