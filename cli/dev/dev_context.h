/* The context of a development cluster among the user's other contexts.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_CONTEXT_H
#define CLI_DEV_DEV_CONTEXT_H

#include "cli/common/cli.h"
#include "cli/dev/dev_folder.h"

/* This cluster's context, whatever its name; NULL: there is none. Paths to the same file may
 * differ. */
const struct context *dev_context_find(const struct dev *d, const struct context_config *c);
/* Reads the development cluster of a context into *d, which is all zeros. False: it has none. */
bool dev_context_read(const struct context *k, struct dev *d);
/* Into the list in memory: the file is written once the cluster serves. The list as it is before
 * stays with the cluster. */
struct status dev_context_make(struct dev *d, struct cli *cli, struct errmsg *msg);
/* Gives back what our context has replaced, as far as it is still there: the context of another
 * development cluster, and the choice of the current one. */
struct status dev_context_give_back(const struct dev *d, struct context_config *c, bool current,
                                    struct errmsg *msg);
/* Saves the list; an empty one leaves no file. */
struct status dev_context_write_all(const struct context_config *c, struct errmsg *msg);

#endif
