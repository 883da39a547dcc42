/* Asks and changes the cluster during a rollout, which must outlast restarts and leader changes:
 * nothing here prints, and a step waits where a single command would fail.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_CLUSTER_VIEW_H
#define CLI_REMOTE_CLUSTER_VIEW_H

#include "cli/common/cli.h"
#include "cli/common/leader_link.h"
#include "cli/remote/rolling.h"

struct cluster_view {
    struct cli *cli;
    struct leader_link link;
    size_t absent; /* nodes that were not connected in the last list */
};

/* As cli_connect. */
bool cluster_view_open(struct cluster_view *v, struct cli *cli, int *code);
void cluster_view_close(struct cluster_view *v);

/* The records are borrowed until the next request. */
struct status cluster_view_ask(struct cluster_view *v, const char *what, const char *name,
                               struct records *out, struct errmsg *msg);
/* Sends an action that may be repeated, again while its outcome is unknown. detail may be NULL, and
 * is borrowed until the next request. */
struct status cluster_view_act(struct cluster_view *v, const struct admin *action,
                               struct bytes *detail, struct errmsg *msg);
/* Runs a command of this program in the view's context, without showing its output. args ends with
 * NULL. input: as in child_start. The caller closes the child. */
struct status cluster_view_command(const struct cli *cli, struct child *c, const char *const *args,
                                   int input, struct errmsg *msg);

/* All nodes, by name. A new leader calls nodes lost until their agents have come, so this waits a
 * few seconds while more are absent than in the last list. A failure is printed, with *code set. */
bool cluster_view_nodes(struct cluster_view *v, struct arena *a, struct records *out, int *code);

/* The context's CA certificate, as host_facts_ca gives it. */
struct status cluster_view_ca(struct cli *cli, uint64_t *ca, struct errmsg *msg);

/* STEP_DONE for success, STEP_WAIT for a failure that passes. */
enum step_result step_of_request(struct status s);
/* STEP_DONE, with the node's record, while its agent is connected. */
enum step_result cluster_view_node(struct cluster_view *v, struct rolling_item *item,
                                   const char *node, const struct record **out);
/* A step that runs the node's isolation checks. It fails if one is breached or they cannot run. */
enum step_result cluster_view_isolation(struct cluster_view *v, struct rolling_item *item,
                                        const char *node);

bool node_is_connected(const struct record *node);

#endif
