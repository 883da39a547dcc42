/* web.yaml, the configuration of skep-web. As the others (config.h).
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_CONFIG_CONFIG_WEB_H
#define COMMON_CONFIG_CONFIG_WEB_H

#include "common/config/config.h"
#include "common/function/egress_rule.h"

#define CONFIG_WEB_LISTEN_DEFAULT "0.0.0.0:8443"
/* TimeoutStopSec of skep-web.service is above the maximum. */
enum { CONFIG_WEB_SHUTDOWN_MS_DEFAULT = 20 * 1000, CONFIG_WEB_SHUTDOWN_MS_MAX = 3600 * 1000 };

#define CONFIG_WEB_ACME_LISTEN_DEFAULT "0.0.0.0:80"
enum { CONFIG_WEB_HOSTS_MAX = 32, CONFIG_WEB_PROXIES_MAX = 64, CONFIG_WEB_CERTIFICATES_MAX = 256 };

struct config_certificate {
    char *certificate, *key; /* paths */
};

struct web_config {
    struct name cluster;
    struct name name;
    char **schedulers;
    size_t schedulers_count;
    char *listen, *advertise; /* for agents; each may be NULL */
    bool relay;
    char *data;
    struct config_identity identity;
    char *http_listen;
    char *http_certificate; /* with http_key; NULL: clients are shown the identity's */
    char *http_key;
    uint64_t http_shutdown_timeout_ms; /* how long a stop waits for open requests */
    struct config_certificate http_certificates[CONFIG_WEB_CERTIFICATES_MAX]; /* chosen by SNI */
    size_t http_certificates_count;
    char *http_hosts[CONFIG_WEB_HOSTS_MAX]; /* names of the API besides `name` */
    size_t http_hosts_count;
    struct ip_range http_proxies[CONFIG_WEB_PROXIES_MAX];
    size_t http_proxies_count;
    /* Each of the following texts may be NULL. */
    char *functions_domain;
    uint32_t functions_port; /* in URLs; 0: that of http_listen */
    bool functions_access_log;
    char *functions_listen;     /* plain HTTP on loopback */
    char *functions_token_file; /* common/pki/browser_key.h */
    char *acme_webroot;
    char *acme_listen; /* set with acme_webroot */
    struct config_drill drill;
    struct config_log log;
};

struct status web_config_load(const char *path, struct web_config **out, struct errmsg *msg);
struct status web_config_parse(const char *name, struct bytes text, struct web_config **out,
                               struct errmsg *msg);
void web_config_close(struct web_config *c); /* frees c; NULL is fine */

#endif
