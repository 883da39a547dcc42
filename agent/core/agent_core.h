/* The agent's core: which commands it obeys, what runs on its machine, what it answers.
 * Deterministic and without I/O: events go in with the time as data, and what must happen is
 * asked of the injected environment.
 *
 *     scheduler -> agent_core_receive -> env.start / env.invoke / ... -> the machine
 *     machine   -> agent_core_instance_ready / _result / _instance_ended -> env.send -> scheduler
 *
 * Fencing: a command is obeyed only when its term is the highest this agent has seen announced
 * by `lead` and when it comes over the connection that announced it. Lease: an agent that has
 * not heard from its leader for lease_ms takes no new attempts, lets running ones finish, and keeps
 * the results for the next leader. Terms count within one cluster: see allegiance.h.
 * A former leader still gets the results of the calls that it has sent, and may cancel them.
 *
 * Durable attempts (invoke.durable): their results are kept until a leader acknowledges them, and
 * sent again to a new leader, over a new connection, and every RESULT_AGAIN_MS (core_results.c).
 * Which run is part of every registration, so that a new leader adopts them. At most one attempt of
 * a durable invocation runs here: an invoke for another one is refused with CONFLICT.
 *
 * An instance: STARTING -> READY -> STOPPING -> ended (forgotten). Any state may end at once
 * when its process dies.
 *
 * Thread: the owner's. The environment's functions are called from inside the events and must
 * not call back into the core. All times are microseconds of one monotonic clock. */
#ifndef AGENT_CORE_AGENT_CORE_H
#define AGENT_CORE_AGENT_CORE_H

#include "common/runner/runner_ask.h"
#include "common/status.h"
#include "proto/items.h"
#include "proto/message.h"

enum {
    AGENT_PEERS_MAX = 64,
    AGENT_INSTANCES_MAX = 4096,
    AGENT_ATTEMPTS_MAX = 65536,
    AGENT_CONCURRENCY_MAX = 1024,
    /* Results of calls that wait for the leader's connection, at which no further call is accepted;
     * and those at which the oldest are dropped. */
    RESULTS_HELD_BUSY = 1024,
    RESULTS_HELD_BUSY_BYTES = 32 << 20,
    RESULTS_HELD_MAX = 16 * RESULTS_HELD_BUSY,
    RESULTS_HELD_BYTES_MAX = 16 * RESULTS_HELD_BUSY_BYTES,
    /* A result with a larger output waits while the leader's connection has a long queue. */
    RESULT_SMALL_BYTES = 4096,
    /* The growth of the windows for an instance's input, which its runner may have to hold. */
    INPUT_EXTRA_BYTES_MAX = 8 << 20,
    INPUT_EXTRA_MEMORY_PART = 16,
    /* Unacknowledged results of durable attempts, at which no further attempt is accepted. */
    RESULTS_KEPT_MAX = 10000,
    RESULTS_KEPT_BYTES_MAX = 64 << 20,
    RESULT_AGAIN_MS = 5000,
    AGENT_LEASE_MS_DEFAULT = 10 * 1000,
    AGENT_LEASE_MS_MAX = 3600 * 1000,
    ATTEMPT_TIMEOUT_MS_MAX = 24 * 3600 * 1000,
    ATTEMPT_GRACE_MS = 1000, /* from giving an attempt up to the death of its instance */
    ADOPTED_MS_MIN = 100,    /* for an adopted attempt, whose result may be waiting to be read */
    STARTUP_TIMEOUT_MS_DEFAULT = 60 * 1000,
    STARTUP_TIMEOUT_MS_MAX = 24 * 3600 * 1000,
    FETCH_STALL_MS_MAX = 60 * 1000, /* without progress, of the code and image of a start */
    STOP_GRACE_MS = 10 * 1000, /* from a stop with nothing running until the instance is killed */
    TERM_HEARD_MS = 10 * 1000, /* how long term_heard counts against an older leader */
    HEARTBEATS_UNANSWERED_MAX = 64, /* answers to older heartbeats say nothing */
    EXIT_CALLS_MS = 60 * 1000,      /* how long an exit waits for the calls of former leaders */
    EXIT_NOTICE_MS = 3000,          /* and then for the leader to take all results */
    EXIT_RESULTS_MS = 60 * 1000, /* from its beginning, while durable results are not committed */
};

