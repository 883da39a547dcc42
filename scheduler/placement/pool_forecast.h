/* How much load a node pool prepares for, and how long it keeps machines. Loads are in machines.
 *
 * Each second compares the highest load of the last boot time with the level at its beginning. A
 * histogram keeps these ratios, and the pool prepares for the quantile that its `spare` names. The
 * level is the mean of ten seconds: a single second would add its noise to both sides.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_POOL_FORECAST_H
#define SCHEDULER_PLACEMENT_POOL_FORECAST_H

#include <stdint.h>

enum {
    POOL_FORECAST_SECONDS_MAX = 600, /* A longer boot counts as this long. */
    POOL_FORECAST_BINS = 64,         /* 16 for each doubling */
    POOL_PEAKS_MAX = 64,
};

/* All zeros: no history, and no growth is expected. */
struct pool_forecast {
    float loads[POOL_FORECAST_SECONDS_MAX]; /* a ring */
    bool estimated[POOL_FORECAST_SECONDS_MAX];
    uint64_t seconds;
    float growths[POOL_FORECAST_BINS];
    float samples;
    float highest, highest_before; /* loads of this hour and of the last */
};

/* Adds the load of the next second. estimated: work waits for a machine, so its load is not
 * known. */
void pool_forecast_note(struct pool_forecast *f, double load, bool estimated, uint64_t boot_ms);
/* The factor by which the load grew at most, in spare_milli of 1,000 boot times. */
double pool_forecast_growth(const struct pool_forecast *f, uint32_t spare_milli, uint64_t boot_ms);
double pool_forecast_level(const struct pool_forecast *f);
/* The load to prepare for: at least the level, and 0 for a level of 0. */
double pool_forecast_load(const struct pool_forecast *f, double growth);

/* A pool's size when it last needed all its machines, or when this leader found it. */
struct pool_anchor {
    uint32_t machines;
    double level;
    bool found; /* by this leader */
};

/* How many machines to keep although only `needed` are needed now. While the load has not fallen
 * since the anchor, the difference is the noise of the growth quantile, or history that a former
 * leader had. One machine is kept for the noise, and all while the history is short, as far as
 * unseen growth could need them. */
uint32_t pool_forecast_held(const struct pool_forecast *f, struct pool_anchor anchor,
                            uint32_t needed, uint64_t boot_ms);

/* How many slots work off `waiting` invocations within a boot time; at most one for each. */
uint64_t pool_backlog_slots(uint64_t waiting, uint64_t run_us, uint64_t boot_ms);
/* For how long a pool keeps a machine that it does not need, unless its operator says. */
uint64_t pool_keep_ms(uint64_t boot_ms);

/* The most machines that a pool has needed lately. All zeros: none. */
struct pool_peaks {
    struct pool_peak {
        uint32_t machines;
        uint64_t at_us;
    } peaks[POOL_PEAKS_MAX]; /* each is lower and later than the one before */
    uint32_t count;
};

/* Notes a need, and forgets the needs that are older than keep_ms. */
void pool_peaks_note(struct pool_peaks *p, struct pool_peak need, uint64_t keep_ms);
/* How many machines a pool with `present` machines should have. It grows at once to `needed`, and
 * shrinks to its highest peak by an eighth of the surplus at a time. */
uint32_t pool_peaks_target(const struct pool_peaks *p, uint32_t needed, uint32_t present);

#endif
