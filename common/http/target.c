#include "common/http/target.h"

#include "common/percent.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static bool ends_inside_escape(const char *path, const char *end)
{
    return (end - path >= 1 && end[-1] == '%') ||
           (end - path >= 2 && end[-2] == '%' && isxdigit((unsigned char)end[-1]));
}

/* "%6F" and "o" name the same resource (RFC 3986, 6.2.2.2). "%2F" and "/" do not. A digit stays
 * encoded after a stray '%': "%%32e" would become "%2e", which the next server decodes again. */
static void path_normalize(char *path)
{
    char *to = path;
    for (const char *at = path; *at != '\0'; at++) {
        const int c = percent_escape_read(at);
        if (c > 0 && c < 0x7f && (isalnum(c) || strchr("-._~", c) != nullptr) &&
            !(isxdigit(c) && ends_inside_escape(path, to))) {
            *to++ = (char)c;
            at += PERCENT_ESCAPE_BYTES - 1;
        } else {
            *to++ = *at;
        }
    }
    *to = '\0';
}

static size_t scheme_size(const char *text)
{
    return strncasecmp(text, "https://", 8) == 0 ? 8 : strncasecmp(text, "http://", 7) == 0 ? 7 : 0;
}

const char *http_target_split(char *text, struct http_target *out)
{
    size_t scheme = scheme_size(text), host = strcspn(text + scheme, "/?");
    if (scheme == 0 && text[0] != '/') {
        return "the request's target begins with neither a slash nor https://";
    }
    for (const unsigned char *c = (const unsigned char *)text; *c != '\0'; c++) {
        if (*c <= ' ' || *c >= 0x7f || *c == '#') {
            return "the request's target has a character that must be percent-encoded";
        }
    }
    if (scheme > 0 && (host == 0 || memchr(text + scheme, '@', host) != nullptr)) {
        return "the request's target has no host, or has a user name";
    }
    char *path = text + scheme + host, *query = path + strcspn(path, "?");
    if (*query == '?') {
        *query++ = '\0';
    }
    if (scheme > 0) { /* The host moves over the scheme, which leaves a byte for its NUL. */
        memmove(text, text + scheme, host);
        text[host] = '\0';
    }
    path_normalize(path);
    *out = (struct http_target){
        .host = scheme > 0 ? text : nullptr, .path = path[0] != '\0' ? path : "/", .query = query};
    return nullptr;
}
