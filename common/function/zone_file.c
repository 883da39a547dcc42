#include "common/function/zone_file.h"

#include "common/cleanup.h"
#include "common/mem.h"
#include "common/units.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define FOLDER "/usr/share/zoneinfo"
enum { FILE_BYTES_MAX = 64 << 10 };

/* Parts of letters, digits, _, + and -, with slashes between. */
static bool is_name(const char *name)
{
    size_t size =
        strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_+-/");
    return name[size] == '\0' && size > 0 && size <= ZONE_TEXT_BYTES_MAX && name[0] != '/' &&
           name[size - 1] != '/';
}

/* The rule stands on the last line (RFC 9636); tables of the first version have none. */
static bool footer_find(const char *data, size_t size, char out[ZONE_TEXT_BYTES_MAX + 1])
{
    struct zone ignored;
    if (size < 5 || memcmp(data, "TZif", 4) != 0 || data[4] < '2' || data[size - 1] != '\n') {
        return false;
    }
    const char *from = memrchr(data, '\n', size - 1);
    size_t line = from != NULL ? size - 2 - (size_t)(from - data) : 0;
    if (line == 0 || line > ZONE_TEXT_BYTES_MAX) {
        return false;
    }
    char text[ZONE_TEXT_BYTES_MAX + 1] = "";
    memcpy(text, from + 1, line);
    if (!status_is_ok(zone_parse(text, &ignored, NULL))) {
        return false;
    }
    memcpy(out, text, sizeof text);
    return true;
}

struct status zone_find(const char *name, char out[ZONE_TEXT_BYTES_MAX + 1], struct errmsg *msg)
{
    char path[sizeof FOLDER + ZONE_TEXT_BYTES_MAX + 2], quoted[QUOTE_STRING_BYTES];
    text_quote(name, strlen(name), quoted);
    if (!is_name(name)) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" is not a time zone; write for example Europe/Berlin", quoted);
    }
    (void)snprintf(path, sizeof path, "%s/%s", FOLDER, name);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    AUTO_FREE char *data = fd >= 0 ? mem_alloc(FILE_BYTES_MAX) : NULL;
    if (fd < 0 && errno == ENOENT) {
        return access(FOLDER, F_OK) == 0
                   ? status_fail(msg, STATUS_INVALID,
                                 "\"%s\" is not a time zone in " FOLDER "; write for example "
                                 "Europe/Berlin",
                                 quoted)
                   : status_fail(msg, STATUS_NOT_FOUND,
                                 "this machine has no " FOLDER ": install tzdata");
    }
    if (data == NULL) {
        return fd < 0 ? status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno))
                      : status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    size_t size = 0;
    ssize_t got;
    do {
        got = read(fd, data + size, FILE_BYTES_MAX - size);
        size += got > 0 ? (size_t)got : 0;
    } while (got > 0 || (got < 0 && errno == EINTR));
    return footer_find(data, size, out)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s: contains no time zone rule", path);
}
