/* The text of web.json (cli/common/api_token.h). */
#include "cli/common/api_token.h"

#include <jansson.h>
#include <string.h>

struct status web_url_check(const char *text, struct errmsg *msg)
{
    const char *host = strncmp(text, "https://", 8) == 0  ? text + 8
                       : strncmp(text, "http://", 7) == 0 ? text + 7
                                                          : "";
    bool good = host[0] != '\0' && host[0] != '/' && strlen(text) <= WEB_URL_BYTES_MAX;
    for (const char *at = host; good && *at != '\0'; at++) {
        good = *at > ' ' && *at <= '~';
    }
    return good ? status_ok()
                : status_fail(msg, STATUS_INVALID, "not an address such as https://HOST:PORT");
}

/* A key that is missing, or null, is an empty text. */
static struct status field_take(const json_t *from, const char *key, char *out, size_t out_size,
                                struct errmsg *msg)
{
    const json_t *value = json_object_get(from, key);
    const char *text = value == NULL || json_is_null(value) ? "" : json_string_value(value);
    if (text == NULL || strlen(text) >= out_size) {
        return status_fail(msg, STATUS_INVALID, "%s: not a text of at most %zu bytes", key,
                           out_size - 1);
    }
    memcpy(out, text, strlen(text) + 1);
    return status_ok();
}

static struct status fields_take(const json_t *from, struct web_file *out, struct errmsg *msg)
{
    if (!json_is_object(from)) {
        return status_fail(msg, STATUS_INVALID, "not a JSON object");
    }
    TRY(field_take(from, "url", out->url, sizeof out->url, msg));
    TRY(status_prefix(msg, web_url_check(out->url, msg), "url"));
    TRY(field_take(from, "ca", out->ca, sizeof out->ca, msg));
    return field_take(from, "token", out->token, sizeof out->token, msg);
}

struct status web_file_parse(struct bytes text, struct web_file *out, struct errmsg *msg)
{
    struct web_file f;
    json_t *all = json_loadb((const char *)text.data, text.size, 0, NULL);
    struct status s = fields_take(all, &f, msg);
    json_decref(all);
    if (status_is_ok(s)) {
        *out = f;
    }
    return s;
}
