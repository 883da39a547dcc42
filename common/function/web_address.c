#include "common/function/web_address.h"

#include "common/units.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define DIGITS "0123456789"
#define LOWER "abcdefghijklmnopqrstuvwxyz"

/* ---- Hosts ---- */

/* Returns what is wrong with a DNS name; NULL: nothing. */
static const char *name_fault(const char *text)
{
    if (strlen(text) > WEB_HOST_BYTES_MAX) {
        return "it has more than 253 bytes";
    }
    if (text[strspn(text, LOWER DIGITS "-.")] != '\0') {
        return "use only a-z, 0-9, '-' and '.', without a scheme, port or path";
    }
    for (const char *label = text;; label++) {
        const size_t size = strcspn(label, ".");
        if (size == 0 || size > WEB_LABEL_BYTES_MAX || label[0] == '-' || label[size - 1] == '-') {
            return "each label has 1 to 63 bytes, and neither begins nor ends with '-'";
        }
        if (label[size] == '\0') {
            return strspn(label, DIGITS) == size ? "an IP address is always the API's" : nullptr;
        }
        label += size;
    }
}

static struct status name_refuse(const char *text, const char *fault, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return fault == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "\"%s\" is not a host name: %s", quoted, fault);
}

struct status web_base_check(const char *text, struct errmsg *msg)
{
    return name_refuse(text, name_fault(text), msg);
}

struct status web_parent_check(const char *text, struct errmsg *msg)
{
    TRY(web_base_check(text, msg));
    return strlen(text) + WEB_LABEL_BYTES_MAX < WEB_HOST_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "is too long for a function's label in front of it");
}

struct status web_host_check(const char *text, struct errmsg *msg)
{
    TRY(web_base_check(text, msg));
    return name_refuse(
        text, strchr(text, '.') == nullptr ? "it needs at least two labels" : nullptr, msg);
}

struct status web_domain_check(const char *text, struct errmsg *msg)
{
    TRY(name_refuse(text, strlen(text) > WEB_HOST_BYTES_MAX ? name_fault(text) : nullptr, msg));
    return web_host_check(strncmp(text, "*.", 2) == 0 ? text + 2 : text, msg);
}

bool web_domain_covers(const char *domain, const char *host)
{
    const char *parent = strchr(host, '.');
    return strcmp(domain, host) == 0 ||
           (domain[0] == '*' && parent != nullptr && strcmp(domain + 1, parent) == 0);
}

void web_wildcard_of(const char *host, char out[WEB_HOST_BYTES_MAX + 2])
{
    const char *parent = strchr(host, '.');
    out[0] = '\0';
    if (parent != nullptr) {
        (void)snprintf(out, WEB_HOST_BYTES_MAX + 2, "*%s", parent);
    }
}

bool web_host_is_within(const char *host, const char *base)
{
    const size_t size = strlen(host), tail = strlen(base);
    return tail > 0 && size >= tail && strcmp(host + size - tail, base) == 0 &&
           (size == tail || host[size - tail - 1] == '.');
}

bool web_host_of(const char *authority, char out[WEB_HOST_BYTES_MAX + 1])
{
    const char *bracket = authority[0] == '[' ? strchr(authority, ']') : nullptr;
    size_t size = bracket != nullptr ? (size_t)(bracket + 1 - authority) : strcspn(authority, ":");
    size -= size > 0 && authority[size - 1] == '.' ? 1 : 0;
    if (size > WEB_HOST_BYTES_MAX) {
        return false;
    }
    for (size_t i = 0; i < size; i++) {
        const char c = authority[i];
        out[i] = (char)(c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
    }
    out[size] = '\0';
    return true;
}

/* ---- Paths ---- */

static const char *path_fault(const char *text)
{
    if (text[0] != '/') {
        return "it must begin with '/'";
    }
    if (strchr(text, '*') != nullptr) {
        return "omit the '*': a path also matches everything below it";
    }
    if (text[strspn(text, LOWER DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZ/-._~!$&'()+;=:@")] != '\0') {
        return "use only letters, digits and / - . _ ~ ! $ & ' ( ) + ; = : @";
    }
    for (const char *at = text; at != nullptr && at[1] != '\0'; at = strchr(at + 1, '/')) {
        const size_t size = strcspn(at + 1, "/");
        if (size <= 2 && strspn(at + 1, ".") == size) {
            return "it has an empty, \".\" or \"..\" segment";
        }
    }
    return nullptr;
}

struct status web_path_check(const char *text, struct errmsg *msg)
{
    const char *fault = path_fault(text);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return fault == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "\"%s\" is not a path prefix: %s", quoted, fault);
}

size_t web_path_size(const char *prefix)
{
    const size_t size = strlen(prefix);
    return size > 0 && prefix[size - 1] == '/' ? size - 1 : size;
}

bool web_paths_equal(const char *a, const char *b)
{
    const size_t size = web_path_size(a);
    return size == web_path_size(b) && strncmp(a, b, size) == 0;
}

bool web_path_matches(const char *prefix, const char *path)
{
    const size_t size = web_path_size(prefix);
    return strncmp(prefix, path, size) == 0 && (path[size] == '\0' || path[size] == '/');
}

/* Some servers decode a slash first, or take a backslash for a slash. */
static bool is_separator(const char *at)
{
    return *at == '/' || *at == '\\' || strncasecmp(at, "%2f", 3) == 0 ||
           strncasecmp(at, "%5c", 3) == 0;
}

bool web_path_climbs(const char *path)
{
    for (const char *at = path; *at != '\0'; at++) {
        const char *next = !is_separator(at) ? "" : *at == '%' ? at + 3 : at + 1;
        if (strncmp(next, "..", 2) == 0 &&
            (next[2] == '\0' || next[2] == ';' || is_separator(next + 2))) {
            return true;
        }
    }
    return false;
}
