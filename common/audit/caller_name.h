/* How bindings and their audit records name a function that calls another.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_AUDIT_CALLER_NAME_H
#define COMMON_AUDIT_CALLER_NAME_H

#include "common/ids.h"

#define ACCESS_CALLER_PREFIX "function."

enum { CALLER_READABLE_BYTES = 28 }; /* of a function's name, in a user name that has a digest */

/* The function's name as a user and as a tenant. No two functions have the same. */
struct name access_caller_name(const char *function);

#endif
