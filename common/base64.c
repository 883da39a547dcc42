#include "common/base64.h"

#define ALPHANUMERIC "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

static size_t digits_write(struct bytes data, enum base64_form form, char *out)
{
    const char *const digits = form == BASE64_URL ? ALPHANUMERIC "-_" : ALPHANUMERIC "+/";
    char *to = out;
    for (size_t at = 0; at < data.size; at += 3, to += 4) {
        const size_t left = data.size - at;
        uint32_t bits = (uint32_t)data.data[at] << 16;
        bits |= left > 1 ? (uint32_t)data.data[at + 1] << 8 : 0;
        bits |= left > 2 ? data.data[at + 2] : 0U;
        to[0] = digits[bits >> 18];
        to[1] = digits[bits >> 12 & 63];
        to[2] = (char)(left > 1 ? digits[bits >> 6 & 63] : '=');
        to[3] = (char)(left > 2 ? digits[bits & 63] : '=');
    }
    const size_t padding = (3 - data.size % 3) % 3;
    return (size_t)(to - out) - (form == BASE64_URL ? padding : 0);
}

size_t base64_format(struct bytes data, enum base64_form form, char *out)
{
    const size_t size = digits_write(data, form, out);
    out[size] = '\0';
    return size;
}

struct status base64_encode(struct bytes data, struct buffer *out)
{
    TRY(buffer_reserve(out, BASE64_TEXT_BYTES(data.size) - 1));
    if (data.size > 0) {
        out->size += digits_write(data, BASE64_STANDARD, (char *)out->data + out->size);
    }
    return status_ok();
}

#define DIGIT(c)                                                                                   \
    ((c) >= 'A' && (c) <= 'Z'   ? (c) - 'A'                                                        \
     : (c) >= 'a' && (c) <= 'z' ? (c) - 'a' + 26                                                   \
     : (c) >= '0' && (c) <= '9' ? (c) - '0' + 52                                                   \
     : (c) == '+' || (c) == '-' ? 62                                                               \
     : (c) == '/' || (c) == '_' ? 63                                                               \
                                : -1)
#define DIGITS_4(c) DIGIT(c), DIGIT((c) + 1), DIGIT((c) + 2), DIGIT((c) + 3)
#define DIGITS_16(c) DIGITS_4(c), DIGITS_4((c) + 4), DIGITS_4((c) + 8), DIGITS_4((c) + 12)
#define DIGITS_64(c) DIGITS_16(c), DIGITS_16((c) + 16), DIGITS_16((c) + 32), DIGITS_16((c) + 48)

/* -1: no digit. */
static const int32_t values[256] = {DIGITS_64(0), DIGITS_64(64), DIGITS_64(128), DIGITS_64(192)};

/* Decodes groups of four digits for as long as there are any. Returns how many. */
static size_t groups_read(struct bytes text, uint8_t *to)
{
    size_t count = 0;
    for (const uint8_t *in = text.data; count < text.size / 4; count++, in += 4, to += 3) {
        const uint32_t group = (uint32_t)values[in[0]] << 18 | (uint32_t)values[in[1]] << 12 |
                               (uint32_t)values[in[2]] << 6 | (uint32_t)values[in[3]];
        if (group >> 24 != 0) {
            break;
        }
        to[0] = (uint8_t)(group >> 16);
        to[1] = (uint8_t)(group >> 8);
        to[2] = (uint8_t)group;
    }
    return count;
}

static struct status decode(struct bytes text, bool strict, uint8_t *out, size_t *size,
                            struct errmsg *msg)
{
    size_t used = 0, digits = 0, padding = 0;
    uint32_t bits = 0;
    for (size_t at = 0; at < text.size; at++) {
        if (digits % 4 == 0 && padding == 0) { /* The last byte is left for the code below. */
            const size_t groups =
                groups_read(bytes_of(text.data + at, text.size - at - 1), out + used);
            at += 4 * groups;
            digits += 4 * groups;
            used += 3 * groups;
        }
        const int32_t digit = values[text.data[at]];
        if (digit >= 0 && padding == 0) {
            bits = (bits << 6 | (uint32_t)digit) & 0xFFFF;
            if (digits % 4 != 0) {
                out[used++] = (uint8_t)(bits >> (6 - 2 * (digits % 4)));
            }
            digits++;
        } else if (text.data[at] == '=' &&
                   (!strict || (digits % 4 >= 2 && digits % 4 + padding < 4))) {
            padding++;
        } else if (text.data[at] != '\r' && text.data[at] != '\n') {
            /* A space is not skipped: it may be a '+' that URL decoding has replaced. */
            return status_fail(msg, STATUS_INVALID, "invalid base64 at character %zu", at);
        }
    }
    /* Without padding, only the unused bits of the last digit can show that the text was cut. */
    const uint32_t unused = bits & ((1U << (digits % 4 * 6 % 8)) - 1);
    if (digits % 4 == 1 || (strict && (padding > 0 ? digits % 4 + padding != 4 : unused != 0))) {
        return status_fail(msg, STATUS_INVALID, "invalid base64: it is cut short");
    }
    *size = used;
    return status_ok();
}

bool base64_decode(struct bytes text, uint8_t *out, size_t *size)
{
    return status_is_ok(decode(text, false, out, size, nullptr));
}

struct status base64_decode_strict(struct bytes text, uint8_t *out, size_t *size,
                                   struct errmsg *msg)
{
    return decode(text, true, out, size, msg);
}
