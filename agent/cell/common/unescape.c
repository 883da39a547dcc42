#include "agent/cell/common/unescape.h"

#include <string.h>

enum { SURROGATE_SEEN = 4 };

static void put(struct unescaped *out, uint32_t byte, uint64_t from, uint64_t to)
{
    if (byte != '\r' && byte != 0 && byte != 0xC2 && byte != '\\') {
        out->bytes[out->count++] = (struct unescaped_byte){(uint8_t)byte, from, to};
    }
}

/* A surrogate pair gives the first two bytes of its character, then the other two. A low surrogate
 * alone is how Python writes a byte that is not UTF-8. */
static void character_put(struct unescape *u, uint32_t code, struct unescaped *out)
{
    uint32_t high = u->surrogate;
    u->surrogate = 0;
    if (code >= 0xD800 && code < 0xDC00) {
        uint32_t top = code - 0xD800 + 0x40;
        put(out, 0xF0 | top >> 8, u->from, u->next);
        put(out, 0x80 | (top >> 2 & 0x3F), u->from, u->next);
        u->surrogate = (uint8_t)(SURROGATE_SEEN | (top & 3));
    } else if (code >= 0xDC00 && code < 0xE000 && high != 0) {
        put(out, 0x80 | (high & 3) << 4 | (code >> 6 & 0xF), u->from, u->next);
        put(out, 0x80 | (code & 0x3F), u->from, u->next);
    } else if (code < 0x80 || u->pending == 'x' || (code >= 0xDC00 && code < 0xE000)) {
        put(out, code & 0xFF, u->from, u->next);
    } else {
        static const uint32_t leads[] = {0, 0xC0, 0xE0, 0xF0};
        unsigned more = code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
        put(out, (leads[more] | code >> 6 * more) & 0xFF, u->from, u->next);
        while (more-- > 0) {
            put(out, 0x80 | (code >> 6 * more & 0x3F), u->from, u->next);
        }
    }
}

/* -1: the byte is no hexadecimal digit. */
static int digit_value(uint8_t byte)
{
    int letter = byte | 0x20;
    return byte >= '0' && byte <= '9'       ? byte - '0'
           : letter >= 'a' && letter <= 'f' ? letter - 'a' + 10
                                            : -1;
}

static void digit_take(struct unescape *u, uint8_t byte, struct unescaped *out)
{
    u->digits[u->digits_count++] = byte;
    if (u->digits_count < (u->pending == 'x' ? 2 : u->pending == 'u' ? 4 : UNESCAPE_DIGITS_MAX)) {
        return;
    }
    uint32_t code = 0;
    for (size_t k = 0; k < u->digits_count; k++) {
        code = code << 4 | (uint32_t)digit_value(u->digits[k]);
    }
    character_put(u, code, out);
    u->pending = u->digits_count = 0;
}

/* The byte behind one or more backslashes. */
static void escaped_take(struct unescape *u, uint8_t byte, struct unescaped *out)
{
    static const char letters[] = "abfnrtv", controls[] = "\a\b\f\n\r\t\v";
    const char *letter = memchr(letters, byte, sizeof letters - 1);
    u->pending = byte == '\\' || byte == 'x' || byte == 'u' || byte == 'U' ? byte : 0;
    if (u->pending == 0) {
        put(out, letter != nullptr ? (uint8_t)controls[letter - letters] : byte, u->from, u->next);
    }
}

/* A letter with too few digits stands for itself. */
void unescape_flush(struct unescape *u, struct unescaped *out)
{
    uint64_t at = u->next - u->digits_count;
    out->count = 0;
    put(out, u->pending, u->from, at);
    for (size_t k = 0; k < u->digits_count; k++, at++) {
        put(out, u->digits[k], at, at + 1);
    }
    u->pending = u->digits_count = u->surrogate = 0;
}

void unescape_take(struct unescape *u, uint8_t byte, struct unescaped *out)
{
    out->count = 0;
    if (u->pending != 0 && u->pending != '\\' && digit_value(byte) < 0) {
        unescape_flush(u, out);
    }
    uint64_t at = u->next++;
    if (u->pending == 0 ? byte != '\\' : u->pending == '\\' && byte != '\\' && byte != 'u') {
        u->surrogate = 0; /* The halves of a pair are adjacent. */
    }
    if (u->pending == '\\') {
        escaped_take(u, byte, out);
    } else if (u->pending != 0) {
        digit_take(u, byte, out);
    } else if (byte == '\\') {
        u->pending = byte;
        u->from = at;
    } else {
        put(out, byte, at, u->next);
    }
}
