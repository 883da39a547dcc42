/* What the files of the agent's daemon share: agent.c opens and closes the parts, dispatch.c hands
 * on what they tell each other, heartbeat.c tells the schedulers how the node is. Private to them.
 *
 * Thread: the loop's. */
#ifndef AGENT_AGENT_INTERNAL_H
#define AGENT_AGENT_INTERNAL_H

#include "agent/agent.h"
#include "agent/agent_metrics.h"
#include "agent/artifact/code_store.h"
#include "agent/artifact/image_store.h"
#include "agent/artifact/prefetcher.h"
#include "agent/artifact/vault.h"
#include "agent/check/self_check.h"
#include "agent/core/agent_core.h"
#include "agent/disk/disk_owners.h"
#include "agent/egress/egress.h"
#include "agent/exchange/chunk_sources.h"
#include "agent/exchange/snapshot_exchange.h"
#include "agent/gpu/agent_gpus.h"
#include "agent/instance/gvisor_probe.h"
#include "agent/instance/instance_table.h"
#include "agent/instance/instance_usages.h"
#include "agent/instance/log_index.h"
#include "agent/instance/log_tail.h"
#include "agent/isolation/isolation_round.h"
#include "agent/learnt.h"
#include "agent/link/gateway_links.h"
#include "agent/link/renewal.h"
#include "agent/link/uplink.h"
#include "agent/machine.h"
#include "agent/node_packages.h"
#include "agent/plaintext.h"
#include "agent/snapshot/snapshots.h"
#include "agent/sweeper.h"
#include "agent/volume/volume_store.h"
#include "agent/warm/snapshot_maker.h"
#include "agent/warm/spare_gpus.h"
#include "agent/warm/standbys.h"
#include "common/net/own_address.h"

enum cluster_key_state { CLUSTER_KEY_UNKNOWN, CLUSTER_KEY_ABSENT, CLUSTER_KEY_PRESENT };

struct agent_encryption_state {
    enum cluster_key_state key; /* as the last leader said */
    bool moved;                 /* the stores are in the mounted vault */
    struct plaintext *plaintext;
    char why[256];
};

struct agent {
    uv_loop_t *loop;
    const struct agent_config *config;
    const struct agent_paths *paths;
    int lock_fd;
    struct certificate certificate;
    struct own_address advertised; /* zero without the key advertise */
    struct agent_core *core;
    struct pair labels[CONFIG_LABELS_MAX];
    struct vault vault;
    struct agent_encryption_state encryption;
    struct repair *repair; /* NULL once the agent is stopping */
    struct disk_budget *budget;
    struct disk_owners owners;
    struct code_store *code;
    struct egress *egress;
    struct image_store *images;
    struct prefetcher *prefetcher;
    struct volume_store *volumes;
    struct instance_table *instances;
    struct saver *saver;
    struct log_tail log_tail;
    struct self_check *self_check;
    struct isolation_round *isolation; /* NULL: there is no probe */
    uint64_t isolation_due;      /* a new leader, which does not know its last round; 0: none */
    uint64_t secrets_peer;       /* the leader that sent the last secrets_update; 0: none */
    struct snapshots *snapshots; /* NULL: none are made or used, and there is no maker */
    struct snapshot_maker *maker;
    struct standbys *standbys;          /* NULL: none are kept */
    struct snapshot_exchange *exchange; /* NULL: none with other nodes */
    bool snapshots_due;                 /* a leader that may not know them */
    struct uplink *uplink;
    struct gateway_links *gateways; /* NULL once it is closing */
    struct injector *injector;      /* NULL once the agent is stopping */
    struct learnt learnt;
    struct renewal renewal;
    struct chunk_sources chunks;
    struct log_index *logs;
    uint64_t retention_ms; /* the setting, as the last leader sent it; 0: the default */
    struct sweeper *sweeper;
    struct node_packages *packages;
    struct agent_metrics *metrics;
    struct agent_gpus *gpus;
    struct spare_gpus spare;
    struct gvisor *gvisor;
    struct errmsg no_writable_root; /* the reason; empty if the node offers a writable root */
    struct machine machine;
    struct machine_sample sample;
    struct instance_usages usages;
    uv_timer_t deadline;
    uint64_t deadline_us; /* what it is set to */
    uv_timer_t beat;
    uint32_t beat_ms;
    uint32_t quick_beats; /* that are still to be sent after a surge */
    uv_timer_t look;      /* at the GPUs, while some are checked */
    bool had_lease;
    bool exit_wait_logged;
    uint64_t term;             /* of the leader that commands */
    uint64_t boot;             /* differs at each start */
    struct cluster_id cluster; /* that leader's, or the stored one */
    size_t cluster_changes;    /* that have been logged */
    size_t opened;             /* parts */
    unsigned closing;          /* calls of part_closed that are still to come */
    bool stopping;
    void (*on_stopped)(void *data);
    void *stopped_data;
};

