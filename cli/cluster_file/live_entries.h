/* Reads what a cluster has, as the entries of a cluster file.
 *
 * It reads all bindings and API tokens, and marks those that other mechanisms own. It leaves out
 * the namespace of exercises.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLUSTER_FILE_LIVE_ENTRIES_H
#define CLI_CLUSTER_FILE_LIVE_ENTRIES_H

#include "cli/cluster_file/cluster_file.h"
#include "cli/remote/cluster_view.h"

struct live_entries {
    struct entries entries;
    const char *caller;
    struct records permissions; /* of the caller, by scope; empty: not asked */
};

/* With a file, reads only what the file has, and replaces its users' addresses by their names. A
 * failure is printed, with *code set. */
bool live_entries_read(struct live_entries *l, struct cluster_view *v, struct cluster_file *file,
                       int *code);
/* Whether the caller sees all bindings of the cluster's own scope, or of a namespace. */
bool live_entries_sees_access(const struct live_entries *l, const char *scope);
/* What a cluster has right after its bootstrap. */
void live_entries_of_new(struct live_entries *l, const char *root);
/* Asks a query, whose records then live as long as `keeper`. A request resets its own arena. */
struct status live_entries_ask(struct entries *keeper, struct cluster_view *v, const char *what,
                               const char *name, struct records *out, struct errmsg *msg);

#endif
