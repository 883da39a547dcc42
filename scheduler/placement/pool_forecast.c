#include "scheduler/placement/pool_forecast.h"

#include <string.h>

constexpr double BIN_RATIO = 1.0442737824274138; /* the 16th root of 2 */
/* Added to both sides of a ratio, so that a second call beside the first is no doubling. */
constexpr double LOAD_OFFSET = 0.25;
/* A load is not expected to exceed both this multiple of itself and the highest load so far. */
constexpr double UNSEEN_GROWTH_MAX = 1.5;

enum {
    HOUR_S = 3600,
    LEVEL_S = 10,
    DIP_S = 30,  /* A load that was as high within this time has only dipped. */
    ORDER_S = 5, /* from a change of the load until a machine is ordered */
    /* A shorter history is filled up with boot times without growth. So a single step in the load
     * is not enough for the default quantile. */
    WINDOWS_MIN = 25,
    KEEP_MS_MIN = 120000,
    KEEP_MS_MAX = 600000,
};

static uint64_t window_s(uint64_t boot_ms)
{
    const uint64_t seconds = boot_ms / 1000 + ORDER_S, most = POOL_FORECAST_SECONDS_MAX - DIP_S;
    return seconds < most ? seconds : most;
}

static double load_before(const struct pool_forecast *f, uint64_t seconds)
{
    return f->loads[(f->seconds - 1 - seconds) % POOL_FORECAST_SECONDS_MAX];
}

static double level_before(const struct pool_forecast *f, uint64_t seconds)
{
    double sum = 0;
    uint64_t count = 0;
    for (; count < LEVEL_S && seconds + count < f->seconds; count++) {
        sum += load_before(f, seconds + count);
    }
    return count == 0 ? 0 : sum / (double)count;
}

double pool_forecast_level(const struct pool_forecast *f)
{
    return level_before(f, 0);
}

static bool was_estimated(const struct pool_forecast *f, uint64_t seconds)
{
    bool estimated = false;
    for (uint64_t k = seconds; k < seconds + LEVEL_S && k < f->seconds; k++) {
        estimated = estimated || f->estimated[(f->seconds - 1 - k) % POOL_FORECAST_SECONDS_MAX];
    }
    return estimated;
}

static double peak_before(const struct pool_forecast *f, uint64_t seconds, uint64_t count)
{
    double highest = 0;
    for (uint64_t k = seconds; k < seconds + count && k < f->seconds; k++) {
        highest = load_before(f, k) > highest ? load_before(f, k) : highest;
    }
    return highest;
}

/* Growth from no load is not counted: no factor would have prepared for it. Nor is growth from an
 * estimate, which rises as the pool catches up. Nor is the end of a dip: the pool still has those
 * machines, and the quantile of a steady load would wander across the threshold for another. */
static void growth_note(struct pool_forecast *f, uint64_t window)
{
    const double base = was_estimated(f, window) ? 0 : level_before(f, window);
    const double reached = peak_before(f, 0, window);
    const double highest = base > 0 && reached > peak_before(f, window, DIP_S) ? reached : 0;
    double bound = base + LOAD_OFFSET;
    uint32_t bin = 0;
    for (; bin + 1 < POOL_FORECAST_BINS && highest + LOAD_OFFSET > bound; bin++) {
        bound *= BIN_RATIO;
    }
    f->growths[bin]++;
    f->samples++;
}

static void age(struct pool_forecast *f)
{
    for (uint32_t bin = 0; bin < POOL_FORECAST_BINS; bin++) {
        f->growths[bin] /= 2;
    }
    f->samples /= 2;
    f->highest_before = f->highest;
    f->highest = 0;
}

void pool_forecast_note(struct pool_forecast *f, double load, bool estimated, uint64_t boot_ms)
{
    f->estimated[f->seconds % POOL_FORECAST_SECONDS_MAX] = estimated;
    f->loads[f->seconds++ % POOL_FORECAST_SECONDS_MAX] = (float)load;
    if (f->seconds % HOUR_S == 0) {
        age(f);
    }
    f->highest = (float)load > f->highest ? (float)load : f->highest;
    if (f->seconds > window_s(boot_ms)) {
        growth_note(f, window_s(boot_ms));
    }
}

