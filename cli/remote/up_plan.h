/* What skep cluster up has to do: whether the cluster exists, and what each host lacks.
 *
 * Thread: one; no I/O. */
#ifndef CLI_REMOTE_UP_PLAN_H
#define CLI_REMOTE_UP_PLAN_H

#include "cli/remote/remote_host.h"
#include "proto/message.h"

/* What is known of the cluster apart from the hosts. */
struct up_known {
    const char *cluster, *recovery_path;
    bool restore, build_tools;
    uint64_t context_ca, recovery_ca;      /* host_facts_ca; 0: there is no such context or file */
    const struct records *members, *nodes; /* NULL: no leader answers in the context */
    const struct records *revoked;         /* NULL likewise */
    const struct context *context; /* NULL: there is none; borrowed until the plan is made */
    bool context_expired;
};

enum up_start {
    UP_EXISTS,    /* it answers in the context */
    UP_RECONNECT, /* a host has it, and gives the recovery file and a context */
    UP_BOOTSTRAP,
};

struct up_plan {
    enum up_start start;
    struct remote_host *first; /* where skep host init runs; NULL for UP_EXISTS */
    uint64_t ca;               /* of the cluster; 0: it is yet to be made */
};

/* Joins examined hosts that are one machine. INVALID when that gives it a role twice. */
struct status up_plan_merge(struct remote_hosts *hosts, struct errmsg *msg);

/* Bootstraps only when nothing suggests that the cluster has existed, or for a restore onto hosts
 * without a log. CONFLICT otherwise, with what to do. */
struct status up_plan_start(const struct remote_hosts *hosts, const struct up_known *k,
                            struct up_plan *out, struct errmsg *msg);

/* Checks that the host can take its roles, and sets its action. A role that is configured keeps its
 * name. */
struct status up_plan_host(struct remote_host *h, const struct up_plan *plan,
                           const struct up_known *k, const struct package_set *p,
                           struct errmsg *msg);

/* Whether all certificates of that name are revoked. revoked may be NULL. */
bool up_plan_is_revoked(const struct records *revoked, const char *role, const char *name);
/* Why the host must not get the role back unasked: an operator has ended it. NULL: it may. */
const char *up_plan_bar(const struct remote_host *h, size_t role, const struct up_known *k);

/* ROLE_BITs of the roles in which the host does not serve yet. */
unsigned up_plan_roles(const struct remote_host *h, const struct up_known *k);
/* Whether the host becomes a node, and gets the tools for builds (build_tools.h). */
bool up_plan_adds_tools(const struct remote_host *h, const struct up_known *k);
/* PACKAGE_BITs to install. A host that has a role keeps the packages that it has. */
unsigned up_plan_packages(const struct remote_host *h, const char *version);

#endif
