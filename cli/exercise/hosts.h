/* Groups a cluster's daemons into hosts, and tells what the loss of some daemons would leave.
 *
 * Thread: the link's, blocking. */
#ifndef CLI_EXERCISE_HOSTS_H
#define CLI_EXERCISE_HOSTS_H

#include "cli/exercise/trial.h"
#include "cli/exercise/view.h"

/* Asks the leader for the daemons' machines, and for what only one of them has. */
struct status hosts_read(struct exercise_trial *t, struct leader_link *link, struct errmsg *msg);
/* Adds a daemon to the trial. machine: the same text for the daemons of one machine; "":
 * unknown. */
void hosts_add(struct exercise_trial *t, const char *target, const char *machine);
/* Gives each daemon its host, which has the name of its scheduler, else of its node, else of its
 * gateway. Under skep dev, the daemons with the same number are a host: s1, n1 and w1. */
void hosts_group(struct exercise_trial *t);
/* The host that has a daemon of this name; NULL: there is none. */
const char *hosts_find(const struct exercise_trial *t, const char *name);

/* Takes a row of the query `single_points`, after hosts_group. */
void hosts_holding_add(struct exercise_trial *t, const struct record *row);
/* Whether only that host has the shared volumes or the backups. */
bool hosts_holds_data(const struct exercise_trial *t, const char *host);

/* Adds the guard `redundant` if the exercise has an rto, and a step loses a gateway or a host. */
void hosts_guard(struct exercise_trial *t, const struct view *v);
/* Whether that guard applies to the step, and the view has no other gateway. */
bool hosts_step_takes_all_gateways(const struct exercise_trial *t, const struct trial_step *s,
                                   const struct view *v);

#endif
