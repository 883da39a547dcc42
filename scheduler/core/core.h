/* The scheduler's core: pure and deterministic, without I/O. Events go in (a peer came or went, a
 * message, a committed command, a change of role, a tick), with the time as data; what must happen
 * comes out through struct core_env. The daemon and the simulator run this same code.
 *
 * Two kinds of state: the replicated catalog, changed only by core_apply, the same on every
 * replica; and the soft state of the leader (nodes, instances, calls), rebuilt by a new leader from
 * what agents report.
 *
 * A call's life, happy path first:
 *     call -> queued -> (instance with a free slot) invoke -> result -> call_reply
 * then the failures: queue full -> LIMIT; deadline while queued or running -> TIMEOUT (running ones
 * get a cancel); instance ended -> CRASHED; node lost or leadership lost while running -> UNKNOWN;
 * agent refuses before running -> queued again.
 *
 * Thread: one, the owner's. Env functions are called from inside the event functions; they must not
 * call back into the core. */
#ifndef SCHEDULER_CORE_CORE_H
#define SCHEDULER_CORE_CORE_H

#include "common/parts.h"
#include "common/pki/identity.h"
#include "common/status.h"
#include "proto/message.h"

#include <stdint.h>

struct core;
struct catalog;

/* The time of an event. mono_us: for deadlines, never goes back. unix_ms: for stamps. */
struct core_time {
    uint64_t mono_us;
    uint64_t unix_ms;
};

struct core_env {
    void *data;
    /* Sends to a peer that core_peer_open named. m is borrowed for the call. A peer that is gone is
     * not an error. */
    void (*send)(void *data, uint64_t peer, const struct message *m);
    /* Whether the peer's send queue has room for so many bytes. Calls and durable attempts wait
     * here until it has; durable ones find room when large calls have taken theirs. May be NULL:
     * always. */
    bool (*room)(void *data, uint64_t peer, uint64_t bytes, bool durable);
    /* Whether so many answers of the function's namespace wait for the caller's connection that no
     * further call of that caller should start. May be NULL: never. */
    bool (*congested)(void *data, uint64_t peer, const char *function);
    /* Proposes a command; core_proposed answers the ticket, unless this call fails. */
    struct status (*propose)(void *data, uint64_t ticket, const struct command *c);
    uint64_t (*random)(void *data);
    /* The replicated state no longer names this payload (it is deleted), on every replica, from
     * inside core_apply. */
    void (*payload_dropped)(void *data, const struct digest *payload);
    /* A probe on that node got through a wall. May be NULL. */
    void (*isolation_failed)(void *data, const char *node, const char *check, const char *detail);
    /* An alert has begun or ended. The text quotes no function's output. May be NULL. */
    void (*alert_changed)(void *data, bool begins, const char *kind, const char *object,
                          const char *text);
    /* Reports how long a start took, from the decision to READY (phase ""), or how long a phase of
     * it took. May be NULL. */
    void (*start_took)(void *data, const char *origin, const char *phase, uint64_t us);
    /* Returns where the peer connects from, for the audit log; good until the next call. May be
     * NULL. */
    const char *(*address)(void *data, uint64_t peer);
    /* Returns the reason why propose answers LIMIT, for people; may return NULL, and may be
     * NULL. */
    const char *(*refusal)(void *data);
    /* Has the logs of a pool's drained machine stored, once for the drain that began at that time.
     * Returns whether that is over; the machine stays until then. May be NULL: none are stored. */
    bool (*logs_store)(void *data, const char *node, uint64_t drain_us);
    /* Takes a message that core_admit has held back, as if that had returned true. This one alone
     * may call back into the core. */
    void (*admitted)(void *data, uint64_t peer, const struct message *m);
};

enum { CORE_ROOTS_MAX = 8 };

/* How a new cluster begins. It counts while the cluster has neither a mode nor functions. */
struct core_access {
    uint32_t mode; /* enum access_mode; ACCESS_UNSET: the configuration says nothing */
    struct name roots[CORE_ROOTS_MAX];
    size_t roots_count;
    bool inherit; /* as in struct access */
};

