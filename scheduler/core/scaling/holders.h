/* Says who holds the capacity that a function lacks. Functions of other namespaces are never
 * named. */
#ifndef SCHEDULER_CORE_SCALING_HOLDERS_H
#define SCHEDULER_CORE_SCALING_HOLDERS_H

#include "scheduler/core/scaling/fair_share.h"

enum { HOLDINGS_TEXT_BYTES = 128, HOLDERS_TEXT_BYTES = 1280 };

/* Writes, for example, "4 instances (CPU 2, memory 1Gi)". */
void holders_format(struct resources r, char out[HOLDINGS_TEXT_BYTES]);
/* Lists the largest holders in f's namespace, and then the other namespaces together; "" if there
 * are none. for_asker: leaves out the functions that the current request's user may not see.
 * Otherwise the text is for a decision, which has space for only the largest holder. */
void holders_explain(const struct core *c, const struct function_state *f, bool for_asker,
                     char out[HOLDERS_TEXT_BYTES]);

#endif
