/* The keys of web.yaml, and the rules between them. */
#include "common/config/config_web.h"

#include "common/config/config_table.h"
#include "common/function/web_address.h"

#include <stdio.h>
#include <string.h>

static struct status proxy_parse(const struct yamlnode *n, void *range, struct errmsg *msg)
{
    return ip_range_parse(n->text, range, msg);
}

/* clang-format off */
#define RECORD struct config_certificate
static const struct config_key certificate_keys[] = {
    {KEY("certificate", certificate), PATH, .required = true, .help = "Certificate chain"},
    {KEY("key", key), PATH, .required = true, .help = "Private key"},
    {0},
};
#undef RECORD

#define RECORD struct web_config
static const struct config_key web_keys[] = {
    {KEY("cluster", cluster), NAME, .required = true,
     .help = "Cluster name, as in the certificate"},
    {KEY("name", name), NAME, .required = true, .help = "Gateway name, as in the certificate"},
    {LIST("schedulers", schedulers, 1, CONFIG_SCHEDULERS_MAX), ADDRESS, .required = true,
     .help = "Scheduler addresses; an unlisted leader is discovered"},
    {KEY("listen", listen), LISTEN,
     .default_help = "port 7402 of the address that reaches the schedulers",
     .help = "Address for agents. If the default port is taken, any free port is used"},
    {KEY("advertise", advertise), ADDRESS, .default_help = "`listen`",
     .help = "Address that agents connect to"},
    {KEY("relay", relay), SWITCH("no"),
     .help = "`yes` opens no port for agents, so all requests pass through the leader"},
    {KEY("data", data), PATH, .required = true,
     .help = "Data directory; its file `port` holds the listening port"},
    {KEY("ca", identity.ca), PATH, .required = true, .help = "CA certificate, a PEM file"},
    {KEY("cert", identity.cert), PATH, .required = true,
     .help = "Gateway certificate, a PEM file that is renewed in place"},
    {KEY("key", identity.key), PATH, .required = true,
     .help = "Private key, a PEM file that is renewed in place"},

    {KEY("http.listen", http_listen), LISTEN, .default_text = CONFIG_WEB_LISTEN_DEFAULT,
     .help = "Address of the [HTTP API](http-api.md) and dashboard"},
    {KEY("http.certificate", http_certificate), PATH, .default_help = "`cert`",
     .help = "Certificate chain for HTTPS, up to 16 KiB, reloaded on change or SIGHUP"},
    {KEY("http.key", http_key), PATH, .default_help = "`key`",
     .help = "Key of `http.certificate`, with the same limit and reloading. Set both or neither"},
    {ARRAY("http.certificates", http_certificates, 0), RECORDS(certificate_keys),
     .help = "Further pairs, chosen by SNI. The files may appear later"},
    {ARRAY("http.hosts", http_hosts, 0), TEXT(web_base_check),
     .default_help = "names of `http.certificate`",
     .help = "Names of the API besides `name`. If set, other names get 404"},
    {ARRAY("http.proxies", http_proxies, 0), PARSED(proxy_parse),
     .help = "Address ranges whose `X-Forwarded-*` headers functions get, and the audit log "
             "trusts"},
    {KEY("http.shutdown_timeout", http_shutdown_timeout_ms),
     NUMBER(DURATION, 0, CONFIG_WEB_SHUTDOWN_MS_MAX),
     .default_number = CONFIG_WEB_SHUTDOWN_MS_DEFAULT,
     .help = "How long open requests may run after SIGTERM"},

    {KEY("functions.domain", functions_domain), TEXT(web_parent_check),
     .default_help = "the setting `functions.domain`",
     .help = "Parent of the [default hosts](../guides/web-endpoints.md)"},
    {KEY("functions.port", functions_port), NUMBER(COUNT, 1, UINT16_MAX),
     .default_help = "of `http.listen`", .help = "Port in URLs"},
    {KEY("functions.access_log", functions_access_log), SWITCH("no"),
     .help = "Logs each request to a function"},
    {KEY("functions.listen", functions_listen), LISTEN,
     .help = "For `skep dev`: address for plain HTTP on loopback"},
    {KEY("functions.token_file", functions_token_file), PATH,
     .help = "For `skep dev`: file with the token that a URL's `skep_key` stands for"},

    {KEY("acme.webroot", acme_webroot), PATH,
     .help = "Directory for [ACME challenges](../guides/web-endpoints.md#acme)"},
    {KEY("acme.listen", acme_listen), LISTEN,
     .default_help = "`" CONFIG_WEB_ACME_LISTEN_DEFAULT "`", .help = "Address for ACME challenges"},
    {DRILL_ALLOW, .help = "As in `scheduler.yaml`; disk faults do not apply to gateways"},
    LOG_ROWS,
    {0},
};
/* clang-format on */

static struct status web_finish(const struct yamldoc *d, void *record, struct errmsg *msg)
{
    struct web_config *c = record;
    if ((c->http_certificate == nullptr) != (c->http_key == nullptr)) {
        return yamldoc_fail(d, "http", STATUS_INVALID, msg,
                            "set both certificate and key, or neither");
    }
    if (c->functions_token_file != nullptr && c->functions_listen == nullptr) {
        return yamldoc_fail(d, "functions.token_file", STATUS_INVALID, msg,
                            "has no effect without functions.listen");
    }
    if (c->relay && (c->listen != nullptr || c->advertise != nullptr)) {
        return yamldoc_fail(d, c->listen != nullptr ? "listen" : "advertise", STATUS_INVALID, msg,
                            "has no effect with relay: yes");
    }
    if (c->acme_listen != nullptr && c->acme_webroot == nullptr) {
        return yamldoc_fail(d, "acme.listen", STATUS_INVALID, msg, "needs acme.webroot");
    }
    return c->acme_webroot != nullptr
               ? config_text_default(&c->acme_listen, CONFIG_WEB_ACME_LISTEN_DEFAULT)
               : status_ok();
}

const struct config_table web_config_table = {
    .keys = web_keys, .size = sizeof(RECORD), .finish = web_finish};

struct status web_config_load(const char *path, struct web_config **out, struct errmsg *msg)
{
    static const char *const notable[] = {"http.listen", nullptr};
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    config_warn_without_value(d, notable);
    TRY(config_table_take(&web_config_table, d, out, msg));
    (void)snprintf((*out)->drill.file, sizeof(*out)->drill.file, "%s", path);
    return status_ok();
}

struct status web_config_parse(const char *name, struct bytes text, struct web_config **out,
                               struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return config_table_take(&web_config_table, d, out, msg);
}

void web_config_close(struct web_config *c)
{
    config_table_free(&web_config_table, c);
}
