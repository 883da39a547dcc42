/* A round of isolation checks on this node: bait, two instances of the probe, the report.
 *
 *     isolation_round_check -> bait -> the other cell, ready -> the probe, ready -> INVOKE ->
 *     RESULT
 *         -> the same of the other cell, which has what a manifest can allow: network.interfaces,
 *            resources.terminal, resources.tmp_exec and, where functions have some, egress rules
 *            and a volume
 *         -> both killed
 *         -> the same for each further kind of instance that the node can run: a GPU cell, a
 *            writable root, gVisor, and a writable root under gVisor
 *         -> bait taken -> isolation_report
 *     whatever goes wrong on the way: the same end, and the report says what
 *
 * The instances are started through the agent's own table, past its core: they are no function's
 * and count for nobody. One round at a time; a check that comes during one takes its answer.
 *
 * Thread: the loop's. */
#ifndef AGENT_ISOLATION_ISOLATION_ROUND_H
#define AGENT_ISOLATION_ISOLATION_ROUND_H

#include "agent/instance/instance_table.h"
#include "common/status.h"
#include "proto/message.h"

#include <uv.h>

enum {
    ISOLATION_ROUND_CPU_MILLIS = 50,
    ISOLATION_GROUP_CPU_MILLIS = 500, /* a GPU cell can have thousands of files in /sys */
    ISOLATION_ROUND_MS = 60 * 1000,
    ISOLATION_TOTAL_MS = 85 * 1000,     /* with all kinds of instance; less than a leader waits */
    ISOLATION_GVISOR_CPU_MILLIS = 1000, /* gVisor's own start takes most of it */
    ISOLATION_ROUND_PROCESSES_MAX = 16,
};
constexpr uint64_t ISOLATION_ROUND_MEMORY_BYTES = UINT64_C(32) << 20;
/* The machine must have so much memory left for a round. */
constexpr uint64_t ISOLATION_ROUND_MEMORY_LEFT_BYTES = UINT64_C(128) << 20;

struct isolation_round;

struct isolation_round_env {
    void *data;
    /* Sends to that connection; m is borrowed. */
    bool (*send)(void *data, uint64_t peer, const struct message *m);
    /* Bytes of memory that the machine has left. */
    uint64_t (*memory_left)(void *data);
    /* Are there instances with egress rules, and may more be made? */
    bool (*has_egress)(void *data);
    /* Can this node run instances under gVisor? */
    bool (*has_gvisor)(void *data);
    /* Have functions used volumes, and can the node make a scratch disk? */
    bool (*has_volumes)(void *data);
    bool (*has_gpus)(void *data);
    bool (*has_writable_root)(void *data);
};

/* Texts and instances are borrowed for the module's life. probe: the program's path. data: the
 * agent's data folder; what a killed agent left there is swept. NOMEM. */
struct status isolation_round_open(struct isolation_round **out, uv_loop_t *loop,
                                   struct instance_table *instances, const char *probe,
                                   const char *data, const struct isolation_round_env *env,
                                   struct errmsg *msg);
/* Ends a running round without a report. `closed` is called from the loop, once the module is
 * freed. Call it before the instances' close. */
void isolation_round_close(struct isolation_round *t, void (*closed)(void *data), void *data);

/* Starts a round that a leader asks for. */
void isolation_round_check(struct isolation_round *t, uint64_t peer, const struct message *m);

/* Tells the last round again, to a leader that may not know it. */
void isolation_round_again(struct isolation_round *t, uint64_t peer, uint64_t term);

/* Take the instances' events. True when the instance is a probe's: the event concerns nobody
 * else. */
bool isolation_round_ready(struct isolation_round *t, struct id128 instance);
bool isolation_round_ended(struct isolation_round *t, struct id128 instance, const char *message);
bool isolation_round_result(struct isolation_round *t, const struct result *r);

#endif
