#include "common/manifest/web.h"

#include "common/manifest/sizes.h"
#include "common/store/digest.h"
#include "common/units.h"

#include <stdio.h>
#include <string.h>

enum {
    LABEL_DIGEST_DIGITS = 16,
    LABEL_READABLE_MAX = WEB_LABEL_BYTES_MAX - LABEL_DIGEST_DIGITS - 3
};

bool spec_is_public(const struct function_spec *spec)
{
    return spec->web_login != nullptr && strcmp(spec->web_login, "none") == 0;
}

bool spec_is_server(const struct function_spec *spec)
{
    return spec->web && spec->runtime != nullptr && strcmp(spec->runtime, "server") == 0;
}

bool spec_runs_entrypoint(const struct function_spec *spec)
{
    if (spec->runtime != nullptr && strcmp(spec->runtime, "command") == 0) {
        return spec->command_count == 0;
    }
    return spec_is_server(spec) && spec->server_count == 0;
}

bool spec_health_lasts(const struct function_spec *spec)
{
    return (spec->sizes_omitted & SIZE_HEALTH) != 0;
}

void spec_web_defaults_add(struct function_spec *spec, bool concurrency_implied)
{
    if (spec_is_server(spec) && (spec->web_ready == nullptr || spec->web_ready[0] == '\0')) {
        spec->web_ready = "http";
    }
    if (concurrency_implied && spec->web_connections == 0) {
        spec->web_connections = WEB_CONNECTIONS_DEFAULT;
    }
}

/* Whether the text can stand in a request line as it is. */
static bool is_request_path(const char *text)
{
    for (const char *at = text; *at != '\0'; at++) {
        if (*at <= ' ' || *at > '~' || *at == '#') {
            return false;
        }
    }
    return text[0] == '/';
}

struct status web_metrics_check(const char *text, struct errmsg *msg)
{
    if (is_request_path(text)) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not a percent-encoded path such as /metrics",
                       quoted);
}

struct status web_ready_check(const char *text, struct errmsg *msg)
{
    if (is_request_path(text) || strcmp(text, "http") == 0 || strcmp(text, "port") == 0) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID,
                       "\"%s\" is not http, port, or a percent-encoded path such as /health",
                       quoted);
}

uint64_t spec_web_idle_ms(const struct function_spec *spec)
{
    return spec->web_idle_ms != 0 ? spec->web_idle_ms : WEB_IDLE_MS_DEFAULT;
}

const struct text *spec_web_paths(const struct function_spec *spec, size_t *count)
{
    static const struct text everything = {.text = "/"};
    *count = spec->web_paths_count > 0 ? spec->web_paths_count : 1;
    return spec->web_paths_count > 0 ? spec->web_paths : &everything;
}

/* A name begins with a letter or digit. */
static bool is_plain(const char *name)
{
    return strpbrk(name, "._") == nullptr && strstr(name, "--") == nullptr &&
           name[strlen(name) - 1] != '-';
}

struct status web_label_of(const char *function, char out[WEB_LABEL_BYTES_MAX + 1])
{
    struct name space;
    char joined[2 * sizeof space.text + 2], hex[DIGEST_STRING_BYTES];
    const char *slash = strchr(function, '/'), *name = slash != nullptr ? slash + 1 : function;
    qname_namespace(function, &space);
    const int size = snprintf(joined, sizeof joined, "%s--%s", name, space.text);
    if (slash == nullptr && is_plain(name)) {
        (void)snprintf(out, WEB_LABEL_BYTES_MAX + 1, "%s", name);
        return status_ok();
    }
    /* Browsers take a label that begins with "xn--" for Punycode. */
    if (is_plain(name) && is_plain(space.text) && size <= WEB_LABEL_BYTES_MAX &&
        strcmp(name, "xn") != 0) {
        memcpy(out, joined, (size_t)size + 1);
        return status_ok();
    }
    size_t used = 0;
    for (const char *at = joined; *at != '\0' && used < LABEL_READABLE_MAX; at++) {
        if (strchr("._-", *at) == nullptr) {
            out[used++] = *at;
        } else if (used > 0 && out[used - 1] != '-') {
            out[used++] = '-';
        }
    }
    used -= used > 0 && out[used - 1] == '-' ? 1 : 0;
    const struct bytes whole = bytes_of(function, strlen(function));
    struct digest digest;
    TRY(digest_of(&whole, 1, &digest));
    digest_format(&digest, hex);
    (void)snprintf(out + used, WEB_LABEL_BYTES_MAX + 1 - used, "---%.*s", LABEL_DIGEST_DIGITS, hex);
    return status_ok();
}