/* Requests of heartbeats have this bit, so that they never meet the numbers that the edge gives
 * to its own requests. */
constexpr uint64_t AGENT_HEARTBEAT_REQUEST = UINT64_C(1) << 63;

struct agent_core;

struct agent_env {
    void *data;
    /* Queues one message; everything in it is borrowed. False when the peer cannot take it now;
     * agent_core_writable says when to try again. A call's messages keep their order, and others
     * may overtake them (agent/link/message_out.h). */
    bool (*send)(void *data, uint64_t peer, const struct message *m);
    /* The same for a message of that function's call, which then takes turns by its namespace.
     * NULL: `send` is used. */
    bool (*send_for)(void *data, uint64_t peer, const char *function, const struct message *m);
    /* Begins to start an instance; the outcome comes as agent_core_instance_ready or _ended,
     * later. An error means that nothing was begun, and no event follows. */
    struct status (*start)(void *data, const struct start *s, struct errmsg *msg);
    /* Ends an instance: in order, or by force when kill is set, after a moment for what runs there
     * to tidy up. agent_core_instance_ended follows, later. */
    void (*stop)(void *data, struct id128 instance, bool kill);
    /* Hands an invocation to an instance, with its timeout filled in; agent_core_result follows,
     * later. An error means that the instance has not seen it; UNAVAILABLE, that it never takes one
     * any more. */
    struct status (*invoke)(void *data, const struct invoke *i, struct errmsg *msg);
    /* Tells the instance to give up an attempt: best effort; agent_core_result may follow. */
    void (*cancel)(void *data, struct id128 instance, struct id128 invocation, uint32_t attempt);
    /* The instance may run until that time, and is paused afterwards; 0: without a limit. Called
     * only for attempts with a lease. The limit outlasts this process. */
    struct status (*lease)(void *data, struct id128 instance, uint64_t until_us);
    /* Called when the load of an instance has surged (surge.h). May be NULL. */
    void (*surge)(void *data);
    /* Called for each device of an instance that could not start, has ended unasked, or has ended
     * after a failed attempt. The device may be the cause. May be NULL. */
    void (*gpu_doubt)(void *data, const char *uuid);
    /* Records the new timeout of a hold for the next agent process. May be NULL. */
    void (*renew)(void *data, const struct attempt_report *hold, uint32_t left_ms);
    /* Called when a leader is accepted, and when the leader repeats itself: with its schedulers and
     * revocations. */
    void (*lead)(void *data, uint64_t peer, uint64_t term, const struct lead *l);
    /* The node's wall clock, by which schedulers judge their own; NULL: not told. */
    uint64_t (*unix_ms)(void *data);
    /* For the keys of instances; NULL: gateways cannot call them. */
    uint64_t (*random)(void *data);
    /* Answers a request of agent_core_ask; called for nothing else. False: the answer is lost. */
    bool (*answer)(void *data, struct id128 instance, const struct runner_answer *a);
    /* Passes items or credit to the instance's runner. An error means that they are lost. Called
     * only for attempts of which agent_core_item has told. */
    struct status (*stream)(void *data, struct id128 instance, const struct message *m);
};

/* Facts about this node. Texts and labels are borrowed for the core's life. */
struct agent_core_config {
    uint64_t boot;       /* differs at each start of the agent */
    uint64_t term_heard; /* the highest term that the agent had heard when it ended; 0: none */
    const struct cluster_id *cluster_heard; /* the cluster of that term, copied; NULL: not known */
    uint32_t cpu_millis;                    /* capacity for instances */
    uint64_t memory_bytes;                  /* capacity for instances */
    uint64_t held_bytes_max;                /* of results of calls; 0: RESULTS_HELD_BYTES_MAX */
    uint32_t processors;                    /* of the machine; 0: not known */
    bool probe;                             /* the edge takes isolation_check */
    bool interruptible;                     /* as in node_register */
    struct pair *labels;
    size_t labels_count;
    uint32_t walls_not_needed; /* wall_set of common/wall.h, said at each registration */
    bool egress;               /* can give instances a network */
    char python[8];            /* as in node_register */
    const char *architecture;  /* likewise; NULL: x86-64 */
    /* Why the node offers no writable root; borrowed. NULL or empty: it offers one. */
    const char *no_writable_root;
    uint32_t id_ranges; /* each instance with a writable root takes a range */
};