struct core_config {
    uint32_t lease_ms;   /* after which a node is silent or lost; 0: SILENCE_SHORT_MS */
    uint32_t silence_ms; /* after which a silent node is lost; 0: SILENCE_LONG_MS */
    /* A longer gap between two ticks is a pause of this scheduler (nodes/own_pauses.h).
     * 0: no gap is, because the caller skips the ticks in which nothing happens. */
    uint32_t pause_ms;
    /* how long a new leader waits for agents' reports before it starts instances, and longer
     * while reports go on coming; 0: 1000 */
    uint32_t settle_ms;
    uint32_t attempt_lease_ms;        /* attempt_leases.h; 0: 20000 */
    uint32_t calls_max;               /* held at once for one function; 0: CORE_CALLS_MAX */
    uint64_t payload_files_bytes_max; /* limits.payloads; 0: no limit */
    struct core_access access;
    const struct architecture *architecture; /* of this scheduler; NULL: x86-64 */
};

enum {
    CORE_CALLS_MAX = 100000,
    CORE_INSTANCES_MAX = 100000,
    CORE_PENDING_MAX = 512, /* proposals in flight, without those for durable work */
    /* What users ask of durable work (spawns, cancels, redrives) is counted apart, so that it keeps
     * no other change waiting; pending_shares.h has what one user may take of it. */
    CORE_WORK_PENDING_MAX = 8192,
    CORE_WORK_PENDING_BYTES_MAX = 32 << 20, /* of inputs */
    CORE_OUTCOME_WAITS_MAX = 100000,
    CORE_PAYLOAD_BYTES_MAX = 512 << 20, /* of the calls held for one function */
    /* Of durable work and its outcomes, however much memory there is: a snapshot has at most 2000
     * MiB, and the rest of the state, and the outputs of what was let in, need room in it, too. */
    CORE_WORK_BYTES_MAX = 1536 << 20,
    CORE_DECISIONS_MAX = 1024,
    CORE_TICK_MS = 10,                  /* how often core_tick wants to be called */
    CORE_PAUSE_MS = 1000,               /* core_config.pause_ms of a daemon */
    CORE_ISOLATION_MS = 10 * 60 * 1000, /* between a node's isolation checks, unless it is set */
    CORE_ISOLATION_MS_MIN = 1000,
    CORE_ISOLATION_ANSWER_MS = 90 * 1000, /* how long an agent may take for a round */
    CORE_TIMEOUT_MS_MAX = 24 * 3600 * 1000,
    CORE_SNAPSHOT_ORDER_MS = 5 * 60 * 1000, /* how long an agent may take for a snapshot_order */
};

/* The core's own requests to agents have this bit, so that they never meet the numbers that the
 * edge gives to its own. */
constexpr uint64_t CORE_SNAPSHOT_REQUEST = UINT64_C(1) << 62;

struct core_stats {
    uint64_t calls, calls_ok, calls_failed, calls_timeout, calls_limit, calls_crashed,
        calls_unknown, calls_requeued;
    uint64_t cold_starts, starts_failed, instances_stopped, results_late, reports_stale,
        messages_refused;
    uint64_t starts_canceled, instances_overbooked, instances_unhealthy;
    uint64_t calls_assigned, calls_tried; /* that gateways sent to agents themselves */
    uint64_t releases_open, releases_promoted, releases_rolled_back, attempts_canary_retried;
    uint64_t streams_open, streams_broken, stream_items;
    uint64_t queued, running, instances, instances_ready, nodes_ready;
    uint64_t gateways, gateways_ready;
    uint64_t alert_posts, alert_posts_failed, alerts_unposted, heartbeats, heartbeats_failed;
    uint64_t spawns, spawns_limit, jobs_done, jobs_dead, jobs_canceled, attempts_durable,
        attempts_lost, attempts_preempted, schedules_fired;
    uint64_t jobs, jobs_queued, jobs_late, jobs_bytes, work_held;
    uint64_t isolation_rounds, isolation_not_run, isolation_breaches; /* breaches: failed checks */
    /* nodes with a breach in their last round */
    uint64_t isolation_nodes_breached;
    uint64_t cluster_version, cluster_version_possible; /* as in core_upgrade */
    uint64_t access_denied[32], access_would_deny[32];  /* by enum permission */
};

