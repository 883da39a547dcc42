/* skep deploy --remote: sends the directory to a builder (proto/builders.h), which runs skep deploy
 * with the same options. Both ends are here.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_REMOTE_DEPLOY_H
#define CLI_DEPLOY_REMOTE_DEPLOY_H

#include "cli/deploy/deployment.h"

/* After deployment_find_leader: whether the cluster has another architecture. If so, it says that
 * the build moves there. */
bool remote_deploy_is_needed(const struct deployment *d);

/* After deployment_open. Prints what the builder prints, writes the lock files that it hands back,
 * and returns its exit code. */
int remote_deploy_run(struct deployment *d);

/* In a builder, after deployment_open. Exits through builder_rerun if the functions belong to
 * another namespace, or need files that the client has left out. False: the reason was printed. */
bool remote_deploy_accept(const struct deployment *d, int *code);

/* The Python package stores the secrets that a program defines just before a real deploy. For a
 * plan, it lists their names in this variable, with a space before and after each. A builder gets
 * the client's value. */
#define OWN_SECRETS_VARIABLE "_SKEP_OWN_SECRETS"

#endif
