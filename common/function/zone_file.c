#include "common/function/zone_file.h"

#include "common/cleanup.h"
#include "common/file.h"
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

enum { HEADER_BYTES = 44, TYPE_BYTES = 6 };

/* One data block of the file. */
struct zone_table {
    struct bytes times;   /* of the transitions */
    struct bytes indexes; /* a byte per transition: the type that applies from then on */
    struct bytes types;   /* each begins with its offset */
};

static uint64_t big_endian(const uint8_t *from, size_t size)
{
    uint64_t value = 0;
    for (size_t i = 0; i < size; i++) {
        value = value << 8 | from[i];
    }
    return value;
}

static bool table_read(struct reader *r, size_t time_bytes, struct zone_table *out)
{
    enum { UT_FLAGS, STANDARD_FLAGS, LEAPS, TIMES, TYPES, CHARACTERS, COUNTS };
    const struct bytes header = reader_bytes(r, HEADER_BYTES);
    if (r->failed || memcmp(header.data, "TZif", 4) != 0 || header.data[4] < '2') {
        return false;
    }
    size_t count[COUNTS];
    for (size_t i = 0; i < COUNTS; i++) {
        count[i] = big_endian(header.data + HEADER_BYTES - 4 * (COUNTS - i), 4);
    }
    out->times = reader_bytes(r, count[TIMES] * time_bytes);
    out->indexes = reader_bytes(r, count[TIMES]);
    out->types = reader_bytes(r, count[TYPES] * TYPE_BYTES);
    (void)reader_bytes(r, count[CHARACTERS] + count[LEAPS] * (time_bytes + 4) +
                              count[STANDARD_FLAGS] + count[UT_FLAGS]);
    return !r->failed;
}

/* The rule follows the tables, between two newlines. */
static bool footer_read(struct bytes rest, char out[ZONE_TEXT_BYTES_MAX + 1])
{
    if (rest.size < 2 || rest.size - 2 > ZONE_TEXT_BYTES_MAX || rest.data[0] != '\n' ||
        rest.data[rest.size - 1] != '\n') {
        return false;
    }
    memcpy(out, rest.data + 1, rest.size - 2);
    out[rest.size - 2] = '\0';
    return true;
}

/* The offset that applies until the transition with that number. */
static bool offset_before(const struct zone_table *t, size_t transition, int32_t *out)
{
    size_t at = transition == 0 ? 0 : (size_t)t->indexes.data[transition - 1] * TYPE_BYTES;
    if (at >= t->types.size) {
        return false;
    }
    *out = (int32_t)(uint32_t)big_endian(t->types.data + at, 4);
    return *out >= -ZONE_OFFSET_S_MAX && *out <= ZONE_OFFSET_S_MAX;
}

/* Adds to z the parts of a period of the table in which the rule gives another offset. */
static struct status period_compare(const struct zone *rule, struct zone_exception period,
                                    struct zone *z, struct errmsg *msg)
{
    for (uint64_t from_s = period.from_s, to_s; from_s < period.to_s; from_s = to_s) {
        to_s = zone_change_after_s(rule, from_s);
        to_s = to_s < period.to_s ? to_s : period.to_s;
        if (zone_ahead_s(rule, from_s) == period.ahead_s) {
            continue;
        }
        if (z->exceptions_count == ZONE_EXCEPTIONS_MAX) {
            return status_fail(msg, STATUS_LIMIT, "has more than %d irregular clock changes",
                               ZONE_EXCEPTIONS_MAX);
        }
        z->exceptions[z->exceptions_count++] =
            (struct zone_exception){.from_s = from_s, .to_s = to_s, .ahead_s = period.ahead_s};
    }
    return status_ok();
}

struct status zone_decode(struct bytes file, struct zone_texts *out, struct errmsg *msg)
{
    struct reader r = reader_of(file);
    struct zone_table t;
    struct zone rule, z = {};
    char text[ZONE_TEXT_BYTES_MAX + 1] = "";
    /* The first table repeats the second with 32-bit times. */
    if (!table_read(&r, 4, &t) || !table_read(&r, 8, &t) || !footer_read(r.rest, text) ||
        !status_is_ok(zone_parse(text, &rule, nullptr))) {
        return status_fail(msg, STATUS_INVALID, "contains no time zone rule");
    }
    struct zone_exception period = {.from_s = ZONE_FILE_SINCE_S};
    for (size_t i = 0; i < t.indexes.size; i++) {
        period.to_s = big_endian(t.times.data + 8 * i, 8);
        if ((int64_t)period.to_s <= (int64_t)period.from_s) {
            continue;
        }
        if (period.to_s > ZONE_UNIX_S_MAX || !offset_before(&t, i, &period.ahead_s)) {
            return status_fail(msg, STATUS_INVALID, "transition %zu is not valid", i + 1);
        }
        TRY(period_compare(&rule, period, &z, msg));
        period.from_s = period.to_s;
    }
    memcpy(out->rule, text, sizeof text);
    zone_format_exceptions(&z, out->exceptions);
    return status_ok();
}

struct status zone_find(const char *name, struct zone_texts *out, struct errmsg *msg)
{
    char path[sizeof FOLDER + ZONE_TEXT_BYTES_MAX + 2], quoted[QUOTE_STRING_BYTES];
    text_quote(name, strlen(name), quoted);
    if (!is_name(name)) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" is not a time zone; write for example Europe/Berlin", quoted);
    }
    (void)snprintf(path, sizeof path, "%s/%s", FOLDER, name);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    AUTO_FREE char *data = fd >= 0 ? mem_alloc(FILE_BYTES_MAX) : nullptr;
    if (fd < 0 && errno == ENOENT) {
        return access(FOLDER, F_OK) == 0
                   ? status_fail(msg, STATUS_INVALID,
                                 "\"%s\" is not a time zone in " FOLDER "; write for example "
                                 "Europe/Berlin",
                                 quoted)
                   : status_fail(msg, STATUS_NOT_FOUND,
                                 "this machine has no " FOLDER ": install tzdata");
    }
    if (data == nullptr) {
        return fd < 0 ? status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno))
                      : status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const ssize_t got = file_read(fd, data, FILE_BYTES_MAX);
    const size_t size = got > 0 ? (size_t)got : 0;
    return status_prefix(msg, zone_decode(bytes_of(data, size), out, msg), "%s", path);
}
