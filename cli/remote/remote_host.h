/* The hosts that skep cluster up and upgrade work on, and the steps that both take.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_REMOTE_HOST_H
#define CLI_REMOTE_REMOTE_HOST_H

#include "cli/remote/node_proof.h"
#include "cli/remote/package_set.h"
#include "cli/remote/rolling.h"
#include "cli/remote/ssh.h"
#include "common/formats/yamldoc.h"

#define ROLE_BIT(role) (1U << (role))

enum {
    ROLES_TEXT_BYTES = 32,
    REMOTE_AT_ONCE = 32, /* hosts that are examined or prepared in parallel */
    REMOTE_EXAMINE_MS = 2 * 60 * 1000,
    /* apt-get waits for the restart, and a daemon may finish calls for an hour. */
    REMOTE_INSTALL_MS = 2 * 60 * 60 * 1000,
};

/* host_setup.h */
struct host_setup {
    struct buffer said;       /* by the host, about its files */
    struct buffer plain;      /* commands that restart no daemon; secret */
    struct buffer restarting; /* commands that restart the daemons of `restarts` */
    size_t action_size;       /* of the host's action without the edits */
    unsigned restarts;        /* ROLE_BITs */
    bool joins[2];            /* the user of exercises, and that of pools, needs a certificate */
    uint16_t web_port;        /* of its gateway; 0: unknown */
    const struct yamlnode *config[HOST_ROLES]; /* its own keys; borrowed, may be NULL */
};

/* up_removal.h */
struct host_removal {
    unsigned parts;                   /* what the cluster still has of the host */
    unsigned roles;                   /* ROLE_BITs that the machine still has */
    bool leaves_itself;               /* its scheduler is connected */
    char gateway[NAME_BYTES_MAX + 1]; /* the name of its gateway, if that is not the host's name */
};

struct remote_host {
    struct rolling_item item; /* its name is this name */
    char name[NAME_BYTES_MAX + 1];
    char destination[SSH_DESTINATION_BYTES_MAX + 1];
    unsigned roles;          /* ROLE_BITs */
    unsigned stage;          /* of an upgrade: enum upgrade_stage */
    bool examined;           /* facts holds the host's answer */
    struct node_proof proof; /* of its node, before an upgrade */
    struct host_facts facts;
    struct host_setup setup;
    struct host_removal removal;
    char address[SSH_DESTINATION_BYTES_MAX + 1]; /* up_address.h; may be empty */
    unsigned moves;         /* ROLE_BITs that get that address; a gateway gets another name */
    unsigned readmits;      /* ROLE_BITs that join again by --readmit */
    bool is_barred;         /* it is skipped because an operator has removed or revoked it */
    int64_t clock_ahead_s;  /* of ours, at least; negative: behind */
    char action[512];       /* what the plan says, or what was done */
    char missing_tools[64]; /* build_tools.h */
    char role_names[HOST_ROLES][NAME_BYTES_MAX + 1]; /* in the cluster, for each of its roles */
};

/* All zeros is an empty list. The items are those of struct remote_host. */
struct remote_hosts {
    struct rolling_item **items;
    size_t count, capacity;
};

static inline struct remote_host *remote_host_of(struct rolling_item *item)
{
    return (struct remote_host *)(void *)item;
}

/* Adds a host. user: for a destination without one; may be NULL. */
struct status remote_hosts_add(struct remote_hosts *l, const char *name, const char *destination,
                               const char *user, struct errmsg *msg);
/* Adds the hosts of an option's value, [NAME=][USER@]HOST separated by commas, and gives them these
 * roles. NAME is HOST by default. A name that the list has already must have the same destination.
 * text may be NULL. */
struct status remote_hosts_parse(struct remote_hosts *l, const char *text, unsigned roles,
                                 const char *user, struct errmsg *msg);
void remote_hosts_remove(struct remote_hosts *l, size_t at);
/* Moves a host to the end of another list. */
void remote_hosts_move(struct remote_hosts *l, size_t at, struct remote_hosts *to);
/* NULL: there is none. */
struct remote_host *remote_hosts_find(const struct remote_hosts *l, const char *name);
void remote_hosts_close(struct remote_hosts *l);

/* Appends to the host's action, after a comma. */
void remote_host_add_action(struct remote_host *h, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* A step that runs a script. The call that begins it reads the arguments; input may be empty. */
enum step_result remote_host_run(struct remote_host *h, const char *script, const char *const *args,
                                 struct bytes input);
/* A step that fills facts. */
enum step_result remote_host_examine(struct remote_host *h, const char *version);
/* A step that installs the packages with these PACKAGE_BITs. */
enum step_result remote_host_install(struct remote_host *h, struct package_set *p, unsigned bits);

/* PACKAGE_BITs: skep, those of the host's roles, and those that it has already. */
unsigned remote_host_packages(const struct remote_host *h);
/* Those of them that are not installed in this version; with "", in any version. */
unsigned remote_host_outdated(const struct remote_host *h, const char *version);
/* Whether the packages can be installed there. */
struct status remote_host_check(const struct remote_host *h, const struct package_set *p,
                                struct errmsg *msg);

/* "scheduler,web" */
void remote_roles_format(unsigned roles, char text[ROLES_TEXT_BYTES]);
/* Prints a row for each host, with its action; returns the exit code of printing. */
int remote_hosts_print(const struct remote_hosts *l, bool json);

#endif
