/* Removes from a text what a support bundle must not contain. Running out of memory ends the
 * process.
 *
 * Thread: any; no state. */
#ifndef CLI_SUPPORT_REDACTION_H
#define CLI_SUPPORT_REDACTION_H

#include "common/buffer.h"

#define REDACTION_MARK "[removed]"

/* Appends the text without its tokens and PEM blocks. Of a URL, only the scheme, the host and the
 * port stay. A pool provider's error message is removed with the rest of its line. Control
 * characters other than newlines and tabs become '?'. */
void redaction_text(struct bytes text, struct buffer *out);

/* Appends the lines that a daemon has logged (common/log.h) or a failed CHECK has printed, as
 * redaction_text does, and drops all other lines and a gateway's access log. In a line about an
 * instance or a function, the field `why` ends at its first ": ", after which it may quote the
 * function. */
void redaction_log(struct bytes lines, struct buffer *out);

#endif
