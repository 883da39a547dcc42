#include "common/base64.h"

#include <string.h>

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

struct status base64_encode(struct bytes data, struct buffer *out)
{
    TRY(buffer_reserve(out, (data.size + 2) / 3 * 4));
    for (size_t at = 0; at < data.size; at += 3) {
        const size_t left = data.size - at;
        uint32_t bits = (uint32_t)data.data[at] << 16;
        bits |= left > 1 ? (uint32_t)data.data[at + 1] << 8 : 0;
        bits |= left > 2 ? data.data[at + 2] : 0U;
        for (size_t i = 0; i < 4; i++) {
            out->data[out->size++] = (uint8_t)(i <= left ? digits[bits >> (18 - 6 * i) & 63] : '=');
        }
    }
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
