/* What `skep why` says about the decisions of scaling.idle: auto, with the numbers behind them. */
#ifndef SCHEDULER_CORE_SCALING_KEEP_WARM_TEXTS_H
#define SCHEDULER_CORE_SCALING_KEEP_WARM_TEXTS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/placement/auto_idle.h"

void keep_warm_text_stop(const struct auto_idle *a, const struct auto_idle_view *v,
                         enum auto_idle_reason reason, uint64_t idle_us,
                         char out[REASON_BYTES_MAX]);
void keep_warm_text_prewarm(const struct auto_idle *a, struct auto_idle_span span,
                            char out[REASON_BYTES_MAX]);
/* False: the span is no prewarm. */
bool keep_warm_text_planned(const struct auto_idle *a, struct auto_idle_span span, uint64_t now_us,
                            char out[REASON_BYTES_MAX]);
/* Of count idle instances. The span begins now. */
void keep_warm_text_kept(const struct auto_idle *a, struct auto_idle_span span, uint32_t count,
                         char out[REASON_BYTES_MAX]);

#endif
