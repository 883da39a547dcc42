/* The input of a fuzz target that plays events against a pure core:
 *
 *     u8 kind | two u8 that select something
 *     a message: kind 0 | two u8 | u16 size | an encoded message
 *
 * Targets read such inputs, and seed programs (fuzz_seeds.h) write them. */
#ifndef TESTS_LIB_FUZZ_STEPS_H
#define TESTS_LIB_FUZZ_STEPS_H

#include "common/check.h"
#include "proto/codec.h"

enum { FUZZ_STEPS_MAX = 300, FUZZ_DECODED_BYTES_MAX = 4 << 20 };

#define STEPS(out, ...)                                                                            \
    do {                                                                                           \
        const uint8_t steps_[][3] = {__VA_ARGS__};                                                 \
        CHECK(status_is_ok(buffer_append(out, steps_, sizeof steps_)));                            \
    } while (0)

static inline void step_message_put(struct buffer *out, uint8_t a, uint8_t b,
                                    const struct message *m)
{
    struct buffer encoded = {};
    CHECK(status_is_ok(message_encode(m, &encoded)));
    STEPS(out, {0, a, b});
    CHECK(status_is_ok(buffer_put_u16(out, (uint16_t)encoded.size)));
    CHECK(status_is_ok(buffer_append(out, encoded.data, encoded.size)));
    buffer_close(&encoded);
}

/* Reads the size and the message. False: the message is malformed. */
static inline bool step_message_read(struct reader *in, struct arena *a, struct message *out)
{
    const size_t size = reader_u16(in);
    a->bytes_max = FUZZ_DECODED_BYTES_MAX;
    return status_is_ok(message_decode(
        reader_bytes(in, size < in->rest.size ? size : in->rest.size), a, out, nullptr));
}

/* Encoding reads every byte that the message borrows, so the sanitizer sees a stale pointer. */
static inline void step_message_check(const struct message *m)
{
    struct buffer encoded = {};
    CHECK(status_is_ok(message_encode(m, &encoded)));
    buffer_close(&encoded);
}

#endif
