/* Deploys a small function, calls it and deletes it again.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_TEST_CALL_H
#define CLI_REMOTE_TEST_CALL_H

#include "cli/remote/cluster_view.h"

/* node: where the function must run, which takes a temporary label; NULL: anywhere. A cluster
 * version without node labels places it anywhere. python: a Python function follows. Prints a line
 * of progress; for a user who may not deploy or call the function, that line is a warning and the
 * result is OK. The same holds for a node that is reserved for a namespace other than default. */
struct status test_call_run(struct cluster_view *v, const char *node, bool python,
                            struct errmsg *msg);

#endif
