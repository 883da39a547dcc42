/* The probe function (probe/) in the cluster: an ordinary deploy that lasts for one run.
 *
 * Its namespace is created on first use and stays, with the roles that were granted in it. Without
 * a probe at work, that namespace does not count when shared resources are divided.
 *
 * Thread: the conductor's, blocking. */
#ifndef CLI_EXERCISE_PROBE_H
#define CLI_EXERCISE_PROBE_H

#include "cli/common/cli.h"
#include "cli/exercise/trial.h"
#include "proto/probe.h"

/* An invocation whose input begins with this runs for a while. */
#define PROBE_HOLD "hold-"

/* Deploys the probe, sized for the exercise's load, and waits until a call succeeds. After a
 * failure nothing is left to remove. */
struct status probe_deploy(struct cli *cli, struct client *c, struct exercise_trial *t,
                           struct errmsg *msg);
/* Deploys the web function after the probe. *url lives as long as the trial. NOT_FOUND: it has no
 * URL. */
struct status probe_web_deploy(struct cli *cli, struct client *c, struct exercise_trial *t,
                               const char **url, struct errmsg *msg);
/* Waits until the web function uses no slot or connection. False: the leader does not answer. */
bool probe_web_slots(struct client *c, uint32_t within_ms, uint64_t *slots);
/* Deletes the probe and cancels its work, unless another run than `run` uses it. Warns if that
 * fails. */
void probe_remove(struct client *c, const char *run);

#endif
