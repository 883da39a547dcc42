/* Further users of a development cluster. Whoever signs a certificate with its authority has the
 * certificate of its root beside it, and wants a user that works.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_USERS_H
#define CLI_DEV_DEV_USERS_H

#include "cli/client/client.h"
#include "cli/dev/dev_folder.h"
#include "common/pki/identity.h"

/* As the cluster's first user. NOT_FOUND: no scheduler runs. */
struct status dev_root_connect(const struct dev *d, struct client **out, struct errmsg *msg);

/* Where the folder is the authority of a development cluster that runs, and the user has no binding
 * there: grants him the role root. Standard error tells of that, or why it failed. */
void dev_users_admit(const char *ca_folder, const struct identity *who);

#endif
