/* The one filter that keeps other people's bytes from controlling a terminal. It replaces each
 * control character by '?': C0 except tab and newline, DEL, and C1, alone or in UTF-8. CR LF
 * becomes LF.
 *
 * Thread: any; a filter belongs to one stream. */
#ifndef COMMON_TERMINAL_FILTER_H
#define COMMON_TERMINAL_FILTER_H

#include "common/buffer.h"

#include <stdio.h>

enum { TERMINAL_FILTER_BYTES = 4096 };

/* All zeros is the start of a text. */
struct terminal_filter {
    bool one_line;   /* newlines and tabs become spaces */
    uint8_t held;    /* a byte whose meaning depends on the next; 0: none */
    uint8_t missing; /* bytes of the current UTF-8 character */
};

/* Takes bytes from the start of *rest, and returns how many it has written to out. The result does
 * not depend on how a text is divided. */
size_t terminal_filter_take(struct terminal_filter *f, struct bytes *rest,
                            char out[TERMINAL_FILTER_BYTES]);
/* Returns what is left to write at the end of a text. */
const char *terminal_filter_end(struct terminal_filter *f);
/* Writes one of our own control sequences past the filter of `to`, which is stdout or stderr. */
void terminal_filter_bypass(FILE *to, const char *sequence);

#endif
