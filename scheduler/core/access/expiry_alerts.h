/* The alert credential_expires: an API token, a join token, a function's binding or a user's last
 * certificate is about to expire, and something will stop then. */
#ifndef SCHEDULER_CORE_ACCESS_EXPIRY_ALERTS_H
#define SCHEDULER_CORE_ACCESS_EXPIRY_ALERTS_H

#include "scheduler/core/core.h"

enum {
    /* The alert begins this long before the expiry, or in the last third of a shorter lifetime. It
     * stays for the same time afterwards. */
    EXPIRY_WARN_MS = 7 * 24 * 3600 * 1000,
    EXPIRY_LIFETIME_MS_MIN = 24 * 3600 * 1000, /* a shorter credential is meant to expire */
};

/* For a pass of the alerts. */
void expiry_alerts_raise(struct core *c, struct core_time now);

#endif
