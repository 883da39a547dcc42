#include "scheduler/web/proxy/websocket_frames.h"

enum { OPCODE_MASK = 0x0f, OPCODE_CLOSE = 8, MASKED = 0x80, MASK_BYTES = 4 };
enum { LENGTH_MASK = 0x7f, LENGTH_16 = 126, LENGTH_64 = 127 };

static size_t length_bytes(const uint8_t *head)
{
    const unsigned length = head[1] & LENGTH_MASK;
    return length == LENGTH_64 ? 8 : length == LENGTH_16 ? 2 : 0;
}

static void head_add(struct websocket_frames *f, uint8_t byte)
{
    f->head[f->head_size++] = byte;
    f->closed = f->closed || (f->head[0] & OPCODE_MASK) == OPCODE_CLOSE;
    if (f->head_size < 2 ||
        f->head_size < 2 + length_bytes(f->head) + ((f->head[1] & MASKED) != 0 ? MASK_BYTES : 0)) {
        return;
    }
    f->left = length_bytes(f->head) == 0 ? f->head[1] & LENGTH_MASK : 0;
    for (size_t i = 0; i < length_bytes(f->head); i++) {
        f->left = f->left << 8 | f->head[2 + i];
    }
    f->head_size = 0;
}

void websocket_frames_feed(struct websocket_frames *f, struct bytes data)
{
    for (size_t at = 0; at < data.size;) {
        if (f->left == 0) {
            head_add(f, data.data[at++]);
        } else {
            const size_t size = f->left < data.size - at ? (size_t)f->left : data.size - at;
            f->left -= size;
            at += size;
        }
    }
}

struct bytes websocket_frames_restart(const struct websocket_frames *f)
{
    static const uint8_t frame[] = {0x80 | OPCODE_CLOSE, 2, 1012 >> 8, 1012 & 0xff};
    return bytes_of(frame, f->left == 0 && f->head_size == 0 && !f->closed ? sizeof frame : 0);
}
