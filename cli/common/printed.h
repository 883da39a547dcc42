/* What the instances of a function print, shown on standard error piece by piece and without names
 * or times. A log that cannot be had is no error: it is for people, beside the function's result.
 *
 * Thread: the main one; each function connects to the cluster and waits for its answer. */
#ifndef CLI_COMMON_PRINTED_H
#define CLI_COMMON_PRINTED_H

#include "cli/common/cli.h"

struct printed {
    struct cli *cli;
    const char *function; /* borrowed */
    struct log_cursor cursor;
    bool skips, grew, in_line;
};

/* What has been printed until now will not be shown. */
void printed_init(struct printed *p, struct cli *cli, const char *function);
/* Shows what is new. False: nothing was. */
bool printed_show(struct printed *p);
/* Shows the rest, and ends its last line. */
void printed_finish(struct printed *p);
void printed_close(struct printed *p);

#endif
