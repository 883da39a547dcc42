/* What `skep dashboard` runs: the page and the API on loopback, by a person's own certificate.
 * Every user of the machine reaches loopback, so requests need a random token, which is printed as
 * part of the address.
 *
 * Thread: one, until SIGINT, SIGTERM or SIGHUP. */
#ifndef SCHEDULER_WEB_DASHBOARD_H
#define SCHEDULER_WEB_DASHBOARD_H

#include "common/status.h"

#include <stdint.h>

struct web_route;

struct dashboard_options {
    const char *contexts;            /* the file */
    const char *context;             /* NULL: the current one */
    uint16_t port;                   /* 0: a free one */
    const struct web_route *preview; /* not NULL: serves that function instead of the page */
    bool browser;                    /* one is opened, where there is a display */
    const char *link; /* not NULL: prints the URL of this link to a sandbox, and not the token */
};

struct status dashboard_run(const struct dashboard_options *o, struct errmsg *msg);

#endif
