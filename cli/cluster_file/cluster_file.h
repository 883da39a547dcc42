/* Reads a cluster file (docs/operate/cluster-file.md), and checks all of it before anything is
 * changed.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLUSTER_FILE_CLUSTER_FILE_H
#define CLI_CLUSTER_FILE_CLUSTER_FILE_H

#include "cli/cluster_file/entries.h"
#include "common/ids.h"

struct cluster_file {
    struct yamldoc *doc;
    /* to which the names of files are relative, with a final slash; may be empty */
    const char *directory;
    struct name cluster;
    struct entries entries;
};

/* INVALID as "FILE:LINE: KEY: problem", and the errors of reading. The section `hosts` and the
 * services on the hosts are left to file_hosts.h. Close f also after a failure. */
struct status cluster_file_open(struct cluster_file *f, const char *path, struct errmsg *msg);
struct status cluster_file_parse(struct cluster_file *f, const char *path, struct bytes text,
                                 struct errmsg *msg);
void cluster_file_close(struct cluster_file *f);

/* Whether the file has the section that would list this entry of the cluster. */
bool cluster_file_covers(const struct cluster_file *f, const struct entry *e);

/* ---- For the readers of sections. Each error names the node. ---- */

/* keys: those that the mapping may have, up to a NULL; NULL: any. */
struct status cluster_file_map(const struct cluster_file *f, const struct yamlnode *n,
                               const char *const *keys, struct errmsg *msg);
/* Refuses anything but one value on one line. */
struct status cluster_file_scalar(const struct cluster_file *f, const struct yamlnode *n,
                                  struct errmsg *msg);
/* Joins a list's values, or takes a single value. */
struct status cluster_file_join(struct cluster_file *f, const struct yamlnode *n,
                                const char *separator, const char **out, struct errmsg *msg);
/* *out is the path of the file that the node names, or NULL if there is no such file. */
struct status cluster_file_path(struct cluster_file *f, const struct yamlnode *n, const char **out,
                                struct errmsg *msg);
/* Checks that the files are a certificate and its key. *expiry is the text of its end. */
struct status cluster_file_certificate(struct cluster_file *f, const char *chain, const char *key,
                                       const char *host, const char **expiry, struct errmsg *msg);

#endif
