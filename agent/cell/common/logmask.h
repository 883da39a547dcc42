/* Hides secrets in a stream of output: each run of bytes that belong to one becomes LOGMASK_TEXT.
 * A value is found
 *
 *   - as it is;
 *   - in base64, wherever it lies in what was encoded, in both alphabets, and in lines of 64 or 76
 *     characters when it is at the beginning;
 *   - with backslash escapes (unescape.h), and without its byte order mark;
 *   - line by line, for its long lines (line_set.h), also with escapes;
 *   - variable by variable, if it has any (common/function/variable_set.h).
 *
 * Blanks and newlines at its end are no part of it.
 *
 * How the stream is cut into writes changes nothing: bytes that may be the beginning of a value
 * wait until the next ones tell. A byte costs a step for each text that is looked for; the
 * lines of a value count as one text.
 *
 * Source: Knuth, Morris and Pratt, "Fast pattern matching in strings", 1977.
 *
 * Thread: the owner's. */
#ifndef AGENT_CELL_COMMON_LOGMASK_H
#define AGENT_CELL_COMMON_LOGMASK_H

#include "agent/cell/common/unescape.h"
#include "common/buffer.h"

#define LOGMASK_TEXT "***"

enum {
    LOGMASK_VALUE_BYTES_MIN = 8, /* shorter ones would hide ordinary words */
    LOGMASK_VALUE_BYTES_MAX = 32 << 10,
    LOGMASK_VALUES_MAX = 48, /* then the one goes that was added longest ago, unless it is pinned */
    LOGMASK_OVERWRITE_BYTES_MAX = 64 << 10,
    LOGMASK_SAVED_BYTES_MAX = 4 + LOGMASK_VALUES_MAX * (4 + LOGMASK_VALUE_BYTES_MAX),
};

struct logmask_value;

/* The search in the stream's normal form (unescape.h). */
struct logmask_normal {
    struct unescape unescape;
    bool begins[UINT8_MAX + 1];
    uint64_t *starts; /* a ring: where the last bytes of the normal form begin in the stream */
    uint32_t count;   /* of the bytes that were put into the ring */
    size_t open;      /* so many of them may be the beginning of a text */
    uint64_t found_from, found_to; /* the part of the stream that was hidden last */
};

/* All zeros hides nothing. */
struct logmask {
    struct logmask_value *values[LOGMASK_VALUES_MAX]; /* the newest last */
    size_t count;
    size_t pinned;              /* so many of the first values stay */
    bool begins[UINT8_MAX + 1]; /* a text may begin with this byte */
    uint8_t *waiting, *hidden;  /* bytes that have not gone out, and whether each is a secret's */
    size_t size;
    size_t open;  /* so many of the last bytes may be the beginning of a text */
    bool in_mask; /* the last that went out was LOGMASK_TEXT */
    struct logmask_normal normal;
};

/* Takes what goes out, borrowed for the call. */
typedef void (*logmask_sink)(void *data, struct bytes out);

/* Hides the value from here on; one that is too short is passed over. LIMIT, NOMEM; the mask hides
 * what it did before then. */
struct status logmask_add(struct logmask *m, struct bytes value);
/* The first call on a mask with values keeps those values for good: a program may print what it
 * read at its start for as long as it runs. */
void logmask_pin(struct logmask *m);
/* Appends the values for logmask_load, as u32 pinned | for each: u32 size | bytes. The caller wipes
 * the buffer. NOMEM. */
struct status logmask_save(const struct logmask *m, struct buffer *out);
/* Adds saved values, as older than those of the mask, whose stream must have ended. Bounded.
 * CORRUPT, NOMEM; the mask is unchanged then. */
struct status logmask_load(struct logmask *m, struct bytes saved);

/* Returns the work, as so many bytes of a stream without a mask: whoever limits the rate of a log
 * counts those. */
size_t logmask_write(struct logmask *m, struct bytes in, logmask_sink sink, void *data);
/* The stream was cut off: what waits goes out. The beginning of a value is hidden where it has
 * LOGMASK_VALUE_BYTES_MIN bytes. */
void logmask_end(struct logmask *m, logmask_sink sink, void *data);
/* The stream is complete: what waits goes out, and the beginning of a value is ordinary text. */
void logmask_flush(struct logmask *m, logmask_sink sink, void *data);
/* Replaces each byte of the values in a complete text by '*', so that the sizes in a binary format
 * stay right. UTF-8 and the strings of JSON stay valid. The mask's stream must have ended, and the
 * text has at most LOGMASK_OVERWRITE_BYTES_MAX bytes. */
void logmask_overwrite(struct logmask *m, uint8_t *text, size_t size);
/* Wipes and frees. Safe on zeroed memory and twice. */
void logmask_close(struct logmask *m);

#endif
