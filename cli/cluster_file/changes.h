/* The differences between a cluster file and a cluster, each with the command that removes it.
 * Permissions and the audit log thus apply as for typed commands.
 *
 * A key that the file omits keeps its value. What only the cluster has is removed with --prune, but
 * never if that could lose data or lock the caller out.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLUSTER_FILE_CHANGES_H
#define CLI_CLUSTER_FILE_CHANGES_H

#include "cli/cluster_file/live_entries.h"

struct cluster_file_change {
    const char *action; /* add, change, remove or keep */
    const char *kind, *name, *detail;
    bool differs;       /* it makes --plan exit with 1 */
    const char **words; /* after "skep", up to a NULL; NULL: this module runs nothing */
    const struct entry *entry;
    struct cluster_file_change *prev, *next;
};

/* Set the first three members, and zero the rest. Texts live as long as the file. */
struct cluster_file_changes {
    struct cluster_file *file;
    bool prune, only_plan;
    struct cluster_file_change *list;
};

/* Adds a row without a command. The texts are copied. */
struct cluster_file_change *changes_note(struct cluster_file_changes *c, const char *action,
                                         const char *kind, const char *name, const char *detail);
/* Adds the changes of all entries. INVALID, with the file's line, for a change that cannot be
 * made. */
struct status changes_find(struct cluster_file_changes *c, const struct live_entries *live,
                           struct errmsg *msg);
/* Runs the commands in their order, until one fails. */
struct status changes_run(struct cluster_file_changes *c, struct cluster_view *v,
                          struct errmsg *msg);
/* Prints the rows; returns the exit code. */
int changes_print(const struct cluster_file_changes *c, bool json);

#endif
