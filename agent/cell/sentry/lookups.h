/* Records the paths that a cell uses (agent/cell/common/lookup_log.h), so that its snapshot can
 * depend on the files in its volumes. Only the sentry also sees the lookups that find nothing.
 *
 * The kernel then does each call as if it were native. A process that changes the path meanwhile
 * harms only its own snapshot.
 *
 * Thread: the sentry's only one; lookups_filter runs in process 1. */
#ifndef AGENT_CELL_SENTRY_LOOKUPS_H
#define AGENT_CELL_SENTRY_LOOKUPS_H

#include <linux/filter.h>

struct sentry_call;

/* Returns a filter like `first`, which sends the lookups that it allows to the sentry. The code is
 * in static memory. */
struct sock_fprog lookups_filter(struct sock_fprog first);
/* Creates the log, before the sentry's own filter. -1 and errno. */
int lookups_open();
/* Whether that filter sends the call. */
bool lookups_have(long number);
/* Adds the paths of such a call to the log. */
void lookups_note(int log_fd, const struct sentry_call *c);

#endif
