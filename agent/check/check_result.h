/* The result of a check: what has passed, or the cause of a failure and its fix.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CHECK_CHECK_RESULT_H
#define AGENT_CHECK_CHECK_RESULT_H

#include "common/buffer.h"

enum { CHECK_TEXT_BYTES = 512, CHECK_FIX_BYTES = 256, CHECK_LOG_BYTES = 4096 };

/* The texts are printable ASCII, and the log also has newlines. */
struct check_result {
    bool passed;
    char text[CHECK_TEXT_BYTES];
    char fix[CHECK_FIX_BYTES]; /* empty: no fix is known */
    char log[CHECK_LOG_BYTES]; /* the end of what the program and its sandbox have printed */
};

/* Sets the result from a line of the form "TEXT" or "TEXT; fix: FIX". The log stays. */
void check_result_set(struct check_result *r, bool passed, const char *line);
/* Keeps the end of the output as the log. */
void check_result_set_log(struct check_result *r, struct bytes output);
/* Sets the result from the last line of the log. */
void check_result_from_log(struct check_result *r, bool passed);
/* Fails a program that has hung or crashed, and names its last call of the driver from the log. */
void check_result_abort(struct check_result *r, const char *what);
/* Sets the fix of a failure that has none. */
void check_result_suggest(struct check_result *r, const char *fix);

#endif
