/* The part of a support bundle that comes from hosts, and needs no scheduler: each host's check
 * and its daemons' logs. These functions fail only if the bundle cannot be written.
 *
 * Thread: one, blocking. */
#ifndef CLI_SUPPORT_HOST_REPORTS_H
#define CLI_SUPPORT_HOST_REPORTS_H

#include "cli/dev/dev_folder.h"
#include "cli/evidence/bundle.h"
#include "cli/remote/remote_host.h"

enum { HOST_REPORTS_LOG_BYTES_MAX = 4 << 20 }; /* the end of a longer log is kept */

/* Visits the hosts over ssh, several at once, for at most timeout_ms in all. The logs begin at
 * b->since_ms. SIGINT, SIGTERM and SIGHUP end the visits as the timeout does. */
struct status host_reports_write(struct bundle *b, const struct remote_hosts *hosts,
                                 uint64_t timeout_ms, struct errmsg *msg);
/* Reads the logs of a development cluster's daemons. */
struct status host_reports_write_dev(struct bundle *b, const struct dev *d, struct errmsg *msg);

#endif
