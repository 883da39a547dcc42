/* Finds out whether runsc works on this node, and on which platform. `skep-gvisor probe` runs a
 * sandbox that does nothing, at the agent's start, when runsc changes, and again after a failure.
 * The loop goes on meanwhile, and until the first answer is there the node has no gVisor.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_GVISOR_PROBE_H
#define AGENT_INSTANCE_GVISOR_PROBE_H

#include "common/config/config.h"
#include "common/status.h"

#include <uv.h>

enum {
    GVISOR_PLATFORM_BYTES = 16,
    GVISOR_WHY_BYTES = 256,
    GVISOR_SANDBOX_BYTES = 128,
    GVISOR_PROBE_MS_MAX = 180 * 1000, /* each platform has a deadline of its own */
};

struct gvisor;

/* Starts the probe. program: skep-gvisor, or NULL where it is not installed; runners: folder with
 * the launcher. All texts are borrowed for g's life. NOMEM. Any other failure becomes the reason of
 * gvisor_why. */
struct status gvisor_open(struct gvisor **out, uv_loop_t *loop, const struct agent_config *config,
                          const char *program, const char *runners);
/* Starts the probe again if runsc has been installed or replaced since. */
void gvisor_look(struct gvisor *g);
/* Starts the probe again if the last probe has failed. */
void gvisor_retry(struct gvisor *g);
/* The platform's name; "" without gVisor. Borrowed. */
const char *gvisor_platform(const struct gvisor *g);
/* Returns the facts that a memory snapshot under gVisor depends on: "gVisor ptrace, runsc
 * 0.0~20221219.0"; "" without gVisor. Borrowed. */
const char *gvisor_sandbox(const struct gvisor *g);
/* Returns the reason why the node has no gVisor; "" with gVisor. Borrowed. */
const char *gvisor_why(const struct gvisor *g);
/* Ends a running probe. `closed` is called from the loop, once g is freed. */
void gvisor_close(struct gvisor *g, void (*closed)(void *data), void *data);

#endif