double pool_forecast_growth(const struct pool_forecast *f, uint32_t spare_milli, uint64_t boot_ms)
{
    const double least = (double)(WINDOWS_MIN * (window_s(boot_ms) + LEVEL_S));
    /* A history that was halved is not short. */
    const bool is_short = f->seconds < HOUR_S && (double)f->samples < least;
    const double samples = is_short ? least : (double)f->samples;
    double ignored = samples * (1000 - spare_milli) / 1000, growth = 1;
    uint32_t bin = POOL_FORECAST_BINS - 1;
    for (; bin > 0 && (double)f->growths[bin] <= ignored; bin--) {
        ignored -= (double)f->growths[bin];
    }
    for (; bin > 0; bin--) {
        growth *= BIN_RATIO;
    }
    return growth;
}

double pool_forecast_load(const struct pool_forecast *f, double growth)
{
    const double load = pool_forecast_level(f);
    const double seen = f->highest > f->highest_before ? f->highest : f->highest_before;
    const double most = seen > load * UNSEEN_GROWTH_MAX ? seen : load * UNSEEN_GROWTH_MAX;
    const double grown = load + (load + LOAD_OFFSET) * (growth - 1);
    return load <= 0 ? 0 : grown < most ? grown : most;
}

uint32_t pool_forecast_held(const struct pool_forecast *f, struct pool_anchor anchor,
                            uint32_t needed, uint64_t boot_ms)
{
    const double level = pool_forecast_level(f);
    /* Minimums and waiting parents need machines too, but are no load. */
    const double base = anchor.found && level >= LOAD_OFFSET && needed > level ? needed : level;
    const double most = base + level * (UNSEEN_GROWTH_MAX - 1);
    const uint32_t unseen = (uint32_t)most + (most > (uint32_t)most);
    uint32_t held = anchor.machines < unseen ? anchor.machines : unseen;
    if (f->seconds >= WINDOWS_MIN * (window_s(boot_ms) + LEVEL_S) && held > needed + 1) {
        held = needed + 1;
    }
    return level + LOAD_OFFSET >= anchor.level && held > needed ? held : needed;
}

uint64_t pool_backlog_slots(uint64_t waiting, uint64_t run_us, uint64_t boot_ms)
{
    const uint64_t boot_us = boot_ms * 1000;
    if (run_us >= boot_us) {
        return waiting;
    }
    const unsigned __int128 work_us = (unsigned __int128)waiting * (run_us > 0 ? run_us : 1);
    return (uint64_t)((work_us + boot_us - 1) / boot_us);
}

uint64_t pool_keep_ms(uint64_t boot_ms)
{
    return 2 * boot_ms < KEEP_MS_MIN   ? KEEP_MS_MIN
           : 2 * boot_ms > KEEP_MS_MAX ? KEEP_MS_MAX
                                       : 2 * boot_ms;
}

void pool_peaks_note(struct pool_peaks *p, struct pool_peak need, uint64_t keep_ms)
{
    uint32_t old = 0;
    while (old < p->count && p->peaks[old].at_us + keep_ms * 1000 <= need.at_us) {
        old++;
    }
    p->count -= old;
    memmove(p->peaks, p->peaks + old, p->count * sizeof p->peaks[0]);
    while (p->count > 0 && p->peaks[p->count - 1].machines <= need.machines) {
        p->count--;
    }
    if (p->count == POOL_PEAKS_MAX) {
        need.machines = p->peaks[--p->count].machines;
    }
    p->peaks[p->count++] = need;
}

uint32_t pool_peaks_target(const struct pool_peaks *p, uint32_t needed, uint32_t present)
{
    const uint32_t peak =
        p->count > 0 && p->peaks[0].machines > needed ? p->peaks[0].machines : needed;
    if (peak >= present) {
        return needed > present ? needed : present;
    }
    return present - 1 - (present - peak) / 8;
}
