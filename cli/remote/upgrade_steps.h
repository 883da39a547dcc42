/* Restarts hosts in the order of upgrade_plan.h while the cluster serves, and checks the cluster
 * after each: for a new build, or for a new configuration.
 *
 * A host is marked until it has passed, so a repeated command begins with a host that has failed or
 * was interrupted. A node that fails is cordoned until then.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UPGRADE_STEPS_H
#define CLI_REMOTE_UPGRADE_STEPS_H

#include "cli/remote/cluster_view.h"
#include "cli/remote/upgrade_plan.h"

enum { UPGRADE_TIMEOUT_MS_DEFAULT = 5 * 60 * 1000 };

struct cluster_upgrade {
    struct cluster_view *view;
    const struct options *options;
    struct package_set *packages;                         /* what is installed, or else */
    enum step_result (*configure)(struct remote_host *h); /* the step that restarts a host */
    /* that the hosts must run then; "": any */
    const char *version;
    struct remote_hosts hosts;
    uint64_t timeout_ms;
    size_t parallel;
    /* Of the scheduler that is being upgraded: */
    uint64_t commit; /* the leader's commit index before its restart */
    bool was_down;
    const struct remote_host *former_leader;
};

size_t upgrade_hosts_in(const struct cluster_upgrade *u, enum upgrade_stage stage);
/* Runs a plan, and sets the hosts' actions. Returns the first host that has failed, or NULL. */
const struct remote_host *upgrade_steps_run(struct cluster_upgrade *u);
/* Plans and runs the restart of all its hosts. Returns the exit code; a failure is printed. */
int upgrade_steps_restart(struct cluster_upgrade *u);

#endif
