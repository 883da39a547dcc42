/* The agent's metrics.
 *
 * Thread: the loop's. */
#ifndef AGENT_AGENT_METRICS_H
#define AGENT_AGENT_METRICS_H

#include "agent/core/agent_core.h"
#include "agent/disk/disk_budget.h"
#include "agent/egress/egress.h"
#include "agent/instance/prewarm.h"
#include "agent/machine.h"
#include "agent/snapshot/snapshots.h"
#include "common/metrics.h"
#include "common/net/link.h"
#include "common/wall.h"

/* Numbers that the agent copies together when somebody asks for the metrics. */
struct agent_counts {
    struct agent_core_stats core;
    struct link_stats link;
    struct machine_sample machine;
    struct disk_budget_stats disk;
    uint64_t schedulers;               /* connected */
    uint64_t lease;                    /* 1 while held */
    uint64_t cpu_millis, memory_bytes; /* capacity */
    struct egress_stats egress;
    struct prewarm_counts prewarm;
    struct snapshots_stats snapshots;
    uint64_t standbys;
    uint64_t certificate_expiry_s; /* Unix time */
};

struct agent_metrics;

struct status agent_metrics_open(struct agent_metrics **out);
void agent_metrics_close(struct agent_metrics *s);
/* Counts a start that took so long until the instance was ready. */
void agent_metrics_started(struct agent_metrics *s, uint64_t startup_us);
/* Counts an answered invocation. */
void agent_metrics_ran(struct agent_metrics *s, uint64_t run_us);
/* Updates the metrics of GPUs. */
void agent_metrics_gpus(struct agent_metrics *s, const struct gpu_inventory *gpu);
/* Updates the metrics that name the functions on those GPUs. */
void agent_metrics_gpu_holders(struct agent_metrics *s, const struct gpu_inventory *gpu,
                               const struct agent_core *core);
/* Sets the walls of cells that this machine does without; once, at the start. */
void agent_metrics_walls(struct agent_metrics *s, wall_set not_needed);
/* Appends the exposition text. NOMEM. */
struct status agent_metrics_print(struct agent_metrics *s, const struct agent_counts *counts,
                                  struct buffer *out);

#endif
