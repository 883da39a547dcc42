/* The plain HTTP server of acme.listen. It serves the HTTP-01 challenges that an ACME client writes
 * below acme.webroot, and redirects every other request to HTTPS. It reaches neither the API nor a
 * function.
 *
 * Thread: the loop's; blocks on the disk. */
#ifndef SCHEDULER_WEB_PROXY_ACME_H
#define SCHEDULER_WEB_PROXY_ACME_H

#include "common/config/config_web.h"
#include "common/http/http.h"

/* All zeros: it does not run. */
struct acme {
    struct http_server *http;
    const char *webroot;
    unsigned https_port;
};

/* Does nothing without acme.webroot. Errors of http_server_listen; stop it then too. */
struct status acme_start(struct acme *a, uv_loop_t *loop, const struct web_config *c,
                         unsigned https_port, struct errmsg *msg);
/* a must stay until the loop has ended. */
void acme_stop(struct acme *a);

#endif
