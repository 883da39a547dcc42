/* A table of short texts, written as aligned text, CSV or HTML. The first row is the header. Cells
 * hold names and numbers only, so no format needs to quote them.
 *
 * Thread: the owner's. Running out of memory ends the process. Write errors stay in the stream. */
#ifndef SIMULATIONS_REPLAY_SHEET_H
#define SIMULATIONS_REPLAY_SHEET_H

#include <stddef.h>
#include <stdio.h>

enum { SHEET_COLUMNS_MAX = 32, SHEET_CELL_BYTES = 80 };

/* All zeros is a valid empty sheet. */
struct sheet {
    char **cells;
    size_t cells_count, cells_capacity;
    size_t columns_count;
    size_t names_count; /* the first columns, which are aligned to the left */
};

/* Writes the header, from names that spaces separate. */
void sheet_header(struct sheet *s, size_t names_count, const char *columns);
/* Appends a cell. Rows fill from left to right. */
void sheet_add(struct sheet *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
void sheet_close(struct sheet *s);

void sheet_write_text(const struct sheet *s, FILE *out);
void sheet_write_csv(const struct sheet *s, FILE *out);
void sheet_write_html(const struct sheet *s, FILE *out);

#endif