/* Makes the core. env and config are copied. NULL when out of memory. */
struct core *core_new(const struct core_env *env, const struct core_config *config);
void core_free(struct core *c);

/* Opens and closes a connection whose identity is proven. peer is the owner's handle, never 0, not
 * reused while open. */
void core_peer_open(struct core *c, struct core_time now, uint64_t peer,
                    const struct identity *who);
/* What the agent behind the peer said in its hello: functions that need more (proto/need.h) are not
 * placed there. Without it, all are. */
void core_agent_speaks(struct core *c, uint64_t peer, uint32_t version_max);
/* The build that the agent's hello names. */
void core_agent_build(struct core *c, uint64_t peer, const char *build);
void core_peer_close(struct core *c, struct core_time now, uint64_t peer);
/* What this scheduler knows of a member of the cluster, by its hello. */
struct core_member {
    const char *name, *build;
    uint32_t reads; /* versions up to this one; 0: it was not heard since this scheduler started */
    bool connected;
};
/* All members, this scheduler among them. Every scheduler is told, leader or not, at once when one
 * connects and at least every second: the cluster's version rises by what they read (upgrade.h). */
void core_members(struct core *c, struct core_time now, const struct core_member *members,
                  size_t count);
/* This process founds the cluster. */
void core_founded(struct core *c);

/* What the log, the state and the files may hold (proto/version.h): a file whose form changed in
 * version N is written in the new form when this is N or more. Never falls. */
uint32_t core_cluster_version(const struct core *c);
/* What a scheduler must read to be let in: the same, or the version that is being committed. */
uint32_t core_version_needed(const struct core *c);
struct core_upgrade {
    uint32_t version, possible; /* the cluster's; the highest that a member reads */
    char why[400];              /* how to get from one to the other; empty: they are the same */
    bool bootstrapping;         /* a new cluster still lacks its version or its roots */
};
void core_upgrade(const struct core *c, struct core_time now, struct core_upgrade *out);

/* Opens a peer for whoever has shown that API token or personal token; core_peer_close closes
 * it. */
void core_token_open(struct core *c, uint64_t peer, const struct identity *who,
                     const struct digest *hash);
/* Notes the gateway whose connection the session of a token shares. */
void core_peer_carry(struct core *c, uint64_t peer, uint64_t gateway);
/* Notes the host name by which the peer has reached a gateway, for the URLs that the peer is shown.
 * A text that is no host name counts as none. */
void core_peer_host(struct core *c, uint64_t peer, const char *host);
/* The hash of the token of a peer that is open; zero if it has shown a certificate. */
const struct digest *core_peer_token(const struct core *c, uint64_t peer);
/* Lets the peer get notices. The session of a token at a gateway gets none. */
void core_user_takes_notices(struct core *c, uint64_t peer);
/* Whether the peer waits for a call or an outcome. */
bool core_peer_waits(const struct core *c, uint64_t peer);
/* Judges a message of a user, before anybody acts on it (gate.h). True: go on. False: it was
 * answered, or comes back through core_env.admitted. */
bool core_admit(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* The same for a call, spawn, outcome_query or child_change that an agent sends for a function
 * (nested_gate.c). False: it was answered. */
bool core_admit_nested(struct core *c, struct core_time now, uint64_t peer,
                       const struct message *m);
/* Whether the peer may go on reading that function's log. DENIED, with the reason. */
struct status core_may_follow(struct core *c, struct core_time now, uint64_t peer,
                              const char *function, struct errmsg *msg);
/* The mode in force: enum access_mode. */
uint32_t core_access_mode(const struct core *c);

/* Handles a decoded message that the peer's role may send, and core_admit has let in. */
void core_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);

