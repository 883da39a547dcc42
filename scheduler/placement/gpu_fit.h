/* Decides which of a node's GPUs are of the kind that a function asks for.
 *
 * A device is a GPU, or a MIG instance of one; a GPU that is cut into MIG instances is none itself.
 * It is given while its health is ok and it is not dirty (gpu_report.dirty): whole, or in shares to
 * instances of one function.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_PLACEMENT_GPU_FIT_H
#define SCHEDULER_PLACEMENT_GPU_FIT_H

#include "proto/message.h"

/* Whether the device is of the kind that the function asks for. The model is asked for by words of
 * its name, case aside ("H100", "H100 80GB", "A100-80GB"); a MIG instance by its profile
 * ("1g.10gb", "H100 1g.10gb" when the model's name ends so), or by memory alone. Commas separate
 * alternatives. */
bool gpu_is_of_kind(const struct gpu_report *g, const struct function_spec *spec);

#endif
