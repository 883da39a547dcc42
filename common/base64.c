#include "common/base64.h"

#include <string.h>

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

struct status base64_encode(struct bytes data, struct buffer *out)
{
    TRY(buffer_reserve(out, (data.size + 2) / 3 * 4));
    uint8_t *const text = data.size > 0 ? out->data + out->size : NULL;
    for (size_t at = 0; at < data.size; at += 3) {
        const size_t left = data.size - at;
        uint32_t bits = (uint32_t)data.data[at] << 16;
        bits |= left > 1 ? (uint32_t)data.data[at + 1] << 8 : 0;
        bits |= left > 2 ? data.data[at + 2] : 0U;
        uint8_t *to = text + at / 3 * 4;
        to[0] = (uint8_t)digits[bits >> 18];
        to[1] = (uint8_t)digits[bits >> 12 & 63];
        to[2] = (uint8_t)(left > 1 ? digits[bits >> 6 & 63] : '=');
        to[3] = (uint8_t)(left > 2 ? digits[bits & 63] : '=');
    }
    out->size += (data.size + 2) / 3 * 4;
    return status_ok();
}

bool base64_decode(struct bytes text, uint8_t *out, size_t *size)
{
    uint32_t bits = 0;
    unsigned count = 0; /* of the bits that are not written yet */
    size_t used = 0;
    bool padded = false;
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        if (c == '=' || c == '\n' || c == '\r') {
            padded |= c == '=';
            continue;
        }
        const char *digit = memchr(digits, c == '-' ? '+' : c == '_' ? '/' : c, sizeof digits - 1);
        if (digit == NULL || padded) {
            return false;
        }
        bits = (bits << 6 | (uint32_t)(digit - digits)) & 0xFFFF;
        count += 6;
        if (count >= 8) {
            count -= 8;
            out[used++] = (uint8_t)(bits >> count);
        }
    }
    if (count == 6) {
        return false;
    }
    *size = used;
    return true;
}