/* The payloads that are being replicated, and that the core has not received yet. */
struct core_storing {
    uint64_t bytes;
    uint64_t own_bytes, own_spawns; /* of the namespace that is asked about */
};
/* Checks a spawn before its input is stored in a payload file. spawn has payload_bytes in place of
 * the input. Returns the error with which core_receive would refuse the spawn now. */
struct status core_spawn_check(struct core *c, struct core_time now, uint64_t peer,
                               const struct spawn *spawn, const struct core_storing *storing,
                               struct errmsg *msg);
/* Checks an output of that size before it is stored in a payload file. LIMIT: its namespace has
 * reached its bound. CONFLICT: the invocation has ended, so nobody needs the output. */
struct status core_output_check(struct core *c, struct core_time now, struct id128 invocation,
                                uint64_t bytes, const struct core_storing *storing,
                                struct errmsg *msg);
/* Returns the function of an invocation, valid until the next event; "": it is unknown. */
const char *core_invocation_function(const struct core *c, struct id128 invocation);

/* Ends the durable invocation of this attempt, which was not sent: no scheduler has its input. r is
 * as a result of the attempt that refuses it; its message becomes the dead letter's. */
void core_input_lost(struct core *c, struct core_time now, uint64_t peer, const struct result *r);

/* Reports that an INVOKE whose payload lies outside the log has left with it. The attempt's time
 * begins then. */
void core_input_sent(struct core *c, struct core_time now, const struct message *m);

/* Reports a result whose output cannot be stored yet: the attempt is over, and its agent sends the
 * result again. why is for people. */
void core_output_waits(struct core *c, struct core_time now, uint64_t peer, const struct result *r,
                       const char *why);
/* The same, for an output that the payload stores have refused. No attempt of its namespace starts
 * until the output is stored. */
void core_output_refused(struct core *c, struct core_time now, uint64_t peer,
                         const struct result *r, const char *why);
/* Reports that the payload stores have no space for an input of that function. */
void core_input_refused(struct core *c, const char *function);

/* Applies a committed command, on every replica in the same order. Returns the result for its
 * proposer. */
struct status core_apply(struct core *c, struct core_time now, uint64_t index,
                         const struct command *cmd, struct errmsg *msg);
/* Asked by the leader before it proposes a piece of a backup: with the last one, the functions must
 * be such as a deploy lets in, and the time one that can be. INVALID or LIMIT, naming the function
 * and the field; NOMEM. What cannot be read is for the apply to refuse. */
struct status core_restore_judge(const struct core *c, const struct command_restore *p,
                                 struct errmsg *msg);
/* Reports the end of a proposal of this core. */
void core_proposed(struct core *c, struct core_time now, uint64_t ticket, struct status s,
                   uint64_t index);
/* Reports a change of leadership. leader is true once all older commands are applied.
 * leader_address is where clients are sent otherwise ("" when unknown). */
void core_role(struct core *c, struct core_time now, bool leader, uint64_t term,
               const char *leader_name, const char *leader_address);
void core_tick(struct core *c, struct core_time now);
/* How much memory this process may use. Users' work and calls are refused once they take their part
 * of it. Until it is told, the limits above count alone. */
void core_memory(struct core *c, uint64_t bytes);

/* Proposes on the edge's behalf; done is called exactly once, with the outcome of the apply. LIMIT,
 * NOT_LEADER, and UNSUPPORTED for what the cluster's version does not have yet, arrive through done
 * as well, but then before this returns. */
typedef void (*core_done)(void *data, struct status s, const char *message, uint64_t index);
void core_submit(struct core *c, struct core_time now, const struct command *cmd, core_done done,
                 void *data);

