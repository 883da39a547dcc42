/* Options that are numbers. popt alone would read "" as 0 and 010 as 8, and an unset variable of a
 * script would pass for a choice.
 *
 * Thread: one. */
#ifndef CLI_COMMON_NUMBERS_H
#define CLI_COMMON_NUMBERS_H

#include "cli/common/cli.h"

#include <popt.h>

/* The `val` by which popt hands a number's text back: where in struct options it goes. */
#define NUMBER_VAL(offset) ((int)(offset) + 1)

/* Takes the next options, as poptGetNextOpt, and puts the numbers among them into o. *code is set
 * when one of them is refused, which is printed then. */
int options_next(poptContext context, struct options *o, int *code);

#endif