struct agent_core_stats {
    uint64_t starts, starts_failed;
    uint64_t starts_refused; /* over capacity or limits, or without lease */
    uint64_t fenced;         /* commands of an older term or from a connection that does not lead */
    uint64_t invokes;        /* handed to instances */
    uint64_t invokes_refused_lease, invokes_refused_busy, invokes_refused_gone;
    uint64_t invokes_repeated; /* already running on this node */
    uint64_t invokes_conflict; /* another attempt of the durable invocation runs here */
    uint64_t results, results_failed;
    uint64_t results_late; /* of attempts that this node no longer has */
    uint64_t results_held_dropped;
    uint64_t results_acked, results_again; /* of durable attempts; sent again */
    uint64_t results_kept_dropped;
    uint64_t timeouts, cancels;
    uint64_t overruns; /* calls that were answered while their instance went on with them */
    uint64_t kills;    /* instances killed for overrunning a timeout */
    uint64_t crashes;  /* instances that ended without being asked to */
    uint64_t messages_unexpected;
    uint64_t instances_starting, instances_ready, instances_stopping;
    uint64_t attempts, results_held, results_held_bytes;
    uint64_t results_kept, results_kept_bytes;
    uint64_t cpu_millis_used, memory_bytes_used; /* reserved; idle instances reserve no CPU */
    uint64_t term;
};

/* Makes the core. env is copied; everything that config points to is borrowed. NOMEM. */
struct status agent_core_new(struct agent_core **out, const struct agent_core_config *config,
                             const struct agent_env *env);
void agent_core_free(struct agent_core *c);

/* A connection to a scheduler is up, hellos exchanged: the node registers there. LIMIT, NOMEM,
 * EXISTS. */
struct status agent_core_peer_open(struct agent_core *c, uint64_t now_us, uint64_t peer);
/* The same, with the cluster ID of the scheduler's hello. */
struct status agent_core_peer_open_in(struct agent_core *c, uint64_t now_us, uint64_t peer,
                                      const struct cluster_id *cluster);
/* Sets the latest version that the peer's hello names, before its first message. Without this call,
 * a peer has VERSION_LATEST. Unknown peers are ignored. */
void agent_core_peer_version(struct agent_core *c, uint64_t peer, uint32_t version);
/* A connection is gone. Unknown peers are ignored. */
void agent_core_peer_close(struct agent_core *c, uint64_t now_us, uint64_t peer);

/* The same for gateways (proto/routed.h), whose handles differ from those of schedulers. NOMEM. */
struct status agent_core_gateway_open(struct agent_core *c, uint64_t gateway);
void agent_core_gateway_close(struct agent_core *c, uint64_t now_us, uint64_t gateway);
void agent_core_gateway_receive(struct agent_core *c, uint64_t now_us, uint64_t gateway,
                                const struct message *m);

/* A connection that has refused a message takes more. */
void agent_core_writable(struct agent_core *c, uint64_t now_us);

/* Handles a message of a scheduler: lead, start, stop, invoke, cancel, result_ack, items, credit,
 * and reply to heartbeats. Other messages are counted and dropped. */
void agent_core_receive(struct agent_core *c, uint64_t now_us, uint64_t peer,
                        const struct message *m);

/* An instance of a former life of the agent, found alive: READY or STARTING. Before the first
 * peer. EXISTS, LIMIT (also when it does not fit the capacity: the caller ends it), INVALID for
 * other states, NOMEM. */
struct status agent_core_adopt(struct agent_core *c, uint64_t now_us,
                               const struct instance_report *r, uint64_t timeout_ms);
/* The time that an adopted instance still has until it must be ready; 0: as by default. Instances
 * that are not starting are ignored. */
void agent_core_instance_startup(struct agent_core *c, uint64_t now_us, struct id128 instance,
                                 uint64_t startup_ms);
/* How long an adopted instance may take to end when it is asked to. */
void agent_core_instance_grace(struct agent_core *c, struct id128 instance, uint64_t stop_grace_ms);
/* The sandbox.idle of an adopted instance; 0: the default. */
void agent_core_instance_idle_limit(struct agent_core *c, struct id128 instance, uint64_t idle_ms);
/* An invocation that such an instance was given and has not answered. NOT_FOUND without the
 * instance, EXISTS (also for another attempt of a durable invocation), LIMIT, NOMEM. */
