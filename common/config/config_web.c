#include "common/config/config_web.h"

#include "common/config/config_values.h"
#include "common/function/web_address.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

struct raw_http {
    char *listen;
    char *certificate;
    char *key;
    char *shutdown_timeout;
    struct config_certificate *certificates;
    uint32_t certificates_count;
    char **hosts;
    uint32_t hosts_count;
    char **proxies;
    uint32_t proxies_count;
};

struct raw_functions {
    char *domain;
    char *port;
    char *access_log;
    char *listen;
    char *token_file;
};

struct raw_acme {
    char *webroot;
    char *listen;
};

struct raw_web {
    char *cluster;
    char *name;
    char **schedulers;
    uint32_t schedulers_count;
    char *data;
    char *ca;
    char *cert;
    char *key;
    struct raw_http http;
    struct raw_functions functions;
    struct raw_acme acme;
    struct raw_log log;
};

static const cyaml_schema_value_t address_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 1, YAMLDOC_BYTES_MAX)};

static const cyaml_schema_field_t certificate_fields[] = {
    YAMLDOC_REQUIRED_TEXT("certificate", struct config_certificate, certificate),
    YAMLDOC_REQUIRED_TEXT("key", struct config_certificate, key),
    CYAML_FIELD_END,
};
static const cyaml_schema_value_t certificate_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct config_certificate, certificate_fields)};

static const cyaml_schema_field_t functions_fields[] = {
    YAMLDOC_TEXT("domain", struct raw_functions, domain),
    YAMLDOC_TEXT("port", struct raw_functions, port),
    YAMLDOC_TEXT("access_log", struct raw_functions, access_log),
    YAMLDOC_TEXT("listen", struct raw_functions, listen),
    YAMLDOC_TEXT("token_file", struct raw_functions, token_file),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t acme_fields[] = {
    YAMLDOC_TEXT("webroot", struct raw_acme, webroot),
    YAMLDOC_TEXT("listen", struct raw_acme, listen),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t http_fields[] = {
    CYAML_FIELD_SEQUENCE("certificates", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_http,
                         certificates, &certificate_schema, 0, CONFIG_WEB_CERTIFICATES_MAX),
    CYAML_FIELD_SEQUENCE("hosts", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_http, hosts,
                         &address_schema, 0, CONFIG_WEB_HOSTS_MAX),
    CYAML_FIELD_SEQUENCE("proxies", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_http,
                         proxies, &address_schema, 0, CONFIG_WEB_PROXIES_MAX),
    YAMLDOC_TEXT("listen", struct raw_http, listen),
    YAMLDOC_TEXT("certificate", struct raw_http, certificate),
    YAMLDOC_TEXT("key", struct raw_http, key),
    YAMLDOC_TEXT("shutdown_timeout", struct raw_http, shutdown_timeout),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t web_fields[] = {
    YAMLDOC_REQUIRED_TEXT("cluster", struct raw_web, cluster),
    YAMLDOC_REQUIRED_TEXT("name", struct raw_web, name),
    CYAML_FIELD_SEQUENCE("schedulers", CYAML_FLAG_POINTER, struct raw_web, schedulers,
                         &address_schema, 1, CONFIG_SCHEDULERS_MAX),
    YAMLDOC_REQUIRED_TEXT("data", struct raw_web, data),
    YAMLDOC_REQUIRED_TEXT("ca", struct raw_web, ca),
    YAMLDOC_REQUIRED_TEXT("cert", struct raw_web, cert),
    YAMLDOC_REQUIRED_TEXT("key", struct raw_web, key),
    YAMLDOC_PART("http", struct raw_web, http, http_fields),
    YAMLDOC_PART("functions", struct raw_web, functions, functions_fields),
    YAMLDOC_PART("acme", struct raw_web, acme, acme_fields),
    YAMLDOC_PART("log", struct raw_web, log, config_log_fields),
    CYAML_FIELD_END,
};
static const cyaml_schema_value_t web_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_POINTER, struct raw_web, web_fields)};

#define WEB_TEXT(path, kind, raw_member, member)                                                   \
    TEXT_ROW(path, kind, struct raw_web, raw_member, struct web_config, member)
static const struct text_row web_texts[] = {
    WEB_TEXT("cluster", TEXT_NAME, cluster, cluster),
    WEB_TEXT("name", TEXT_NAME, name, name),
    WEB_TEXT("data", TEXT_PATH, data, data),
    WEB_TEXT("ca", TEXT_PATH, ca, identity.ca),
    WEB_TEXT("cert", TEXT_PATH, cert, identity.cert),
    WEB_TEXT("key", TEXT_PATH, key, identity.key),
    WEB_TEXT("http.listen", TEXT_LISTEN, http.listen, http_listen),
    WEB_TEXT("http.certificate", TEXT_PATH, http.certificate, http_certificate),
    WEB_TEXT("http.key", TEXT_PATH, http.key, http_key),
    WEB_TEXT("functions.listen", TEXT_LISTEN, functions.listen, functions_listen),
    WEB_TEXT("functions.token_file", TEXT_PATH, functions.token_file, functions_token_file),
    WEB_TEXT("acme.webroot", TEXT_PATH, acme.webroot, acme_webroot),
    WEB_TEXT("acme.listen", TEXT_LISTEN, acme.listen, acme_listen),
};

static const struct yamldoc_number web_numbers[] = {
    YAMLDOC_NUMBER("http.shutdown_timeout", struct raw_web, http.shutdown_timeout, UNIT_DURATION, 0,
                   CONFIG_WEB_SHUTDOWN_MS_MAX, struct web_config, http_shutdown_timeout_ms),
    YAMLDOC_NUMBER("functions.port", struct raw_web, functions.port, UNIT_COUNT, 1, UINT16_MAX,
                   struct web_config, functions_port),
};

void web_config_close(struct web_config *c)
{
    if (c == NULL) {
        return;
    }
    for (size_t i = 0; i < c->schedulers_count; i++) {
        mem_free(c->schedulers[i]);
    }
    mem_free(c->schedulers);
    for (size_t i = 0; i < c->http_hosts_count; i++) {
        mem_free(c->http_hosts[i]);
    }
    for (size_t i = 0; i < c->http_certificates_count; i++) {
        mem_free(c->http_certificates[i].certificate);
        mem_free(c->http_certificates[i].key);
    }
    char *const texts[] = {c->data,
                           c->identity.ca,
                           c->identity.cert,
                           c->identity.key,
                           c->http_listen,
                           c->http_certificate,
                           c->http_key,
                           c->functions_domain,
                           c->functions_listen,
                           c->functions_token_file,
                           c->acme_webroot,
                           c->acme_listen};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        mem_free(texts[i]);
    }
    mem_free(c);
}

