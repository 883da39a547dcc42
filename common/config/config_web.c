#include "common/config/config_web.h"

#include "common/config/config_values.h"
#include "common/mem.h"

#include <stdio.h>

struct raw_http {
    char *listen;
    char *certificate;
    char *key;
    char *shutdown_timeout;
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
    struct raw_log log;
};

static const cyaml_schema_value_t address_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 1, YAMLDOC_BYTES_MAX)};

static const cyaml_schema_field_t http_fields[] = {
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
};

static const struct yamldoc_number web_numbers[] = {
    YAMLDOC_NUMBER("http.shutdown_timeout", struct raw_web, http.shutdown_timeout, UNIT_DURATION, 0,
                   CONFIG_WEB_SHUTDOWN_MS_MAX, struct web_config, http_shutdown_timeout_ms),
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
    char *const texts[] = {c->data,        c->identity.ca,      c->identity.cert, c->identity.key,
                           c->http_listen, c->http_certificate, c->http_key};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        mem_free(texts[i]);
    }
    mem_free(c);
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
