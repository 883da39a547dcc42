/* The leader's side of `skep domain`: the actions, whose prototypes come from access_rows.h, and
 * the alert about certificates. */
#ifndef SCHEDULER_CORE_ACTIONS_DOMAIN_REQUESTS_H
#define SCHEDULER_CORE_ACTIONS_DOMAIN_REQUESTS_H

#include "scheduler/core/base/parts.h"

constexpr uint64_t CERTIFICATE_WARN_MS = UINT64_C(14) * 24 * 3600 * 1000;

/* Raises certificate_expires for domains, and for the certificate files of each skep-web. */
void certificate_alerts(struct core *c, struct core_time now);

#endif
