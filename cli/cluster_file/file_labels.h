/* The labels that a cluster file gives its nodes. They are an operator's labels, as skep node label
 * sets them, so a change restarts nothing.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLUSTER_FILE_FILE_LABELS_H
#define CLI_CLUSTER_FILE_FILE_LABELS_H

#include "cli/cluster_file/changes.h"

/* *out is "KEY=VALUE,KEY=VALUE", and lives as long as `texts`. NOT_FOUND without such a node. */
struct status file_labels_read(struct entries *texts, struct cluster_view *v, const char *node,
                               char **out, struct errmsg *msg);
/* Adds the change of a node's labels. v NULL: the cluster does not exist yet. */
struct status file_labels_compare(struct cluster_file_changes *c, struct cluster_view *v,
                                  const char *node, const struct yamlnode *wanted,
                                  struct errmsg *msg);

#endif