static inline uint64_t agent_now_us(void)
{
    return uv_hrtime() / 1000;
}

/* ---- agent.c ---- */
/* What the parts have to do about once a second. */
void agent_tick(struct agent *a);
/* No cell reaches a scheduler from now on, neither those of the configuration nor those that the
 * leader has named. */
void agent_shield(struct agent *a);

/* ---- encryption.c ---- */
/* After the stores and the instance table have opened, and before the adoption. */
struct status encryption_open(struct agent *a, struct errmsg *msg);
void encryption_tick(struct agent *a);
/* Moves the idle stores into the mounted vault. Errors as of code_store_move. */
struct status encryption_move(struct agent *a, struct errmsg *msg);
/* The leader has said whether the cluster has a key. */
void encryption_key_heard(struct agent *a, bool present);
/* Returns why the node must take no code or images, since they would be unencrypted. Empty: its
 * vault waits for running fetches. NULL: it may take them. Borrowed. */
const char *encryption_refusal(const struct agent *a);

/* ---- repair.c ---- */
/* After the self check has opened. NOMEM. */
struct status repair_open(struct agent *a, struct errmsg *msg);
void repair_close(struct repair *r, void (*closed)(void *data), void *data);
void repair_tick(struct agent *a);
/* Returns why the node's storage allows no start, or NULL. Borrowed until the next check. */
const char *repair_fault(const struct agent *a);
/* Checks the storage at once, after a failed start. Returns whether it has a fault. */
bool repair_check(struct agent *a);

/* ---- own_faults.c ---- */
struct status own_faults_open(struct agent *a, struct errmsg *msg);
void own_faults_close(struct agent *a);
/* Obeys and answers a drill. from_leader: it is the present leader's. */
void own_faults_take(struct agent *a, uint64_t peer, const struct message *m, bool from_leader);

/* ---- dispatch.c ---- */
/* Sets the timer of the core to its next deadline, when that is earlier. */
void dispatch_arm(struct agent *a);
/* Sends to a scheduler. data: the agent. False when its connection is gone or its queue is full. */
bool dispatch_send(void *data, uint64_t peer, const struct message *m);
/* Keeps a connection to a scheduler that the configuration may not name. */
void dispatch_dial(struct agent *a, const char *address);
/* What the core, the instances and the uplink are opened with. */
struct agent_env dispatch_core(struct agent *a);
/* Writes the files that a full or damaged disk may have refused. */
void dispatch_write_again(struct agent *a);
/* Fills in the last term that the agent of this data directory obeyed, and that term's cluster. */
void dispatch_term_heard(struct agent *a, struct agent_core_config *config);
struct instance_table_events dispatch_instances(struct agent *a);
/* As `turn` of struct instance_table_config; data: the agent. */
void dispatch_turn(void *data, struct id128 instance, enum instance_turn turn);
/* As `fetch` of the same. */
void dispatch_fetch(void *data, struct id128 instance, const struct fetch_progress *progress);
/* As `secrets_held` of the same. */
void dispatch_secrets_held(void *data, const struct secrets_held *held);
struct instance_table_adoption dispatch_adoption(struct agent *a);
struct uplink_events dispatch_uplink(struct agent *a);
struct gateway_links_events dispatch_gateways(struct agent *a);

/* ---- heartbeat.c ---- */
/* Sends heartbeats often enough for a lease of that length: several fit into one. */
void heartbeat_pace(struct agent *a, uint32_t lease_ms);
/* Sends the next heartbeat once a quick check of a directory has had time to finish. */
void heartbeat_soon(struct agent *a);
/* Sends the next heartbeats in quick succession, after a surge (core/surge.h). */
void heartbeat_hurry(struct agent *a);
/* Sends a heartbeat at once. */
void heartbeat_now(struct agent *a);
/* Checks the devices that instances, or a snapshot's making, have let go, and tells the schedulers
 * when that changed anything. */
void heartbeat_look_soon(struct agent *a);

#endif
