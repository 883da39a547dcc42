/* Which hosts an upgrade changes, in which order, and whether it may.
 *
 * Thread: one; no I/O. */
#ifndef CLI_REMOTE_UPGRADE_PLAN_H
#define CLI_REMOTE_UPGRADE_PLAN_H

#include "cli/remote/remote_host.h"
#include "proto/message.h"

/* In the order of the upgrade. A host with several roles has one stage. */
enum upgrade_stage {
    STAGE_CURRENT,        /* runs the build already */
    STAGE_DOWN_SCHEDULER, /* first, since its restart costs nothing and may repair it */
    STAGE_FOLLOWER,
    STAGE_LEADER,
    STAGE_FIRST_NODE,
    STAGE_NODE,    /* the only stage whose hosts go in batches */
    STAGE_GATEWAY, /* also a node that runs a gateway */
    STAGE_POOL,    /* its pool replaces it */
    STAGE_LOST,    /* a lost node whose host does not answer */
};

/* Whether a daemon that reports this build runs the packages of this version. "": any version. */
bool upgrade_build_matches(const char *reported, const char *version);

/* Gives each examined host its stage and action, and sorts the hosts by stage. members and nodes
 * are the cluster's records. */
void upgrade_plan_make(struct remote_hosts *hosts, const struct records *members,
                       const struct records *nodes, const char *version);

/* UNSUPPORTED when the packages' schedulers cannot read the cluster's version, or when that version
 * or a daemon is from before VERSION_OLDEST. msg then names the ways to upgrade. */
struct status upgrade_plan_check(const struct remote_hosts *hosts, const struct records *members,
                                 const struct records *nodes, const struct package_set *p,
                                 struct errmsg *msg);

/* For a cluster with a key. UNSUPPORTED when a node cannot encrypt, and its new agent would refuse
 * all instances for that reason. Call it after upgrade_plan_make. */
struct status upgrade_plan_check_encryption(const struct remote_hosts *hosts,
                                            const struct records *nodes,
                                            const struct package_set *p, struct errmsg *msg);

#endif
