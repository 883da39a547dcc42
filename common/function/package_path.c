#include "common/function/package_path.h"

#include "common/units.h"

#include <limits.h>
#include <string.h>

/* Bytes of the UTF-8 character at text (RFC 3629), 0 when it is none or not printable. */
static size_t utf8_printable(const unsigned char *text, size_t size)
{
    unsigned char c = text[0];
    if (c < 0x80) {
        return c >= ' ' && c != 0x7F ? 1 : 0;
    }
    size_t more = c >= 0xC2 && c <= 0xDF   ? 1
                  : (c & 0xF0) == 0xE0     ? 2
                  : c >= 0xF0 && c <= 0xF4 ? 3
                                           : 0;
    if (more == 0 || more >= size) {
        return 0;
    }
    uint32_t value = c & (0x3FU >> more);
    for (size_t i = 1; i <= more; i++) {
        if ((text[i] & 0xC0) != 0x80) {
            return 0;
        }
        value = value << 6 | (text[i] & 0x3FU);
    }
    bool overlong = (more == 2 && value < 0x800) || (more == 3 && value < 0x10000);
    bool surrogate = value >= 0xD800 && value <= 0xDFFF;
    bool control = value < 0xA0; /* C1 */
    return overlong || surrogate || control || value > 0x10FFFF ? 0 : more + 1;
}

bool package_path_ok(const char *path, size_t size)
{
    if (size == 0 || size > PACKAGE_PATH_BYTES_MAX) {
        return false;
    }
    for (size_t i = 0; i < size;) {
        size_t step = utf8_printable((const unsigned char *)path + i, size - i);
        if (step == 0) {
            return false;
        }
        i += step;
    }
    size_t depth = 0;
    for (size_t at = 0; at <= size;) {
        const char *slash = memchr(path + at, '/', size - at);
        size_t end = slash != nullptr ? (size_t)(slash - path) : size;
        size_t part = end - at;
        if (part == 0 || part > NAME_MAX || (part == 1 && path[at] == '.') ||
            (part == 2 && memcmp(path + at, "..", 2) == 0) || ++depth > PACKAGE_DEPTH_MAX) {
            return false;
        }
        at = end + 1;
    }
    return true;
}

bool package_link_ok(const char *path, const char *target)
{
    size_t depth = 0; /* of the folder that holds the link */
    for (const char *p = path; *p != '\0'; p++) {
        depth += *p == '/';
    }
    if (strcmp(target, ".") == 0) {
        return true;
    }
    while (strncmp(target, "../", 3) == 0 && depth > 0) {
        target += 3;
        depth--;
    }
    if (strcmp(target, "..") == 0) {
        return depth > 0;
    }
    return package_path_ok(target, strlen(target));
}

struct status package_fail(struct errmsg *msg, enum status_code code, const char *path,
                           const char *what)
{
    char quoted[QUOTE_STRING_BYTES];
    size_t size = strlen(path);
    text_quote(path, size, quoted);
    return size < sizeof quoted ? status_fail(msg, code, "%s: %s", quoted, what)
                                : status_fail(msg, code, "%s (%zu bytes): %s", quoted, size, what);
}

struct status package_fail_errno(struct errmsg *msg, const char *path, int error)
{
    return package_fail(msg, status_from_errno(error), path, strerror(error));
}