/* A snapshot of the replicated state: pinned at once, encoded at leisure.
 *
 *     core_pin -> core_pin_encode (any thread; the core goes on) -> core_unpin
 *
 * The encoded state is a list of frames, u32 size | protobuf: first `State`, then one `StateJob` a
 * durable invocation. core_pin answers NULL when out of memory or while another pin is held. */
struct core_pin;
struct core_pin *core_pin(struct core *c);
struct status core_pin_encode(const struct core_pin *p, struct parts *out);
/* Likewise, for a backup: without markers. */
struct status core_pin_encode_work(const struct core_pin *p, struct parts *out);
/* Likewise, as if there were no invocation. */
struct status core_pin_encode_idle(const struct core_pin *p, struct parts *out);
void core_unpin(struct core *c, struct core_pin *p);
/* Replaces the whole replicated state by an encoded one. CORRUPT, or UNSUPPORTED when a later
 * version wrote it; the state is empty then. */
struct status core_restore(struct core *c, struct core_time now, struct bytes snapshot,
                           struct errmsg *msg);
/* Calls fn for each payload outside the log that the state names; fn must not change the core. */
void core_payloads(const struct core *c, void (*fn)(void *data, const struct digest *payload),
                   void *data);
/* The same, for a backup: without those of markers. */
void core_payloads_of_work(const struct core *c,
                           void (*fn)(void *data, const struct digest *payload), void *data);
bool core_payload_named(const struct core *c, const struct digest *payload);
/* Whether that durable invocation's function has data_class phi, so that its payloads stay outside
 * the log whatever their size. */
bool core_invocation_sensitive(const struct core *c, struct id128 invocation);
/* Refuses a revision of which one instance would exceed a quota of its namespace. INVALID. */
struct status core_quota_check(const struct core *c, const struct function_spec *spec,
                               struct errmsg *msg);
const struct catalog *core_catalog(const struct core *c);
/* Returns the replicated state's time, by which things expire: the wall clock, never behind a
 * committed command. It keeps the lead of a leader whose clock was ahead. */
uint64_t core_wall_ms(const struct core *c, struct core_time now);
/* Returns the time by which tokens and roles end: the same, or the leader's clock while that is
 * ahead and no node has confirmed or contradicted it. Nothing may be deleted by this time. */
uint64_t core_rights_ms(const struct core *c, struct core_time now);

bool core_is_leader(const struct core *c);
struct core_stats core_stats(const struct core *c);
/* Calls fn for each kind of alert, with how many there are now: none where this scheduler does not
 * lead. The leader looks at all nodes and functions for it. kind lives for ever. */
void core_alerts(struct core *c, struct core_time now,
                 void (*fn)(void *data, const char *kind, uint64_t count), void *data);

/* Return the peer of a node, or of the node that an instance runs on; 0 when there is none. For the
 * edge, which relays logs and metrics. */
uint64_t core_node_peer(const struct core *c, const char *node);
uint64_t core_instance_peer(const struct core *c, struct id128 instance, const char **node);
/* Whether the message asks for the metrics of an instance's server, instead of a daemon's. */
static inline bool message_is_scrape(const struct message *m)
{
    return m->type == MESSAGE_METRICS_QUERY && m->metrics_query.function != nullptr &&
           m->metrics_query.function[0] != '\0';
}
struct scrape_target {
    uint64_t peer;    /* the instance's agent */
    uint64_t term;    /* of this leader */
    const char *path; /* web.metrics; borrowed until the next event */
};
/* Finds where such a request goes. NOT_FOUND, UNAVAILABLE. */
struct status core_scrape_target(const struct core *c, struct core_time now,
                                 const struct metrics_query *q, struct scrape_target *out,
                                 struct errmsg *msg);
/* Lists up to max instances of the function, newest first; returns how many. */
size_t core_function_instances(const struct core *c, const char *function, struct id128 *out,
                               size_t max);

/* Checks all invariants of the soft state; aborts when one is broken. For simulations and debug
 * builds. */
void core_check(const struct core *c);

#endif
