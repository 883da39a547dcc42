/* The folder of a development cluster, and what is known of its daemons.
 *
 *     DATA/dev.state           one line a daemon: KIND NAME PID STARTTIME (start time as in
 *     /proc/PID/stat, against reused pids)
 *     DATA/ca, DATA/user       the authority, and the certificate of the context "dev";
 *                              user/contexts.yaml has the contexts that were there before,
 *                              user/authorization and user/web.json the token of the API
 *     DATA/cluster.key         the key that the schedulers seal their disks under
 *     DATA/NAME/               config.yaml, cert.pem, key.pem, ca.crt, log, data/
 *     DATA/supervisor/         pid and log of the process that restarts daemons
 *     DATA/machine.ID/         a machine of the node pool; the local provider owns it
 *     DATA/root                with --sudo, a link to the agents' directory (cli/dev/dev_sudo.h)
 *
 * Thread: one. */
#ifndef CLI_DEV_DEV_FOLDER_H
#define CLI_DEV_DEV_FOLDER_H

#include "cli/dev/dev_walls.h"
#include "common/config/config.h"

#include <sys/types.h>

enum {
    DEV_SCHEDULERS_MAX = CONFIG_SCHEDULERS_MAX,
    DEV_AGENTS_MAX = 64,
    DEV_DAEMONS_MAX = DEV_SCHEDULERS_MAX + DEV_AGENTS_MAX + 2,
};

/* Of the cluster, of its user, and of its context unless another cluster has that. */
#define DEV_NAME "dev"
#define DEV_HEADER_FILE "authorization"
#define DEV_SUPERVISOR "supervisor"
#define DEV_VOLUMES "shared-volumes"
#define DEV_ROOTS "/var/lib/skep-dev"
#define DEV_ROOT_LINK "root"
#define DEV_STAGE "for-root"
#define DEV_PROVIDER "skep-provider-local"

struct daemon {
    char kind[16]; /* scheduler, agent, web or pool */
    char name[16];
    pid_t pid;
    uint64_t started; /* ticks */
    int port;
    int functions_port; /* of skep-web: plain HTTP */
    bool as_root;       /* it runs in dev.root, whose supervisor restarts it */
};

struct dev {
    char data[CONFIG_PATH_BYTES_MAX - 256];
    char bin[CONFIG_PATH_BYTES_MAX - 256]; /* the folder of this program and the daemons */
    char root[64];                         /* DEV_ROOTS/ID with --sudo; otherwise "" */
    struct daemon daemons[DEV_DAEMONS_MAX];
    size_t count;
    struct daemon supervisor;
    int schedulers, agents;
    bool web;                          /* a skep-web follows the agents among the daemons */
    const char *pool;                  /* the name of its node pool; NULL: none */
    int gpus;                          /* simulated ones of every agent */
    wall_set walls_not_needed;         /* of every agent */
    char weaker[DEV_WALLS_TEXT_BYTES]; /* what it is told about them */
    char context[NAME_BYTES_MAX + 1];  /* its name; "": none has been made */
    size_t path_found;                 /* how much of data's path the start found; 0: no start */
    bool ours;                         /* dev.state is in the folder, and was read or made by us */
};

/* Where the folder is: as --data says, or below the user's state. INVALID. */
struct status dev_find(struct dev *d, const char *given, struct errmsg *msg);
/* The same for the cluster of skep run: STATE/skep/run/dev. INVALID, LIMIT. */
struct status dev_find_run(struct dev *d, struct errmsg *msg);
/* The folder of our own program, where the daemons' are. */
struct status dev_find_programs(struct dev *d, struct errmsg *msg);
/* DATA/NAME/FILE, or DATA/NAME when file is "". */
void dev_path(const struct dev *d, const char *name, const char *file,
              char out[CONFIG_PATH_BYTES_MAX + 1]);

/* Makes a folder and those above it. */
struct status dev_make_folder(const char *path, struct errmsg *msg);
/* Makes the data folder and notes which of the folders above it were there. */
struct status dev_make(struct dev *d, struct errmsg *msg);
/* EXISTS when something is in the data folder, which the cluster's own might replace. */
struct status dev_check_empty(const struct dev *d, struct errmsg *msg);
/* FAILED when the disk has less free than a scheduler needs to take anything on: the start would
 * wait for it in vain. */
struct status dev_check_space(const struct dev *d, struct errmsg *msg);
/* Removes what the cluster has in the data folder, then the folder and what a start has made above
 * it. Where others have put something, that stays, and so do the folders that hold it. */
struct status dev_remove(const struct dev *d, struct errmsg *msg);
/* Removes the folder that a path of ours is in, if it has our name and nothing is left in it. */
void dev_tidy(const char *path);

/* The daemons, in DATA/dev.state. Writing: EXISTS where another start was first. Reading: NOT_FOUND
 * without a cluster; DENIED where it is another user's. */
struct status dev_state_write(struct dev *d, struct errmsg *msg);
struct status dev_state_read(struct dev *d, struct errmsg *msg);
bool dev_alive(const struct daemon *k);

#endif
