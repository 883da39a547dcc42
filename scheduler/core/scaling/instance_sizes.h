/* The memory that counts for an instance whose limit exceeds its request: the larger of the request
 * and its own memory when it became ready. Later growth does not count, so shares stay stable.
 * Agents repeat the figure in each report, from which a new leader learns it. */
#ifndef SCHEDULER_CORE_SCALING_INSTANCE_SIZES_H
#define SCHEDULER_CORE_SCALING_INSTANCE_SIZES_H

#include "scheduler/core/base/parts.h"

/* Resizes an instance that is ready, and the next start of its revision. */
void instance_size_learn(struct core *c, struct instance *i, const struct instance_report *r);
/* Applies spec_sizes_fix with the quotas of the function's namespace. */
void instance_sizes_apply_quotas(const struct core *c, struct function_spec *spec);

/* Lines of `skep why`. False: there is nothing to say. */
bool instance_size_explain(const struct instance *i, char out[REASON_BYTES_MAX]);
bool instance_gpu_part_explain(const struct instance *i, char out[REASON_BYTES_MAX]);
bool instance_throttling_explain(const struct instance *i, char out[REASON_BYTES_MAX]);

#endif
