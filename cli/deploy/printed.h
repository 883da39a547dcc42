/* What the instances of functions print, shown on standard error piece by piece and without names
 * or times. A log that cannot be had is no error: it is for people, beside the function's result.
 *
 * Thread: the main one; each function connects to the cluster and waits for its answer. */
#ifndef CLI_DEPLOY_PRINTED_H
#define CLI_DEPLOY_PRINTED_H

#include "cli/deploy/deployment.h"

struct printed {
    struct cli *cli;
    struct printed_function {
        struct name name;
        struct log_cursor cursor;
    } functions[MANIFEST_FUNCTIONS_MAX];
    size_t count, at; /* at: the function whose log is being read */
    bool skips, grew, in_line;
};

/* For the chosen functions of d, which may be closed first. What they have printed until now will
 * not be shown. */
void printed_init(struct printed *p, const struct deployment *d);
/* Shows what is new. False: nothing was. */
bool printed_show(struct printed *p);
/* Shows the rest, and ends its last line. */
void printed_finish(struct printed *p);
void printed_close(struct printed *p);

#endif
