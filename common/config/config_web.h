/* web.yaml, the configuration of skep-web. As the others (config.h).
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_CONFIG_CONFIG_WEB_H
#define COMMON_CONFIG_CONFIG_WEB_H

#include "common/config/config.h"

#define CONFIG_WEB_LISTEN_DEFAULT "0.0.0.0:8443"
/* TimeoutStopSec of skep-web.service is above the maximum. */
enum { CONFIG_WEB_SHUTDOWN_MS_DEFAULT = 20 * 1000, CONFIG_WEB_SHUTDOWN_MS_MAX = 3600 * 1000 };

struct web_config {
    struct name cluster;
    struct name name;
    char **schedulers;
    size_t schedulers_count;
    char *data;
    struct config_identity identity;
    char *http_listen;
    char *http_certificate; /* with http_key; NULL: clients are shown the identity's */
    char *http_key;
    uint64_t http_shutdown_timeout_ms; /* how long a stop waits for open requests */
    struct config_log log;
};

NODISCARD struct status web_config_load(const char *path, struct web_config **out,
                                        struct errmsg *msg);
NODISCARD struct status web_config_parse(const char *name, struct bytes text,
                                         struct web_config **out, struct errmsg *msg);
void web_config_close(struct web_config *c); /* frees c; NULL is fine */

#endif
