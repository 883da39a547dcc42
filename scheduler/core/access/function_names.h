/* Which names of functions the leader knows. */
#ifndef SCHEDULER_CORE_ACCESS_FUNCTION_NAMES_H
#define SCHEDULER_CORE_ACCESS_FUNCTION_NAMES_H

#include "scheduler/core/base/parts.h"

/* A name is known while a function has it, or anything of one is kept: instances,
 * durable invocations, dead letters, decisions. */
bool function_is_known(const struct core *c, const char *name);
/* NOT_FOUND, with the nearest name that a function has; the text otherwise ends in the third
 * parameter. */
#define SEE_FUNCTION_LIST "; see skep function list"
struct status function_unknown(const struct core *c, const char *name, const char *otherwise,
                               struct errmsg *msg);
/* OK for a known name, and for "", which means all of them; otherwise as above. */
struct status function_name_check(const struct core *c, const char *name, struct errmsg *msg);

#endif
