/* Input of commands: files, stdin, and the durations and dates in options. */
#include "cli/common/cli.h"

#include "common/clock.h"
#include "common/dates.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/units.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { TIMEOUT_MS_MAX = 24 * 3600 * 1000 };

struct status input_read(const char *path, size_t max, struct buffer *out, struct errmsg *msg)
{
    bool standard = strcmp(path, "-") == 0;
    int fd = standard ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    struct status s = status_ok();
    if (!file_read_all(fd, max + 1, out)) {
        s = status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    } else if (out->size > max) {
        s = status_fail(msg, STATUS_INVALID,
                        "%s is larger than the %zu bytes that a payload may have", path, max);
    }
    if (!standard) {
        (void)close(fd);
    }
    return s;
}

struct status duration_of(const char *what, const char *text, uint64_t otherwise_ms, uint64_t *ms,
                          struct errmsg *msg)
{
    if (text == nullptr) {
        *ms = otherwise_ms;
        return status_ok();
    }
    struct status s = unit_parse(UNIT_DURATION, text, strlen(text), ms, msg);
    return status_is_ok(s) ? s : status_prefix(msg, status_of(STATUS_INVALID), "%s", what);
}

struct status lasting_of(const char *text, uint64_t otherwise_ms, uint64_t *ms, struct errmsg *msg)
{
    TRY(duration_of("--for", text, otherwise_ms, ms, msg));
    return text == nullptr || *ms > 0 ? status_ok()
                                      : status_fail(msg, STATUS_INVALID, "--for: must be above 0");
}

struct status timeout_of(const char *text, uint32_t *ms, struct errmsg *msg)
{
    uint64_t wide_ms = 0;
    TRY(duration_of("--timeout", text, 0, &wide_ms, msg));
    if (text != nullptr && wide_ms == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "--timeout: must be above 0; omit it for the function's timeout");
    }
    if (wide_ms > TIMEOUT_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "--timeout: at most 24h is allowed");
    }
    *ms = (uint32_t)wide_ms;
    return status_ok();
}

struct status when_parse(const char *option, const char *text, uint64_t *out, struct errmsg *msg)
{
    uint64_t ago_ms = 0, now_ms = clock_unix_ms(clock_real());
    if (text == nullptr) {
        return status_ok();
    }
    if (text[0] == '@' || strchr(text, 'T') != nullptr || strchr(text, '-') != nullptr) {
        return status_prefix(msg, date_parse(text, out, msg), "%s", option);
    }
    TRY(duration_of(option, text, 0, &ago_ms, msg));
    *out = ago_ms < now_ms ? now_ms - ago_ms : 1;
    return status_ok();
}

void secret_close(struct buffer *b)
{
    if (b->data != nullptr) {
        mem_wipe(b->data, b->size);
    }
    buffer_close(b);
}
