/* Network namespaces that outlive the process that made them: each is bound to a file. The caller's
 * thread keeps its own namespace: a thread that ends afterwards does the work inside another one.
 *
 * Thread: any, blocking. */
#ifndef AGENT_EGRESS_NETNS_H
#define AGENT_EGRESS_NETNS_H

#include "common/status.h"

/* Work inside a namespace. Returns a status and may write msg. */
typedef struct status (*netns_fn)(void *arg, struct errmsg *msg);

/* Runs fn in the namespace of fd, or in a new one when fd is -1, on a thread of its own. NOMEM, IO,
 * DENIED, or what fn returns. */
struct status netns_run(int fd, netns_fn fn, void *arg, struct errmsg *msg);

/* Makes a namespace and binds it to path, a new file. Nothing is left on failure. EXISTS, DENIED,
 * IO, NOMEM. */
struct status netns_make(const char *path, struct errmsg *msg);
/* Binds the namespace of fd to path, a new file. As netns_make. */
struct status netns_bind(int fd, const char *path, struct errmsg *msg);
/* Opens the namespace that is bound to path. NOT_FOUND when there is none. */
struct status netns_open(const char *path, int *fd, struct errmsg *msg);
/* Unbinds the namespace and removes the file. The namespace ends with the last process inside. A
 * missing file is fine. */
struct status netns_remove(const char *path, struct errmsg *msg);

#endif
