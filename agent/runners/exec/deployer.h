/* The runner of a builder that deploys (proto/builders.h). Nodes trust the layers of such an
 * instance, so its owner must not choose what runs in it. The runner starts one process, which is
 * skep with the request's arguments.
 *
 * That skep gets a channel as descriptor RUNNER_FD. The runner passes its ASK frames to the agent,
 * and the agent's ANSWER frames back.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_DEPLOYER_H
#define AGENT_RUNNERS_EXEC_DEPLOYER_H

#include "agent/runners/channel.h"
#include "agent/runners/exec/launch.h"

#define DEPLOYER_REFUSAL "a builder runs only one skep deploy"

struct deployer {
    bool active; /* the instance is such a builder */
    bool started;
    struct channel channel; /* its fd is -1 before the start, and after the end of skep */
};

void deployer_init(struct deployer *d);
/* As launch_start. Of the request, only the arguments count. */
bool deployer_start(struct deployer *d, const struct exec_message *m, struct launch *out);
/* Whether the request reads the result, which is the only file that the owner may transfer. */
bool deployer_transfers(const struct exec_message *m);
/* Passes on what skep has sent. */
void deployer_serve(struct deployer *d, struct channel *agent);
void deployer_answer(struct deployer *d, const struct runner_frame *frame);
void deployer_close(struct deployer *d);

#endif
