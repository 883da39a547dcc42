/* The TCP ports on which a starting server listens, while the port that Skep expects is closed.
 * The runner finds them, and the agent passes them on to the leader. They are only numbers, so
 * whoever sees the function may read them.
 *
 * Thread: any; no state. */
#ifndef COMMON_FUNCTION_LISTENERS_H
#define COMMON_FUNCTION_LISTENERS_H

#include "common/buffer.h"

enum {
    LISTENERS_MAX = 8,
    LISTENERS_BYTES_MAX = 2 * (3 + LISTENERS_MAX),
    LISTENERS_TEXT_BYTES = 192,
    LISTENERS_REPORTS_MAX = 64, /* from one instance to the leader */
};

/* Where the author declares the port. */
enum listeners_key { LISTENERS_ENV, LISTENERS_WEB_PORT, LISTENERS_DECORATOR, LISTENERS_KEYS };

struct listeners {
    uint16_t key; /* enum listeners_key */
    uint16_t expected;
    /* The port that most likely serves HTTP; 0: none does. If it is `expected`, the server listens
     * there, but not on loopback. */
    uint16_t likeliest;
    uint16_t count;
    uint16_t ports[LISTENERS_MAX];
};

/* The bytes lie in `out`. Without ports, they are empty. */
struct bytes listeners_encode(const struct listeners *l, uint8_t out[LISTENERS_BYTES_MAX]);
/* Bytes that are not valid have no ports. */
struct listeners listeners_decode(struct bytes data);

/* Writes the ports, as in "3000, 9229". */
void listeners_list(const struct listeners *l, char out[LISTENERS_TEXT_BYTES]);
/* Names the ports, of which there is at least one, and the line that declares the likeliest. */
void listeners_describe(const struct listeners *l, char out[LISTENERS_TEXT_BYTES]);

#endif
