#include "cli/common/login_redirect.h"

#include "common/percent.h"

#include <string.h>

enum { ERROR_BYTES = 200 };

/* Decodes up to the first character that ends a value; other than printable ASCII becomes '?'.
 * Returns false if the value was cut. */
static bool value_decode(const char *from, char *out, size_t out_size)
{
    const char *end = from + strcspn(from, "&");
    size_t used = 0;
    for (; from < end && used + 1 < out_size; from++) {
        const int escaped = percent_escape_read(from);
        const int c = escaped >= 0 ? escaped : *from == '+' ? ' ' : (uint8_t)*from;
        from += escaped >= 0 ? PERCENT_ESCAPE_BYTES - 1 : 0;
        out[used++] = c >= ' ' && c <= '~' ? (char)c : '?';
    }
    out[used] = '\0';
    return from == end;
}

/* Returns whether the query has the key with a value that fits and is not empty. */
static bool value_find(const char *query, const char *key, char *out, size_t out_size)
{
    const size_t size = strlen(key);
    out[0] = '\0';
    for (const char *at = query; at != nullptr; at = strchr(at + 1, '&')) {
        if (strncmp(at + 1, key, size) == 0 && at[1 + size] == '=') {
            return value_decode(at + size + 2, out, out_size) && out[0] != '\0';
        }
    }
    return false;
}

struct status login_redirect_parse(struct bytes line, const char *state,
                                   char code[LOGIN_CODE_BYTES], struct errmsg *msg)
{
    char text[LOGIN_LINE_BYTES_MAX + 1] = "", given[ERROR_BYTES], description[ERROR_BYTES];
    if (line.size > 0 && line.size <= LOGIN_LINE_BYTES_MAX) {
        memcpy(text, line.data, line.size);
    }
    char *query = strstr(text, "/login?");
    if (query == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "expected an address that begins with http://127.0.0.1:PORT/login?");
    }
    query += strlen("/login");
    query[strcspn(query, " \t\r\n#\"'")] = '\0';
    if (!value_find(query, "state", given, sizeof given) || strcmp(given, state) != 0) {
        return status_fail(msg, STATUS_INVALID, "this address belongs to another login (state)");
    }
    (void)value_find(query, "error", given, sizeof given);
    if (given[0] != '\0') {
        (void)value_find(query, "error_description", description, sizeof description);
        return status_fail(msg, STATUS_DENIED, "the identity provider refused the login: %s%s%s",
                           given, description[0] == '\0' ? "" : ": ", description);
    }
    return value_find(query, "code", code, LOGIN_CODE_BYTES)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "this address has no usable code");
}
