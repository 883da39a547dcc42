/* Turns a stream into a normal form that is the same for a text and for that text with the
 * backslash escapes of JSON, Python's repr, JavaScript or Go, however often they were applied:
 *
 *     any number of backslashes and one of abfnrtv    the control character
 *     the same and xHH                                that byte
 *     the same and uHHHH or UHHHHHHHH                 that character in UTF-8
 *     other backslashes                               nothing
 *
 * It also leaves out the bytes that conversions add or remove: CR, NUL (as in UTF-16), and 0xC2
 * (Python writes the character U+00A0 and the byte 0xA0 alike). It is not reversible.
 *
 * Thread: the owner's. */
#ifndef AGENT_CELL_COMMON_UNESCAPE_H
#define AGENT_CELL_COMMON_UNESCAPE_H

#include <stddef.h>
#include <stdint.h>

enum { UNESCAPE_DIGITS_MAX = 8, UNESCAPE_OUT_MAX = UNESCAPE_DIGITS_MAX + 1 };

/* All zeros: the beginning of a stream. */
struct unescape {
    uint8_t pending; /* 0, a backslash, or the letter whose digits are being read */
    uint8_t digits[UNESCAPE_DIGITS_MAX];
    uint8_t digits_count;
    uint8_t surrogate;   /* after a high surrogate: 4 plus its two bits that are not written yet */
    uint64_t from, next; /* the offsets of the pending escape and of the next byte */
};

/* The bytes of the normal form that one step gives. */
struct unescaped {
    size_t count;
    struct unescaped_byte {
        uint8_t byte;
        uint64_t from, to; /* where the stream has it; `to` is the offset behind */
    } bytes[UNESCAPE_OUT_MAX];
};

/* Takes the next byte of the stream. The normal form is never longer than the stream. */
void unescape_take(struct unescape *u, uint8_t byte, struct unescaped *out);
/* Ends the pending escape. */
void unescape_flush(struct unescape *u, struct unescaped *out);

#endif
