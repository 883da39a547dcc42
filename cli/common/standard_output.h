/* Standard output that keeps why a write failed, so that main() can tell it once for all verbs, and
 * that ends in a whole line on a terminal. Whatever stdout and stderr send to a terminal passes
 * common/terminal_filter.h, so no command needs to guard it.
 *
 * Thread: one; process-wide, as stdout is. */
#ifndef CLI_COMMON_STANDARD_OUTPUT_H
#define CLI_COMMON_STANDARD_OUTPUT_H

#include <stddef.h>

/* Puts itself in the place of stdout and stderr. Before anything is printed. */
void standard_output_open(void);
/* Writes past the buffer of stdout. Less than size is a failure. */
size_t standard_output_write(const void *bytes, size_t size);
/* Writes what is left. When anything could not be written, says why on standard error, unless the
 * reader has gone, and answers a code that is not 0; otherwise the code. */
int standard_output_close(int code);

#endif
