/* skep-web as a running process: the server, the connections to the schedulers, the renewal of its
 * certificate, and signals. SIGTERM and SIGINT let requests end first, a second one does not wait;
 * SIGHUP, or a change of the files, reads http.certificate and http.key again.
 *
 * Thread: one, which runs the loop until the end. */
#ifndef SCHEDULER_WEB_WEB_H
#define SCHEDULER_WEB_WEB_H

#include "common/config/config_web.h"
#include "proto/message.h"

struct web_plan {
    const struct web_config *config;
    /* Of `skep dashboard`: the certificate is a person's and is left as it is, HTTP is plain, and
     * this token alone is let in. NULL: the certificate has the role web. */
    const char *own_token;
    const char *context; /* its name, with own_token */
    /* Of `skep run --port`, with own_token: this function is served in place of the API. */
    const struct web_route *preview;
    /* It listens, and has yet to serve its first request. A failure ends it. local_port: of
     * functions.listen, or 0. */
    struct status (*listening)(void *data, uint16_t port, uint16_t local_port, struct errmsg *msg);
    void *data;
};

/* Returns after an orderly stop, or why it could not start. */
struct status web_run(const struct web_plan *plan, struct errmsg *msg);

#endif
