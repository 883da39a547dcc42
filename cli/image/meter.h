/* Shows on standard error how far a long phase is: on a terminal in one line that changes, and
 * otherwise in a new line after half a minute, and then ever less often, down to every five
 * minutes. A short phase prints nothing.
 *
 * Thread: one begins and ends the only phase, any adds to it, and a thread of its own prints. */
#ifndef CLI_IMAGE_METER_H
#define CLI_IMAGE_METER_H

#include <stddef.h>
#include <stdint.h>

/* A program that passes our standard error on to a terminal sets this to the terminal's width. */
#define METER_COLUMNS_VARIABLE "_SKEP_COLUMNS"

/* Prints "SUBJECT: ACTIVITY, 1.0Gi of 5.9Gi, 20 s". total_bytes is 0 if it is not known. */
void meter_begin(const char *subject, const char *activity, uint64_t total_bytes);
/* These do nothing outside a phase. The activity is borrowed until the phase ends. */
void meter_add(uint64_t bytes);
void meter_activity(const char *activity);
/* Copies a line of printable ASCII, which then follows the figures. */
void meter_detail(const char *line);
/* Prints the text and a newline, without the rest of a terminal's progress line behind it. */
void meter_interject(const void *text, size_t size);
void meter_end(void);

#endif
