/* The text of web.json (cli/common/api_token.h). */
#include "cli/common/api_token.h"

#include "common/buffer.h"
#include "common/text_file.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

#define WHITE_SPACE " \t\r\n"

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

/* A key that is missing, or null, is an empty text. Surrounding white space is dropped. */
static struct status field_take(const json_t *from, const char *key, char *out, size_t out_size,
                                struct errmsg *msg)
{
    const json_t *value = json_object_get(from, key);
    const char *text = value == nullptr || json_is_null(value) ? "" : json_string_value(value);
    size_t size = 0;
    if (text != nullptr) {
        text += strspn(text, WHITE_SPACE);
        size = strlen(text);
        while (size > 0 && strchr(WHITE_SPACE, text[size - 1]) != nullptr) {
            size--;
        }
    }
    if (text == nullptr || size >= out_size) {
        return status_fail(msg, STATUS_INVALID, "%s: not a text of at most %zu bytes", key,
                           out_size - 1);
    }
    memcpy(out, text, size);
    out[size] = '\0';
    return status_ok();
}

static struct status fields_take(const json_t *from, struct web_file *out, struct errmsg *msg)
{
    if (!json_is_object(from)) {
        return status_fail(msg, STATUS_INVALID, "not a JSON object");
    }
    TRY(field_take(from, "url", out->url, sizeof out->url, msg));
    TRY(status_prefix(msg, web_url_check(out->url, msg), "url"));
    out->personal = json_is_true(json_object_get(from, "personal"));
    out->invited = json_is_true(json_object_get(from, "invited"));
    TRY(field_take(from, "ca", out->ca, sizeof out->ca, msg));
    return field_take(from, "token", out->token, sizeof out->token, msg);
}

static struct status utf8_parse(struct bytes text, struct web_file *out, struct errmsg *msg)
{
    if (text.size == 0) {
        return status_fail(msg, STATUS_INVALID, "the file is empty");
    }
    struct web_file f;
    json_error_t error;
    json_t *all = json_loadb((const char *)text.data, text.size, JSON_DECODE_ANY, &error);
    if (all == nullptr) { /* The parser's message would quote the file, which holds the token. */
        bool encoding = json_error_code(&error) == json_error_invalid_utf8;
        return status_fail(msg, STATUS_INVALID, "not valid %s: line %d column %d",
                           encoding ? "UTF-8" : "JSON", error.line, error.column);
    }
    struct status s = fields_take(all, &f, msg);
    json_decref(all);
    if (status_is_ok(s)) {
        *out = f;
    }
    return s;
}

/* Accepts what editors and PowerShell write: UTF-8 or UTF-16, with or without a byte order mark. */
struct status web_file_parse(struct bytes text, struct web_file *out, struct errmsg *msg)
{
    struct buffer decoded = {};
    const struct status s =
        status_is_ok(text_file_decode(text, &decoded))
            ? utf8_parse(bytes_of(decoded.data, decoded.size), out, msg)
            : status_fail(msg, STATUS_INVALID, "not valid JSON: not a text file");
    buffer_close(&decoded);
    return s;
}
