/* The private cluster of skep run.
 *
 * The cluster is one of skep dev, with contexts of its own, so that no other cluster of the user
 * sees any of it. It is started when it is missing. A process that stays behind, the keeper, stops
 * it once nobody has run anything for --idle.
 *
 *     STATE/skep/run/lock             locked by whoever starts or stops the cluster
 *     STATE/skep/run/users            locked by all who use it, together
 *     STATE/skep/run/keeper           locked by the keeper, and only there while it is
 *     STATE/skep/run/used             the last run's --idle in ms; written to at each use
 *     STATE/skep/run/functions        byte ranges of it are locked by those who run a function
 *     STATE/skep/run/contexts.yaml
 *     STATE/skep/run/dev/             what skep dev makes
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_RUN_CLUSTER_H
#define CLI_DEV_RUN_CLUSTER_H

#include "cli/dev/dev_folder.h"

#include <sys/types.h>

enum { RUN_CLUSTER_ARGS_MAX = 12, NOWHERE = -1 };

struct run_cluster {
    struct dev dev;                         /* its data folder and programs */
    char home[CONFIG_PATH_BYTES_MAX - 256]; /* STATE/skep/run */
    int users;
    uint64_t idle_ms;
};

/* Starts the cluster if it is missing, keeps it running until run_cluster_close, and points
 * SKEP_CONTEXTS to it. idle: the value of --idle, or NULL. */
struct status run_cluster_open(struct run_cluster *r, const char *idle, struct errmsg *msg);
void run_cluster_close(struct run_cluster *r);
/* Restarts the idle time. */
struct status run_cluster_touch(const struct run_cluster *r, struct errmsg *msg);
/* The path of a file in STATE/skep/run. */
void run_cluster_path(const struct run_cluster *r, const char *file,
                      char out[CONFIG_PATH_BYTES_MAX + 1]);
void run_cluster_pause(uint64_t ms);

/* Starts `skep ARGS` with these descriptors, or NOWHERE, as its standard input, output and error.
 * These three functions return an exit code. */
int run_cluster_spawn(const struct run_cluster *r, const char *const *args, const int fds[3],
                      pid_t *pid);
int run_cluster_wait(pid_t pid);
/* Runs `skep ARGS` without input and output. */
int run_cluster_command(const struct run_cluster *r, const char *const *args, int errors);

#endif
