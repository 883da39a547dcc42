#include "scheduler/web/base/json_out.h"

#include "common/base64.h"
#include "common/utf8.h"

#include <string.h>

enum { VALUE_KIND_NUMBER = 1, VALUE_KIND_BOOL = 2, NUMBER_DIGITS_MAX = 20 };

void json_out_close(struct json_out *o)
{
    buffer_close(&o->text);
    *o = (struct json_out){};
}

void json_out_reset(struct json_out *o)
{
    o->text.size = 0;
    o->comma = false;
    o->failed = false;
}

struct bytes json_out_bytes(const struct json_out *o)
{
    return bytes_of(o->text.data, o->text.size);
}

size_t json_character_size(struct bytes text)
{
    if (text.size == 0 || text.data[0] < 0x80) {
        return text.size > 0;
    }
    char ended[5] = "";
    memcpy(ended, text.data, text.size < 4 ? text.size : 4);
    return utf8_size(ended);
}

static bool is_plain(uint8_t c)
{
    return c >= ' ' && c < 0x7F && c != '"' && c != '\\';
}

/* Tests eight bytes at once. Each term sets the high bit of a byte that is not plain. A borrow or a
 * carry comes only from such a byte. */
static bool are_plain(const uint8_t *bytes)
{
    const uint64_t each = UINT64_C(0x0101010101010101);
    uint64_t word;
    memcpy(&word, bytes, sizeof word);
    return ((word | (word + each) | (word - ' ' * each) | ((word ^ '"' * each) - each) |
             ((word ^ '\\' * each) - each)) &
            0x80 * each) == 0;
}

size_t json_plain_size(struct bytes text)
{
    size_t size = 0;
    if (text.size == 0 || !is_plain(text.data[0])) {
        return 0;
    }
    while (size + sizeof(uint64_t) <= text.size && are_plain(text.data + size)) {
        size += sizeof(uint64_t);
    }
    while (size < text.size && is_plain(text.data[size])) {
        size++;
    }
    return size;
}

bool json_is_text(struct bytes data)
{
    for (size_t at = 0, size; at < data.size; at += size) {
        const struct bytes rest = bytes_of(data.data + at, data.size - at);
        size = json_plain_size(rest);
        size = size > 0 ? size : json_character_size(rest);
        if (size == 0) {
            return false;
        }
    }
    return true;
}

static void append(struct json_out *o, const void *data, size_t size)
{
    o->failed = o->failed || (size > 0 && !status_is_ok(buffer_append(&o->text, data, size)));
}

static void escape_append(struct json_out *o, uint8_t c)
{
    static const char digits[] = "0123456789abcdef";
    if (c >= 0x80) {
        append(o, "\xEF\xBF\xBD", 3);
    } else if (c == '"' || c == '\\' || c == '\n') {
        append(o, (const char[]){'\\', c == '\n' ? 'n' : (char)c}, 2);
    } else {
        append(o, (const char[]){'\\', 'u', '0', '0', digits[c >> 4], digits[c & 15]}, 6);
    }
}

static void string_append(struct json_out *o, struct bytes text)
{
    size_t plain = 0;
    append(o, "\"", 1);
    for (size_t at = 0; at < text.size;) {
        uint8_t c = text.data[at];
        const struct bytes rest = bytes_of(text.data + at, text.size - at);
        size_t size = c >= 0x80 ? json_character_size(rest) : json_plain_size(rest);
        if (size == 0) {
            append(o, text.data + plain, at - plain);
            escape_append(o, c);
            plain = ++at;
        }
        at += size;
    }
    if (plain < text.size) {
        append(o, text.data + plain, text.size - plain);
    }
    append(o, "\"", 1);
}

static void value_begin(struct json_out *o, const char *key)
{
    append(o, ",", o->comma);
    o->comma = true;
    if (key != nullptr) {
        string_append(o, bytes_of(key, strlen(key)));
        append(o, ":", 1);
    }
}

void json_out_begin(struct json_out *o, const char *key, char bracket)
{
    value_begin(o, key);
    append(o, &bracket, 1);
    o->comma = false;
}

void json_out_end(struct json_out *o, char bracket)
{
    append(o, &bracket, 1);
    o->comma = true;
}

void json_out_string(struct json_out *o, const char *key, struct bytes text)
{
    value_begin(o, key);
    string_append(o, text);
}

void json_out_text(struct json_out *o, const char *key, const char *text)
{
    json_out_string(o, key, bytes_of(text, strlen(text)));
}

void json_out_base64(struct json_out *o, const char *key, struct bytes data)
{
    value_begin(o, key);
    append(o, "\"", 1);
    o->failed = o->failed || !status_is_ok(base64_encode(data, &o->text));
    append(o, "\"", 1);
}

void json_out_raw(struct json_out *o, const char *key, struct bytes value)
{
    value_begin(o, key);
    append(o, value.data, value.size);
}

void json_out_number(struct json_out *o, const char *key, uint64_t value)
{
    char digits[NUMBER_DIGITS_MAX];
    size_t at = sizeof digits;
    do {
        digits[--at] = (char)('0' + value % 10);
        value /= 10;
    } while (value > 0);
    json_out_raw(o, key, bytes_of(digits + at, sizeof digits - at));
}

void json_out_bool(struct json_out *o, const char *key, bool value)
{
    json_out_raw(o, key, value ? bytes_of("true", 4) : bytes_of("false", 5));
}

void json_out_null(struct json_out *o, const char *key)
{
    json_out_raw(o, key, bytes_of("null", 4));
}

void json_out_id(struct json_out *o, const char *key, struct id128 id, char prefix)
{
    char text[ID_STRING_BYTES];
    id_format(id, prefix, text);
    json_out_text(o, key, text);
}

static bool is_number(const char *text, size_t size)
{
    return size > 0 && strspn(text, "0123456789") == size && (text[0] != '0' || size == 1);
}

void json_out_record(struct json_out *o, const char *key, const struct record *r)
{
    json_out_begin(o, key, '{');
    for (size_t i = 0; i < r->fields_count; i++) {
        const struct pair *p = &r->fields[i];
        size_t size = strlen(p->value);
        if (p->value_kind == VALUE_KIND_BOOL) {
            json_out_bool(o, p->key, strcmp(p->value, "true") == 0);
        } else if (p->value_kind == VALUE_KIND_NUMBER && is_number(p->value, size)) {
            json_out_raw(o, p->key, bytes_of(p->value, size));
        } else {
            json_out_string(o, p->key, bytes_of(p->value, size));
        }
    }
    json_out_end(o, '}');
}
