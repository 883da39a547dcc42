/* The hosts of a cluster file, with their configuration and services; and the hosts that a cluster
 * has.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLUSTER_FILE_FILE_HOSTS_H
#define CLI_CLUSTER_FILE_FILE_HOSTS_H

#include "cli/cluster_file/live_entries.h"
#include "cli/remote/host_setup.h"

/* A host that is written as a mapping. */
struct file_host {
    const char *name;
    const struct yamlnode *node, *labels, *config[HOST_ROLES]; /* all but node may be NULL */
    bool is_removed;
    struct file_host *next;
};

/* Texts are as the options of skep cluster up take them, or NULL. They live as long as the file. */
struct file_hosts {
    bool present;
    const char *lists[HOST_ROLES], *user, *advertise;
    struct host_wishes wishes;
    struct file_host *own;
};

/* The key of a role's hosts: schedulers, agents or web. */
const char *file_hosts_key(size_t role);
/* Reads and checks `hosts`, `exercises` and the pools' runners. INVALID, with the file's line. */
struct status file_hosts_read(struct file_hosts *out, struct cluster_file *f, struct errmsg *msg);

struct live_hosts {
    const char *cluster;
    const char *names[HOST_ROLES]; /* with commas; without the machines of pools */
    const char *web_hosts; /* the gateways, by the names of their hosts where those are known */
    bool is_local;         /* the schedulers listen on loopback, as under skep dev */
};

/* The texts live as long as `texts`. A failure is printed, with *code set. */
bool live_hosts_read(struct live_hosts *out, struct cluster_view *v, struct entries *texts,
                     int *code);

#endif
