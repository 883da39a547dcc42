/* Hides secrets in a stream of output: each run of bytes that belong to one becomes LOGMASK_TEXT.
 * A value is found as it is and in base64, wherever it lies in what was encoded, in both alphabets,
 * and in lines of 64 or 76 characters when it is at the beginning. Blanks and newlines at its end
 * are no part of it.
 *
 * How the stream is cut into writes changes nothing: bytes that may be the beginning of a value
 * wait until the next ones tell. A byte costs a step for each text that is looked for, at most.
 *
 * Source: Knuth, Morris and Pratt, "Fast pattern matching in strings", 1977.
 *
 * Thread: the owner's. */
#ifndef AGENT_CELL_COMMON_LOGMASK_H
#define AGENT_CELL_COMMON_LOGMASK_H

#include "common/buffer.h"

#define LOGMASK_TEXT "***"

enum {
    LOGMASK_VALUE_BYTES_MIN = 8, /* shorter ones would hide ordinary words */
    LOGMASK_VALUE_BYTES_MAX = 32 << 10,
    LOGMASK_VALUES_MAX = 48, /* then the one goes that was added longest ago */
};

struct logmask_value;

/* All zeros hides nothing. */
struct logmask {
    struct logmask_value *values[LOGMASK_VALUES_MAX]; /* the newest last */
    size_t count;
    bool begins[UINT8_MAX + 1]; /* a text may begin with this byte */
    uint8_t *waiting, *hidden;  /* bytes that have not gone out, and whether each is a secret's */
    size_t size;
    size_t open;  /* so many of the last bytes may be the beginning of a text */
    bool in_mask; /* the last that went out was LOGMASK_TEXT */
};

/* Takes what goes out, borrowed for the call. */
typedef void (*logmask_sink)(void *data, struct bytes out);

/* Hides the value from here on; one that is too short is passed over. LIMIT, NOMEM; the mask hides
 * what it did before then. */
NODISCARD struct status logmask_add(struct logmask *m, struct bytes value);
/* Returns the work, as so many bytes of a stream without a mask: whoever limits the rate of a log
 * counts those. */
size_t logmask_write(struct logmask *m, struct bytes in, logmask_sink sink, void *data);
/* The stream has ended: what waits goes out. The beginning of a value is hidden where it has
 * LOGMASK_VALUE_BYTES_MIN bytes. */
void logmask_end(struct logmask *m, logmask_sink sink, void *data);
/* Wipes and frees. Safe on zeroed memory and twice. */
void logmask_close(struct logmask *m);

#endif
