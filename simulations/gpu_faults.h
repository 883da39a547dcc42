/* The feature `gpu-faults`: devices fail, are degraded or fall off the bus, and recover. Handlers
 * on a failed device fail or hang.
 *
 *     a device changes -> a heartbeat reports it -> the leader answers that heartbeat: it knows
 *
 * The invariant `gpus` holds from then on, also during other faults: that leader sends no work to
 * an instance on a failed device, and stops the instance in time.
 *
 * Thread: one. */
#ifndef SIMULATIONS_GPU_FAULTS_H
#define SIMULATIONS_GPU_FAULTS_H

#include "proto/message.h"

struct sim_agent;
struct instance_run;
struct world;

/* What the leader must know of a device. All zeros: nothing. */
struct gpu_news {
    uint64_t request; /* of the first heartbeat since its last change; 0: none was sent */
    uint64_t term;    /* of the leader that has answered it, or a later heartbeat */
    uint64_t known_us;
};

void gpu_faults_plan(struct world *w);
/* All devices work again. */
void gpu_faults_heal(struct world *w);
bool gpu_faults_have_hit(const struct instance_run *i);

/* These follow the agent's messages to the schedulers, and those from its leader. */
void gpu_faults_note_sent(struct sim_agent *a, const struct message *m);
void gpu_faults_note_received(struct sim_agent *a, const struct message *m);

#endif