struct status agent_core_adopt_attempt(struct agent_core *c, uint64_t now_us,
                                       const struct attempt_report *r, uint32_t left_ms,
                                       bool is_http);

/* The instance serves. concurrency: how many invocations its runner takes; the lower of it and the
 * function's counts. how: its origin, origin_why and phases go into reports from then on, copied;
 * the rest of it is ignored; NULL: nothing is known. Unknown instances are ignored. */
void agent_core_instance_ready(struct agent_core *c, uint64_t now_us, struct id128 instance,
                               uint32_t concurrency, uint64_t startup_us,
                               const struct instance_report *how);
/* The start of an instance has moved in the line of starts. startup_timeout counts from when its
 * turn has come. A start that waits for that long is given back to the leader with UNAVAILABLE.
 * Instances that are not starting are ignored. */
void agent_core_instance_turn(struct agent_core *c, uint64_t now_us, struct id128 instance,
                              enum instance_turn turn);
/* The start of an instance waits for so many bytes of code and image, or (bytes 0) they have
 * arrived: startup_timeout counts from then. A start whose fetch makes no progress for
 * FETCH_STALL_MS_MAX is given back to the leader with UNAVAILABLE. Instances that are not starting
 * are ignored. source: as fetch_source of instance_report. */
void agent_core_instance_fetch(struct agent_core *c, uint64_t now_us, struct id128 instance,
                               uint64_t done_bytes, uint64_t bytes, const char *source);
/* A command runs in a held instance, which therefore is not idle. */
void agent_core_instance_busy(struct agent_core *c, uint64_t now_us, struct id128 instance);
/* The entry point of a held instance has exited. Ends the hold, whose result has a copy of the
 * output. */
void agent_core_entry_exited(struct agent_core *c, struct id128 instance, uint32_t code,
                             struct bytes output);
/* The instance works for at most so long for requests that it has answered, or is about to answer.
 * 0: that work has ended. */
void agent_core_instance_background(struct agent_core *c, uint64_t now_us, struct id128 instance,
                                    uint64_t left_ms);
/* Passes a result of common/runner/probe_result.h on to the leader. */
void agent_core_instance_probed(struct agent_core *c, struct id128 instance, uint32_t result);
/* Tells the leader where a starting server listens (common/function/listeners.h). */
void agent_core_instance_listens(struct agent_core *c, struct id128 instance,
                                 struct bytes listeners);
/* Stops a ready instance after its attempts, as a leader's stop does. Others are ignored. */
void agent_core_instance_retire(struct agent_core *c, uint64_t now_us, struct id128 instance,
                                const char *reason);
/* The instance's process is gone. What it ran is answered CRASHED with the message, which names
 * the limit that was hit. code and message go into the report, unless the core knows better why
 * it ended. With TIMEOUT, what follows ": " in the message is added to the report of a start that
 * has timed out. */
void agent_core_instance_ended(struct agent_core *c, uint64_t now_us, struct id128 instance,
                               enum status_code code, const char *message);
/* An attempt's outcome: output when code is OK, message otherwise; the core fills in run_us.
 * Unknown and answered ones are counted and dropped. */
void agent_core_result(struct agent_core *c, uint64_t now_us, const struct result *r);

/* One item of an attempt's output. */
void agent_core_item(struct agent_core *c, uint64_t now_us, const struct items *m);
/* The runner's credit for an attempt's input. */
void agent_core_credit(struct agent_core *c, uint64_t now_us, const struct credit *k);
/* An adopted attempt had sent items to the former agent process: it is given up. */
void agent_core_stream_lost(struct agent_core *c, uint64_t now_us, const struct attempt_report *r);
/* At the exit: whether the call is routed, and none of its items or credit is here or on its way
 * here. The next agent can then continue it, without agent_core_stream_lost. */
bool agent_core_stream_is_settled(const struct agent_core *c, struct id128 invocation,
                                  uint32_t attempt);

/* A request that the attempt makes of another function. Its last env.answer follows at once or
 * later, unless the kind of request has no answer. If of->invocation is zero, the request has no
 * parent: it belongs to of->instance. */