static struct status http_lists_take(const struct yamldoc *d, struct raw_http *raw,
                                     struct web_config *c, struct errmsg *msg)
{
    char path[YAMLDOC_PATH_BYTES], key_path[YAMLDOC_PATH_BYTES];
    for (uint32_t i = 0; i < raw->hosts_count; i++) {
        (void)snprintf(path, sizeof path, "http.hosts[%u]", i);
        TRY(yamldoc_blame(d, path, web_base_check(raw->hosts[i], msg), msg));
        c->http_hosts[c->http_hosts_count++] = raw->hosts[i];
        raw->hosts[i] = NULL;
    }
    for (uint32_t i = 0; i < raw->proxies_count; i++) {
        (void)snprintf(path, sizeof path, "http.proxies[%u]", i);
        TRY(yamldoc_blame(d, path, ip_range_parse(raw->proxies[i], &c->http_proxies[i], msg), msg));
        c->http_proxies_count++;
    }
    for (uint32_t i = 0; i < raw->certificates_count; i++) {
        (void)snprintf(path, sizeof path, "http.certificates[%u].certificate", i);
        (void)snprintf(key_path, sizeof key_path, "http.certificates[%u].key", i);
        const struct text_row rows[] = {TEXT_ROW(path, TEXT_PATH, struct config_certificate,
                                                 certificate, struct config_certificate,
                                                 certificate),
                                        TEXT_ROW(key_path, TEXT_PATH, struct config_certificate,
                                                 key, struct config_certificate, key)};
        TRY(config_texts_take(d, rows, 2, &raw->certificates[i],
                              &c->http_certificates[c->http_certificates_count++], msg));
    }
    return status_ok();
}

