/* What skep cluster up does on the hosts, with the commands skep host check, init and join.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UP_STEPS_H
#define CLI_REMOTE_UP_STEPS_H

#include "cli/client/health.h"
#include "cli/host/recovery_file.h"
#include "cli/remote/cluster_view.h"
#include "cli/remote/host_setup.h"
#include "cli/remote/up_plan.h"

enum { UP_URL_BYTES = 320 };

/* The cluster's last answers, which up_known points into. */
struct up_survey {
    struct health health;
    struct records nodes, revoked;
    struct records staying; /* the members that are not marked for removal */
    struct arena arena, revoked_arena;
};

struct up {
    struct cli *cli;
    struct cluster_view view; /* without a client until the cluster answers */
    struct package_set packages;
    struct remote_hosts hosts;
    struct remote_hosts addresses;  /* --advertise; a destination is an address */
    struct remote_hosts removed;    /* up_removal.h */
    struct remote_hosts skipped;    /* unreachable or barred; the action says why */
    struct remote_hosts readmitted; /* --readmit */
    struct host_wishes wishes;
    struct buffer former; /* wishes.former */
    const char *backups;  /* the cluster file's target; may be NULL */
    bool is_hostless;     /* no host was named, so this machine takes all roles */
    bool adds_gateway;
    bool keeps_gateway_names; /* the cluster file has the setting gateways.names */
    char url_before[UP_URL_BYTES], url[UP_URL_BYTES]; /* up_names.h; may be empty */
    bool tests_always;                                /* also when no host has changed */
    struct up_known known;
    struct up_survey survey;
    struct up_plan plan;
    char default_recovery_path[NAME_BYTES_MAX + 16];
    bool has_packages;
    struct recovery_file recovery; /* zeros: there is none */
    struct name root;
    struct buffer cluster_key; /* of a scheduler of the cluster; secret */
    struct buffer token;       /* the root user's join token, from init; secret */
    size_t role;               /* that hosts are joining in */
};

/* Each prints its failures, and is false then. */
/* Reads the facts of all hosts. A host that ssh does not reach is skipped, unless it is a
 * scheduler. */
bool up_steps_examine(struct up *u);
/* Installs the packages on all hosts, has those check themselves that get a role, and gives new
 * nodes the tools for builds. */
bool up_steps_prepare(struct up *u);
/* Runs skep host init on the plan's first host; saves the recovery file, and sets token. */
bool up_steps_init(struct up *u);
/* Joins the hosts that lack the role: schedulers one by one, others in parallel. */
bool up_steps_join(struct up *u, size_t role);

#endif
