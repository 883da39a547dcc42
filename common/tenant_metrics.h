/* The metrics of a function's own server (web.metrics), in Prometheus's text format. A tenant
 * writes that text, so it must not be able to name a series of Skep, of Prometheus or of another
 * instance, however Prometheus is configured.
 *
 * Thread: any; no state. */
#ifndef COMMON_TENANT_METRICS_H
#define COMMON_TENANT_METRICS_H

#include "common/buffer.h"
#include "common/status.h"

enum {
    TENANT_METRICS_BYTES_MAX = 1 << 20,
    TENANT_METRICS_TIMEOUT_MS = 5000,
};

/* Appends the text's samples, with their HELP and TYPE lines. Leaves out the metrics whose names
 * belong to Skep or Prometheus, and puts "exported_" before the labels that identify a target.
 * INVALID with the line's number, but none of its text; NOMEM. What was appended stays. */
struct status tenant_metrics_filter(struct bytes text, struct buffer *out, struct errmsg *msg);

#endif