static struct status functions_take(const struct yamldoc *d, struct raw_functions *raw,
                                    struct web_config *c, struct errmsg *msg)
{
    if (raw->domain != NULL) {
        TRY(yamldoc_blame(d, "functions.domain", web_base_check(raw->domain, msg), msg));
        if (strlen(raw->domain) + WEB_LABEL_BYTES_MAX >= WEB_HOST_BYTES_MAX) {
            return yamldoc_fail(d, "functions.domain", STATUS_INVALID, msg,
                                "is too long for a function's label in front of it");
        }
        c->functions_domain = raw->domain;
        raw->domain = NULL;
    }
    if (c->functions_token_file != NULL && c->functions_listen == NULL) {
        return yamldoc_fail(d, "functions.token_file", STATUS_INVALID, msg,
                            "has no effect without functions.listen");
    }
    if (c->acme_listen != NULL && c->acme_webroot == NULL) {
        return yamldoc_fail(d, "acme.listen", STATUS_INVALID, msg, "needs acme.webroot");
    }
    if (c->acme_webroot != NULL && c->acme_listen == NULL &&
        (c->acme_listen = mem_strdup(CONFIG_WEB_ACME_LISTEN_DEFAULT)) == NULL) {
        return status_of(STATUS_NOMEM);
    }
    return config_bool_take(d, "functions.access_log", raw->access_log, &c->functions_access_log,
                            msg);
}

static struct status web_fill(const struct yamldoc *d, struct raw_web *raw, struct web_config *c,
                              struct errmsg *msg)
{
    TRY(config_texts_take(d, web_texts, sizeof web_texts / sizeof web_texts[0], raw, c, msg));
    c->http_shutdown_timeout_ms = CONFIG_WEB_SHUTDOWN_MS_DEFAULT;
    TRY(yamldoc_numbers(d, web_numbers, sizeof web_numbers / sizeof web_numbers[0], raw, c, msg));
    for (uint32_t i = 0; i < raw->schedulers_count; i++) {
        char path[YAMLDOC_PATH_BYTES];
        (void)snprintf(path, sizeof path, "schedulers[%u]", i);
        TRY(yamldoc_blame(d, path, address_check(raw->schedulers[i], 1, msg), msg));
    }
    c->schedulers = raw->schedulers;
    c->schedulers_count = raw->schedulers_count;
    raw->schedulers = NULL;
    raw->schedulers_count = 0;
    if ((c->http_certificate == NULL) != (c->http_key == NULL)) {
        return yamldoc_fail(d, "http", STATUS_INVALID, msg,
                            "set both certificate and key, or neither");
    }
    TRY(http_lists_take(d, &raw->http, c, msg));
    TRY(functions_take(d, &raw->functions, c, msg));
    if (c->http_listen == NULL) {
        c->http_listen = mem_strdup(CONFIG_WEB_LISTEN_DEFAULT);
    }
    return c->http_listen != NULL ? config_log_take(d, &raw->log, &c->log, msg)
                                  : status_of(STATUS_NOMEM);
}

/* Takes the document. */
static struct status web_take(struct yamldoc *d, struct web_config **out, struct errmsg *msg)
{
    void *raw = NULL;
    struct web_config *c = NULL;
    struct status s = yamldoc_load(d, &web_schema, &raw, msg);
    if (status_is_ok(s)) {
        c = mem_zalloc(1, sizeof *c);
        s = config_nomem_named(d, c != NULL ? web_fill(d, raw, c, msg) : status_of(STATUS_NOMEM),
                               msg);
    }
    yamldoc_unload(&web_schema, raw);
    yamldoc_close(d);
    if (!status_is_ok(s)) {
        web_config_close(c);
        return s;
    }
    *out = c;
    return s;
}

struct status web_config_load(const char *path, struct web_config **out, struct errmsg *msg)
{
    static const char *const notable[] = {"http.listen", NULL};
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    config_warn_without_value(d, notable);
    return web_take(d, out, msg);
}

struct status web_config_parse(const char *name, struct bytes text, struct web_config **out,
                               struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return web_take(d, out, msg);
}
