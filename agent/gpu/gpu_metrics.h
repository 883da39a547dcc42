/* The GPUs' numbers as metrics, a series a device: skep_gpu_*{gpu=UUID}.
 *
 * Thread: the loop's. */
#ifndef AGENT_GPU_GPU_METRICS_H
#define AGENT_GPU_GPU_METRICS_H

#include "common/metrics.h"
#include "proto/message.h"

enum { GPU_HOLDERS_MAX = 1024 }; /* pairs of a device and a function */

struct gpu_metrics;

/* Opens the metrics. The registry is borrowed, and freed after them. NOMEM. */
struct status gpu_metrics_open(struct gpu_metrics **out, struct metrics *registry);
void gpu_metrics_close(struct gpu_metrics *m); /* NULL is fine */
/* Updates all series. Series of devices that are gone, and of numbers that the driver does not
 * tell, end. */
void gpu_metrics_set(struct gpu_metrics *m, const struct gpu_inventory *gpu);

/* Replace the series that name the functions on each device: begin, add each instance, end. The
 * inventory must not change meanwhile. Pairs beyond GPU_HOLDERS_MAX get no series. */
void gpu_metrics_holders_begin(struct gpu_metrics *m);
void gpu_metrics_holders_add(struct gpu_metrics *m, const struct gpu_inventory *gpu,
                             const struct instance_report *r);
void gpu_metrics_holders_end(struct gpu_metrics *m, const struct gpu_inventory *gpu);

#endif
