/* Turns the tallies of a replay into tables and time series. Counts of invocations are sums over
 * the seeds, percentiles are those of the worst seed, and all other figures are means.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_FIGURES_H
#define SIMULATIONS_REPLAY_FIGURES_H

#include "simulations/replay/replay.h"
#include "simulations/replay/sheet.h"

enum { FIGURES_RUNS_MAX = 16 };

/* The runs of a workload. */
struct figures {
    const struct workload *workload;
    const struct replay_run *runs;
    size_t runs_count;
    bool labeled; /* each row of a table begins with its run */
};

enum figures_series {
    SERIES_WAITING,
    SERIES_INSTANCES,
    SERIES_CPUS, /* at work */
    SERIES_GPUS, /* at work */
    SERIES_GIB,  /* of all instances */
    SERIES_IDLE_GIB,
    SERIES_COUNT
};

/* Each fills an empty sheet. */
void figures_functions(const struct figures *all, struct sheet *out);
void figures_namespaces(const struct figures *all, struct sheet *out);
/* Has a column for each run. */
void figures_summary(const struct figures *all, struct sheet *out);
void figures_timeline(const struct figures *all, struct sheet *out);

/* Returns a function's mean value during one of the TALLY_POINTS parts of a run. */
double figures_point(const struct workload *w, const struct replay_run *run, size_t function,
                     enum figures_series series, size_t point);
struct machines_point {
    double ready, booting, floor;
};
/* Returns the mean numbers of the pools' machines during such a part. */
struct machines_point figures_machines(const struct workload *w, const struct replay_run *run,
                                       size_t point);
/* Returns, for each function, the index of the first function of its namespace. The caller frees
 * the array. */
size_t *figures_namespace_firsts(const struct workload *w);

#endif
