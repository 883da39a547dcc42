/* What the instances of a function print, shown on standard error piece by piece and without names
 * or times. A log that cannot be had is no error: it is for people, beside the function's result.
 *
 * Thread: the main one; each function connects to the cluster and waits for its answer. */
#ifndef CLI_COMMON_PRINTED_H
#define CLI_COMMON_PRINTED_H

#include "cli/common/cli.h"

enum { PRINTED_INSTANCES_MAX = 64 }; /* further ones are not shown */

struct printed {
    struct cli *cli;
    const char *function; /* borrowed */
    struct printed_log {
        struct id128 instance;
        uint64_t offset; /* of the first byte that is still to be shown */
    } logs[PRINTED_INSTANCES_MAX];
    size_t count;
    bool skips, grew, in_line;
};

/* What has been printed until now will not be shown. */
void printed_init(struct printed *p, struct cli *cli, const char *function);
/* Shows what is new. False: nothing was. */
bool printed_show(struct printed *p);
/* Shows the rest, and ends its last line. */
void printed_finish(struct printed *p);

#endif