void agent_core_ask(struct agent_core *c, uint64_t now_us, const struct attempt_report *of,
                    const struct runner_ask *ask);

/* Sets the GPUs that registrations report, borrowed until the next call; NULL, as at the beginning:
 * none. Heartbeats carry what the caller puts into them. */
void agent_core_gpus(struct agent_core *c, struct gpu_inventory *gpu);

/* The same for the volumes. */
void agent_core_volumes(struct agent_core *c, struct volume_inventory *volumes);

/* Updates this member of the configuration. */
void agent_core_abilities(struct agent_core *c, bool egress);
/* Sets no_cells of registrations and heartbeats. The text is borrowed, and may change in place. */
void agent_core_no_cells(struct agent_core *c, const char *why);
/* Sets gVisor's state that registrations and heartbeats report (NodeRegister in skep.proto),
 * borrowed until the next call; both are "" at the beginning. */
void agent_core_gvisor(struct agent_core *c, const char *platform, const char *why);

/* As the fields of NodeRegister in skep.proto. */
struct agent_encryption {
    const char *method, *why, *plaintext;
};
/* Sets what registrations and heartbeats report; the texts are borrowed until the next call. */
void agent_core_encryption(struct agent_core *c, struct agent_encryption encryption);

/* Sets the address where other agents get memory snapshots from this one, for registrations;
 * borrowed. "", as at the beginning: nowhere. */
void agent_core_address(struct agent_core *c, const char *address);

/* Counts changes of the devices that instances hold, and refused starts with devices. When the
 * count has grown, tell the schedulers of the devices again. */
uint64_t agent_core_gpu_changes(const struct agent_core *c);
/* Lists the uuids of the devices that instances hold, each once, borrowed until the next event.
 * Returns how many. */
size_t agent_core_gpus_held(const struct agent_core *c, const char *out[static GPUS_MAX]);

/* The results that wait here for a leader, and the one whose invocation is the oldest. */
struct agent_results {
    uint64_t count, age_ms;
    struct id128 oldest;
};
struct agent_results agent_core_results(const struct agent_core *c, uint64_t now_us);

/* Sends the heartbeat to all schedulers; sequence is the core's. Now and then it drops the results
 * whose invocations the cluster has forgotten (common/retention.h). */
void agent_core_heartbeat(struct agent_core *c, uint64_t now_us, const struct heartbeat *h);

/* Enforces timeouts and delivers held results. Call it at agent_core_next_us or a little later; an
 * earlier call is harmless. */
void agent_core_tick(struct agent_core *c, uint64_t now_us);
/* Returns the time of the next work for agent_core_tick; UINT64_MAX: none without another event. */
uint64_t agent_core_next_us(const struct agent_core *c);

/* The steps of an orderly exit. Running attempts do not delay it: the next agent process adopts
 * them. */
enum agent_exit {
    AGENT_EXIT_SERVE,  /* this process has or expects results that the next cannot deliver */
    AGENT_EXIT_NOTIFY, /* send a heartbeat now: it asks the leader for no more work */
    AGENT_EXIT_NOW,    /* the leader sends no more work and has all results, or the time is up */
};
/* Begins an orderly exit, or goes on with it. Call it again until it returns AGENT_EXIT_NOW. */
enum agent_exit agent_core_exit(struct agent_core *c, uint64_t now_us);

/* True while this agent takes attempts and starts: its leader has answered within the lease. */
bool agent_core_has_lease(const struct agent_core *c, uint64_t now_us);
/* The leader's connection, 0 when there is none. */
uint64_t agent_core_leader(const struct agent_core *c);
/* Why the agent refuses that peer, the leader of another cluster; "": it does not. Borrowed until
 * the next event. */
const char *agent_core_refusal(const struct agent_core *c, uint64_t peer);
/* How often this process has changed over to another cluster. */
size_t agent_core_cluster_changes(const struct agent_core *c);
struct agent_core_stats agent_core_stats(const struct agent_core *c);
/* Calls fn for every live instance, oldest first. The report is borrowed for the call. */
void agent_core_instances(const struct agent_core *c,
                          void (*fn)(void *arg, const struct instance_report *r), void *arg);

#endif
