/* What skep cluster up keeps the same on hosts that have joined: keys of the daemons' files, the
 * gateways' certificate and their list of schedulers, the runners of pools, and the timers of
 * exercises. The hosts' files are edited here, so a host needs no particular build for it.
 *
 *     host_setup_examine -> host_setup_plan for each host -> host_setup_apply
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_HOST_SETUP_H
#define CLI_REMOTE_HOST_SETUP_H

#include "cli/remote/cluster_view.h"
#include "cli/remote/remote_host.h"
#include "common/formats/yamldoc.h"

#define SETUP_WEB_DIRECTORY "/etc/skep/web"
/* The users of pools' runners and of exercises' timers, which the name of a host follows. */
#define SERVICE_POOL_USER "pool-runner."
#define SERVICE_EXERCISE_USER "exercise-timer."

/* A pool's runner, on every scheduler's host; or an exercise's timer, on one of them. */
struct host_service {
    bool is_pool;
    const char *name;
    const char *env;      /* the text of its file in /etc/skep */
    const char *options;  /* of an exercise, with blanks between the words */
    const char *function; /* that the exercise's record names; may be NULL */
    bool has_steps;       /* the exercise is no procedure */
    bool opens_backup;    /* the exercise needs the cluster key */
    struct host_service *next;
};

/* Everything is borrowed. All zeros wants only that gateways know the schedulers. */
struct host_wishes {
    const struct yamlnode *config[HOST_ROLES]; /* merged into the role's file; may be NULL */
    const char *allow_faults;                  /* as fault_set_parse reads it; may be NULL */
    const char *web_certificate, *web_key;     /* paths on this machine; NULL: unchanged */
    /* those files are missing, so the hosts must have them */
    bool keeps_web_certificate;
    struct host_service *services;
    bool prunes_timers; /* those of other exercises are disabled */
    const char *former; /* addresses that schedulers give up, between newlines; may be NULL */
    const struct records *revoked; /* may be NULL */
};

/* Reads the files of the hosts that have something to compare. Prints failures, and is false
 * then. */
bool host_setup_examine(const struct host_wishes *w, struct remote_hosts *hosts);
/* Sets each host's edits, and adds them to its action. members may be NULL. Prints failures. */
bool host_setup_plan(const struct host_wishes *w, struct remote_hosts *hosts,
                     const struct records *members);
/* Makes the edits. Daemons restart one host at a time, with the checks of an upgrade. Returns the
 * exit code. */
int host_setup_apply(struct cluster_view *v, struct remote_hosts *hosts);

/* Checks a text as the role's daemon would. INVALID. */
struct status host_setup_check_config(size_t role, const char *name, struct bytes text,
                                      struct errmsg *msg);

#endif
