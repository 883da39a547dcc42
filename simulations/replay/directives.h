/* The lines of a workload file: seconds, node, set, fn and at. docs/reference/replay.md describes
 * them.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_DIRECTIVES_H
#define SIMULATIONS_REPLAY_DIRECTIVES_H

#include "simulations/replay/workload_lines.h"

extern const struct function_keys directives_function_defaults;

/* Reads from the current line to the end. After an error, lines->place is the line at fault. */
struct status directives_read(struct workload *w, struct workload_lines *lines, struct errmsg *msg);

/* Apply KEY=VALUE words to every function or node. They change text. INVALID. */
struct status directives_override_functions(struct workload *w, char *text, struct errmsg *msg);
struct status directives_override_nodes(struct workload *w, char *text, struct errmsg *msg);
/* Adds a setting, written as KEY VALUE or KEY=VALUE. It changes text. INVALID, LIMIT. */
struct status directives_set(struct workload *w, struct workload_place place, char *text,
                             struct errmsg *msg);
/* Turns a value of idle= into a value of scaling.idle: a plain number is milliseconds. INVALID. */
struct status directives_idle(const char *text, char out[UNIT_STRING_BYTES], struct errmsg *msg);

#endif
