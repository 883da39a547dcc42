/* A set of secrets, MARK, then what a cell prints: any bytes decode or are refused; of
 * what decodes no value gets through the log's mask, plain or escaped, and the cuts between writes
 * change nothing. Any bytes also load as a saved mask, or are refused. */
#include "agent/cell/common/logmask.h"
#include "agent/cell/common/secret_set.h"
#include "common/check.h"

#include <stdio.h>
#include <string.h>

#define MARK "\n--\n"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void keep(void *out, struct bytes data)
{
    CHECK(status_is_ok(buffer_append(out, data.data, data.size)));
}

/* Each value is printed behind the text. cut: the size of a write. */
static void print(const struct secret_set *s, struct bytes text, size_t cut, struct buffer *out)
{
    struct logmask m = {.count = 0};
    struct buffer in = {};
    keep(&in, text);
    for (size_t i = 0; i < s->count; i++) {
        CHECK(status_is_ok(logmask_add(&m, s->entries[i].value)));
        keep(&in, s->entries[i].value);
    }
    for (size_t at = 0; at < in.size; at += cut) {
        logmask_write(&m, bytes_of(in.data + at, in.size - at < cut ? in.size - at : cut), keep,
                      out);
    }
    logmask_end(&m, keep, out);
    logmask_close(&m);
    buffer_close(&in);
}

static bool is_plain(uint8_t byte)
{
    return byte > ' ' && byte < 0x7F && byte != '\\';
}

/* Written as Python's repr writes bytes, a value with enough plain bytes is hidden. */
static void escaped_check(struct bytes value)
{
    struct logmask m = {.count = 0};
    struct buffer out = {};
    size_t plain = 0;
    CHECK(status_is_ok(logmask_add(&m, value)));
    for (size_t at = 0; at < value.size; at++) {
        uint8_t byte = value.data[at];
        char text[8];
        (void)snprintf(text, sizeof text,
                       byte == '\\'     ? "\\%c"
                       : is_plain(byte) ? "%c"
                                        : "\\x%02x",
                       byte);
        logmask_write(&m, bytes_of(text, strlen(text)), keep, &out);
        plain += is_plain(byte) && strchr("abcdefnrtvxuABCDEFU0123456789", byte) == nullptr;
    }
    logmask_flush(&m, keep, &out);
    CHECK(plain < LOGMASK_VALUE_BYTES_MIN ||
          memmem(out.data, out.size, LOGMASK_TEXT, strlen(LOGMASK_TEXT)) != nullptr);
    logmask_close(&m);
    buffer_close(&out);
}

static void saved_check(struct bytes saved)
{
    struct logmask m = {.count = 0};
    CHECK(status_is_ok(logmask_load(&m, saved)) || m.count == 0);
    logmask_close(&m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    saved_check(bytes_of(data, size));
    const uint8_t *mark = size == 0 ? nullptr : memmem(data, size, MARK, sizeof MARK - 1);
    size_t head = mark == nullptr ? size : (size_t)(mark - data);
    struct secret_set s;
    struct errmsg msg = {""};
    if (!status_is_ok(secret_set_decode(bytes_of(data, head), &s, &msg))) {
        CHECK(msg.text[0] != '\0');
        return 0;
    }
    struct buffer whole = {}, cut = {};
    print(&s, bytes_of(data + head, size - head), SIZE_MAX / 2, &whole);
    print(&s, bytes_of(data + head, size - head), 1 + s.index % 16, &cut);
    CHECK(bytes_equal(bytes_of(whole.data, whole.size), bytes_of(cut.data, cut.size)));
    for (size_t i = 0; i < s.count; i++) {
        const struct bytes v = s.entries[i].value;
        escaped_check(v);
        CHECK(strchr(s.entries[i].name.text, '/') == nullptr);
        CHECK(v.size < LOGMASK_VALUE_BYTES_MIN ||
              memchr(v.data, LOGMASK_TEXT[0], v.size) != nullptr ||
              memmem(whole.data, whole.size, v.data, v.size) == nullptr);
    }
    buffer_close(&whole);
    buffer_close(&cut);
    return 0;
}
