/* State and functions that the files of the agent's core share: agent_core.c (peers, leadership),
 * instances.c, attempts.c, core_results.c, core_exit.c. Private to this folder.
 *
 * Thread: the owner's. */
#ifndef AGENT_CORE_CORE_INTERNAL_H
#define AGENT_CORE_CORE_INTERNAL_H

#include "agent/core/agent_core.h"
#include "agent/core/allegiance.h"
#include "agent/core/stopped_calls.h"
#include "agent/core/surge.h"
#include "common/function/listeners.h"
#include "common/mem.h"
#include "proto/hold_ends.h"
#include "proto/holds.h"
#include "proto/nested.h"

/* uthash iterates in the order of insertion, which keeps the core deterministic. An element that
 * did not get in for lack of memory has no table: see HASH_IN. */
#define HASH_NONFATAL_OOM 1
#define uthash_malloc(size) mem_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>
#include <utlist.h>

#define HASH_IN(element) ((element)->hh.tbl != nullptr)
constexpr uint64_t NEVER_US = UINT64_MAX;

struct core_peer {
    uint64_t handle;
    uint32_t version;            /* the latest that its hello names */
    uint64_t answered;           /* the last heartbeat that it has answered */
    uint64_t awaited;            /* the heartbeat that it must answer before an exit; 0: none */
    bool register_due;           /* node_register could not be sent: tried again by the tick */
    bool foreign;                /* its scheduler is not known to count terms as this agent does */
    char refusal[REFUSAL_BYTES]; /* why it is not obeyed as another cluster's leader; "": none */
    /* Of a gateway: the last change of rights that it has heard of, and one that it should have
     * heard of since that time. */
    uint64_t rights_index, rights_due, rights_due_us;
    uint64_t heard_us; /* of a gateway, like the next two */
    bool takes_calls;  /* as in its last reply to a heartbeat */
    bool declines;     /* Since then it has refused a call for the lack of a leader. */
    UT_hash_handle hh;
};

enum { INSTANCE_MESSAGE_BYTES = 256, VERDICT_BYTES = 160, CORE_USER_BYTES = 2 * NAME_BYTES_MAX };

struct core_attempt;
struct core_kept;
struct core_records;
struct core_request;
struct core_result_share;
struct core_stream;

/* Open requests, of an attempt or of an instance itself. */
struct core_requests {
    struct core_request *first; /* oldest first */
    uint32_t count;
};

struct core_background {
    uint64_t until_us;    /* 0: there is no background work */
    uint64_t report_us;   /* when the leader learns of the work */
    uint64_t answered_us; /* when the instance's last attempt ended, or its adoption */
    bool is_reported;     /* as in instance_report */
    bool is_unsent;       /* the leader has missed the last change of is_reported */
};

struct core_instance {
    struct id128 id;
    struct digest revision;
    struct name function;
    uint32_t state; /* enum instance_state, never ENDED */
    uint32_t concurrency;
    uint32_t inflight;    /* attempts that its runner has */
    uint32_t waiting;     /* those that wait for children */
    uint32_t input_extra; /* by which the windows for its input have grown */
    uint32_t cpu_millis;
    uint64_t memory_bytes;
    uint64_t ready_memory_bytes;         /* as in instance_report */
    bool has_id_range;                   /* false after an adoption */
    bool crowded_out;                    /* killed within its limit, since the node lacked memory */
    uint64_t timeout_ms;                 /* of an attempt whose invoke names none */
    uint64_t startup_ms;                 /* the time for its start */
    uint64_t stop_grace_ms;              /* as in its spec; 0: not known, or the usual */
    enum instance_turn turn;             /* while it starts */
    uint64_t fetch_bytes, fetched_bytes; /* as in instance_report */
    struct name fetch_source;
    uint8_t listeners[LISTENERS_BYTES_MAX]; /* as in instance_report */
    uint8_t listeners_size, listeners_reports;
    uint64_t startup_us;
    struct instance_start *start; /* how it was made; NULL: not known */
    struct text *gpus;            /* the devices that it holds; the texts lie behind */
    size_t gpus_count;
    uint32_t gpu_share_millis; /* of its device; 0: it holds its devices whole */
    /* STARTING: killed when not ready by then. STOPPING: killed when not gone by then, if the
     * stop has been passed on. */
    uint64_t due_us;
    bool overrun;     /* something runs there that is over for everybody else: no more work */
    bool last_failed; /* its last attempt failed or timed out */
    bool stop_asked;  /* by a leader */
    bool stop_passed; /* to the environment */
    bool killed;
    enum status_code end_code; /* why the core ended it, with message; OK when it did not */
    char message[INSTANCE_MESSAGE_BYTES];
    struct core_attempt *attempts;
    struct core_background background;
    struct surge surge;
    struct core_requests requests; /* those without a parent */
    uint64_t key;                  /* as in instance_report */
    uint64_t assigned_us; /* when an attempt that the leader had assigned last began or ended */
    bool closed;          /* the leader gives it no work, so it takes no tries */
    uint64_t lease_us;    /* as the environment knows it */
    bool lease_renewed;
    uint32_t depth_last; /* of the last invoke */
    enum hold_kind hold; /* its hold counts in `inflight`, but not against `concurrency` */
    bool used;           /* it has had a hold, or may have under an earlier agent process */
    struct id128 holder;
    uint64_t idle_ms, active_us; /* sandbox.idle, and from when it counts */
    UT_hash_handle hh;
};

struct core_attempt_key {
    struct id128 invocation;
    uint64_t attempt;
};

struct core_attempt {
    struct core_attempt_key key;
    struct core_instance *instance;
    bool durable; /* of a durable invocation: its result is kept until it is acknowledged */
    bool takes_items;
    bool is_plain; /* It takes items only for a large output, so it does not count as a stream. */
    bool is_http, is_get;
    bool routed, assigned; /* a gateway has sent it; a leader has chosen its slot */
    bool handed;     /* it is routed and adopted, and its gateway has yet to say where it stands */
    bool head_lasts; /* by http_head_lasts */
    bool head_only;  /* as CALL_HEAD_ONLY */
    uint32_t http_status;
    uint64_t head_us;      /* when its first item came; 0: not yet */
    uint64_t orphaned_us;  /* when a routed call lost its gateway */
    uint64_t record_batch; /* with record_at: its unsent record */
    uint32_t record_at;
    uint32_t lifted_ms;         /* its timeout, once that no longer applies; 0 before */
    struct core_stream *stream; /* NULL before its first item */
    uint64_t attempt_term;      /* the term of the leader that sent it */
    uint64_t lease_us;          /* as in attempt_report */
    uint64_t origin;            /* to a call's scheduler or gateway; 0: not known, or durable */
    uint64_t begun_us;
    uint64_t due_us;    /* running: its timeout; given up: the instance's death */
    uint64_t spared_us; /* of a call: the function's timeout; 0 if it was adopted */
    /* Why it is given up, with verdict_text; OK before. */
    enum status_code verdict;
    char verdict_text[VERDICT_BYTES];
    enum hold_end hold_end;    /* of a hold with a verdict */
    uint32_t exit_code;        /* with HOLD_END_EXIT */
    struct buffer exit_output; /* the same */
    struct core_requests requests;
    uint32_t waits;
    struct id128 parent, parent_instance; /* of a function's call that a gateway has tried */
    uint32_t depth;                       /* as in its invoke */
    uint8_t invoke_origin[NESTED_ORIGIN_BYTES_MAX]; /* the same */
    size_t invoke_origin_bytes;
    bool spawned;                     /* it has asked to spawn a child that is not detached */
    struct core_attempt *prev, *next; /* of its instance */
    UT_hash_handle hh;
    UT_hash_handle hh_durable; /* durable ones, by their invocation alone */
};

/* A result that waits for a leader; texts and output lie behind it. */
struct core_held {
    struct result r;
    struct core_result_share *share;
    struct core_stream *behind; /* whose unsent items go first; NULL: none */
    uint64_t origin;            /* as in core_attempt; 0 once that scheduler has the result */
    bool routed;                /* it is for its gateway, and not for the leader */
    uint64_t put_us;
    size_t bytes;
    struct core_held *prev, *next;
};

struct agent_core {
    struct agent_core_config config;
    struct agent_env env;
    struct gpu_inventory *gpu; /* of registrations; NULL: none */
    const char *no_cells;
    const char *gvisor, *gvisor_why; /* of registrations */
    struct agent_encryption encryption;
    struct volume_inventory *volumes; /* borrowed; NULL: none */
    const char *address;              /* the same */
    struct core_peer *peers, *gateways;
    struct core_records *records; /* NULL before the first routed call */
    uint64_t rights_index;        /* as in the leader's last gateway_list */
    uint64_t notice_sequence;     /* of the first heartbeat that announces the exit */
    uint64_t routed_items;        /* that the leader has not been told of */
    uint64_t gateway_us;          /* when the gateway's message came that is being handled */
    struct core_instance *instances;
    struct core_attempt *attempts;
    struct core_attempt *durable; /* the durable ones of them */
    struct core_held *held;       /* oldest first */
    struct core_kept *kept;       /* all, in their order */
    struct core_kept *kept_unsent, *kept_sent;
    struct core_stream *streams_waiting;                 /* with unsent items */
    struct core_result_share *held_shares, *kept_shares; /* by namespace */
    bool holds_orphans; /* some held results may be for a gateway that is gone */
    bool kept_first;    /* whose turn it is when the connection takes results again */
    struct allegiance allegiance;
    uint64_t term;           /* the highest announced in that cluster */
    uint64_t older_since_us; /* when a leader older than config.term_heard came first; 0: never */
    uint64_t leader;         /* the peer that announced it; 0 once its connection is gone */
    uint64_t retention_ms;   /* as the last leader said */
    uint64_t aged_us;        /* when results were looked at for their age */
    uint64_t lease_us;
    uint64_t lease_seen_us; /* when the leader last confirmed */
    uint64_t sequence;      /* of heartbeats */
    uint64_t answered;      /* the last heartbeat that the leader has answered */
    /* the last heartbeat before a result, a lead or the notice of the exit */
    uint64_t unsettled;
    uint64_t stop_us;   /* when the agent was told to stop; 0: it was not */
    uint64_t notice_us; /* since when heartbeats announce the exit; 0: they do not */
    uint64_t next_us;   /* nothing is due before this time; may be too early, never too late */
    uint64_t memory_bytes_used;
    uint64_t gpu_changes;
    struct core_request *requests;
    uint64_t request_last;
    uint32_t leader_version;  /* which builders are told */
    uint64_t leader_since_us; /* when this connection became that of the leader of this term */
    struct stopped_calls stopped;
    struct agent_core_stats stats;
    struct window_budget windows;
};

static inline uint64_t after_ms(uint64_t now_us, uint64_t ms)
{
    return now_us + ms * 1000;
}

/* Remembers that something is due at due_us. */
static inline void core_due(struct agent_core *c, uint64_t due_us)
{
    if (due_us < c->next_us) {
        c->next_us = due_us;
    }
}

static inline bool core_send_for(struct agent_core *c, uint64_t peer, const char *function,
                                 const struct message *m)
{
    return c->env.send_for != nullptr ? c->env.send_for(c->env.data, peer, function, m)
                                      : c->env.send(c->env.data, peer, m);
}

/* agent_core.c */
void core_send_all(struct agent_core *c, const struct message *m);
/* An exit waits until the peer has answered the next heartbeat. Unknown peers are ignored. */
void core_peer_await(struct agent_core *c, uint64_t peer);
bool core_peer_is_open(const struct agent_core *c, uint64_t peer);
/* Whether a call of that term came from a scheduler that no longer leads and is still connected. */
bool core_is_former_leader(const struct agent_core *c, uint64_t origin, uint64_t term);

/* instances.c */
struct core_instance *core_instance_find(const struct agent_core *c, struct id128 id);
void core_instance_report(const struct core_instance *i, struct instance_report *out);
/* The CPU of the instances that start or work. Idle instances reserve none, nor do those whose
 * start, or all of whose attempts, wait for children. */
uint64_t core_cpu_reserved(const struct agent_core *c);
void core_start(struct agent_core *c, uint64_t now_us, const struct start *s);
void core_stop(struct agent_core *c, uint64_t now_us, const struct stop *s);
/* An attempt has left the instance. Passes a stop on to the instance, if one waited for its last
 * attempt. */
void core_instance_idle(struct agent_core *c, uint64_t now_us, struct core_instance *i);
/* Tells the schedulers the instance's state again. */
void core_instance_tell(struct agent_core *c, const struct core_instance *i);
/* An attempt in the instance is over and goes on all the same. The instance takes no more work, and
 * is killed once no other attempt goes on. */
void core_instance_overrun(struct agent_core *c, uint64_t now_us, struct core_instance *i);
/* Its runner takes nothing any more, as one does that is about to end: nor does the instance. */
void core_instance_shut(struct agent_core *c, struct core_instance *i);
/* Kills the instance; code and message become the reason of its end. */
void core_instance_kill(struct agent_core *c, struct core_instance *i, enum status_code code,
                        const char *message);
/* Kills instances that are overdue; returns when the next is due. */
uint64_t core_instances_tick(struct agent_core *c, uint64_t now_us);
void core_instances_free(struct agent_core *c);
/* The time limit of an attempt that asks for so much; 0 asks for the function's timeout. */
uint32_t core_instance_timeout_ms(const struct core_instance *i, uint64_t asked_ms);

/* core_background.c */
/* Ends or reports the instance's background work, if that is due. */
void core_background_advance(struct agent_core *c, uint64_t now_us, struct core_instance *i);
void core_background_tick(struct agent_core *c, uint64_t now_us);

/* gpus.c: devices that instances hold. */
/* Whether a start may have the devices that it names. CONFLICT and LIMIT say why not; the leader
 * may try again. */
struct status core_gpus_check(const struct agent_core *c, const struct start *s,
                              struct errmsg *msg);
/* Notes that the instance holds these devices. NOMEM. */
struct status core_gpus_hold(struct agent_core *c, struct core_instance *i, const struct text *gpus,
                             size_t count);
void core_gpus_let_go(struct agent_core *c, struct core_instance *i);
void core_gpus_doubt(const struct agent_core *c, const struct core_instance *i);

/* attempts.c */
struct core_attempt *core_attempt_find(const struct agent_core *c, struct id128 invocation,
                                       uint32_t attempt);
/* from: the leader, or a gateway. */
void core_invoke(struct agent_core *c, uint64_t now_us, uint64_t from, const struct invoke *i);
void core_cancel(struct agent_core *c, uint64_t now_us, const struct cancel *x);
/* Gives the attempt up as a cancel does, with that verdict, unless it has one. */
void core_attempt_abort(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                        enum status_code verdict, const char *text);
/* The same for a call whose caller was lost in a failure. Nobody has canceled the call, so the
 * children that it has spawned go on. */
void core_attempt_orphan(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                         const char *text);
/* Follows a change of the leader or of the connections. Calls of the current term belong to the
 * leader's connection. Calls of an older term are canceled once their connection is closed. */
void core_calls_follow_peers(struct agent_core *c, uint64_t now_us);
/* Whether the peer has sent that call, which it may cancel even after it has lost leadership. */
bool core_call_is_from(const struct agent_core *c, uint64_t peer, const struct cancel *x);
/* Refuses an invoke of that term by a result to the peer that sent it. */
void core_invoke_refuse(struct agent_core *c, uint64_t peer, uint64_t term, const struct invoke *i,
                        enum status_code code, const char *message);
/* Answers every attempt of an ended instance and forgets it. ours: the agent killed the instance,
 * for another attempt's sake or because it was told to; durable attempts are then answered UNKNOWN,
 * so that no crash counts against their inputs. */
void core_attempts_crash(struct agent_core *c, uint64_t now_us, struct core_instance *i, bool ours,
                         const char *message);
/* Whether an attempt in the instance has time left, also to answer that it gives up. */
bool core_attempts_go_on(const struct core_instance *i);
/* If the instance must stop anyway, its abandoned calls get only the grace. Web apps expect to
 * finish their requests. */
void core_attempts_hurry(struct agent_core *c, uint64_t now_us, struct core_instance *i);
/* Enforces timeouts; returns when the next is due. */
uint64_t core_attempts_tick(struct agent_core *c, uint64_t now_us);
void core_attempts_free(struct agent_core *c);

/* core_holds.c */
bool core_attempt_is_hold(const struct core_attempt *a);
/* Why the invoke must not run in the instance, as far as holds are concerned; NULL: it may. */
const char *core_hold_refusal(const struct core_instance *i, const struct invoke *v,
                              bool from_leader);
/* An instance that has been asked to stop serves its hold to the end. */
bool core_hold_takes_calls(const struct core_instance *i);
void core_hold_begin(struct agent_core *c, uint64_t now_us, const struct core_attempt *a);
/* The instance's idle time begins anew. */
void core_hold_active(struct agent_core *c, uint64_t now_us, struct core_instance *i);
/* Kills the instance; the verdict, the cause and the text become the hold's result. */
void core_hold_end(struct agent_core *c, struct core_attempt *a, enum status_code verdict,
                   enum hold_end cause, const char *text);
void core_hold_renew(struct agent_core *c, uint64_t now_us, struct id128 hold, uint32_t left_ms);
/* The agent has its lease back, so calls can arrive again: all idle times begin anew. */
void core_holds_resume(struct agent_core *c, uint64_t now_us);
/* Ends idle holds; returns when the next is due. */
uint64_t core_holds_tick(struct agent_core *c, uint64_t now_us);

/* core_leases.c */
/* Tells the environment if the earliest lease of the instance's attempts has changed. */
struct status core_lease_pass(struct agent_core *c, struct core_instance *i);
/* The attempts with a lease, which the caller frees; NULL: none, or no memory. */
struct attempt_report *core_leases_list(const struct agent_core *c, size_t *count);
void core_leases_renew(struct agent_core *c, uint64_t now_us, const struct lease_renewal *m);

/* core_gateways.c */
struct core_peer *core_gateway_find(const struct agent_core *c, uint64_t handle);
/* Whether so many of its attempts take a slot, which connections do not. 0: never. */
bool core_slots_are_full(const struct core_instance *i, uint64_t now_us, uint32_t slots);
/* The routed call waits to be resumed. */
void core_routed_orphan(struct agent_core *c, uint64_t now_us, struct core_attempt *a);
void core_gateway_list_take(struct agent_core *c, const struct gateway_list *l);
void core_gateways_heartbeat(struct agent_core *c, uint64_t now_us);
void core_gateways_tick(struct agent_core *c, uint64_t now_us);
void core_gateways_free(struct agent_core *c);

/* core_records.c */
/* Adds events (enum call_event) to the routed call's record, which is valid until the next call. */
struct call_record *core_record(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                                uint32_t events);
void core_record_begin(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                       const struct invoke *v);
/* The first byte of an HTTP response's body has followed its head. */
void core_record_body(struct agent_core *c, uint64_t now_us, struct core_attempt *a);
void core_record_end(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                     const struct result *result);
/* Frees a slot that the leader has assigned. */
void core_record_refusal(struct agent_core *c, const struct result *refusal);
/* Adds the count of routed items, before a heartbeat. */
void core_record_items(struct agent_core *c, uint64_t now_us);
/* Call it before any message that the leader must get after the records so far. */
void core_records_flush(struct agent_core *c, uint64_t now_us);
/* Before and after a registration with the leader. */
void core_records_suspend(struct agent_core *c, uint64_t now_us);
void core_records_resume(struct agent_core *c, uint64_t now_us);
/* Whether the leader needs a registration, since it has missed records. */
bool core_records_have_gap(const struct agent_core *c);
/* When core_records_flush is due. That needs no full tick, which looks at every attempt. */
uint64_t core_records_due_us(const struct agent_core *c);
void core_records_free(struct agent_core *c);

/* core_requests.c */
#define CORE_PARENT_OVER_TEXT "the calling invocation was canceled, has timed out or has finished"
/* Takes the answer, items or credit for a request with NESTED_REQUEST. */
void core_requests_answer(struct agent_core *c, uint64_t now_us, uint64_t peer,
                          const struct message *m);
/* Another leader has the node's registration. */
void core_requests_lead(struct agent_core *c);
void core_requests_peer_close(struct agent_core *c, uint64_t peer);
/* Cancels the attempt's open requests. */
void core_requests_end(struct agent_core *c, struct core_attempt *a);
/* Cancels the requests without a parent of an instance that has ended. */
void core_requests_instance_end(struct agent_core *c, struct core_instance *i);
void core_requests_free(struct agent_core *c);

/* core_streams.c */
struct core_window {
    struct item_flow *flow;
    struct stream_window *window;
};
struct window_request core_window_request(struct agent_core *c, uint64_t now_us,
                                          const struct name *function, uint64_t extra_max);
/* After a new credit of the runner, grows a window for items to the instance. Returns the extra,
 * which counts in input_extra. */
uint32_t core_instance_window_extend(struct agent_core *c, uint64_t now_us, struct core_instance *i,
                                     struct core_window to, uint32_t offered);
/* Takes a scheduler's items or credit. */
void core_streams_receive(struct agent_core *c, uint64_t now_us, uint64_t peer,
                          const struct message *m);
/* Sends unsent items while their connections take them. */
void core_streams_flush(struct agent_core *c, uint64_t now_us);
void core_streams_peer_close(struct agent_core *c, uint64_t now_us, uint64_t peer);
/* Sends the last items of an attempt that has a stream. If items stay unsent, takes the stream from
 * the attempt; else NULL. */
struct core_stream *core_stream_take_unsent(struct agent_core *c, struct core_attempt *a);
/* Gives a routed call the new link of its gateway. False: its stream has lost items. */
bool core_stream_resume(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                        uint64_t gateway, const struct stream_handover *h);
/* Whether items wait for the connection to a gateway. */
bool core_streams_owe_gateways(const struct agent_core *c);
/* Gives a stream that has sent nothing its gateway. False: it has had one. */
bool core_stream_bind(struct core_stream *s, uint64_t gateway);
uint64_t core_stream_unsent_bytes(const struct core_stream *s);
void core_stream_free(struct agent_core *c, struct core_stream *s);

/* core_results.c */
/* Holds the result of a call until the stream's items are sent. Takes the stream. */
void core_held_put_behind(struct agent_core *c, uint64_t now_us, const struct result *r,
                          const char *function, uint64_t origin, struct core_stream *stream);
/* Sends the result of a call, or holds it until a leader takes it. origin: as in core_attempt. */
void core_held_put(struct agent_core *c, uint64_t now_us, const struct result *r,
                   const char *function, uint64_t origin);
/* Sends the result of a routed call to its gateway, or holds it. behind may be NULL, and is
 * taken. */
void core_held_put_routed(struct agent_core *c, uint64_t now_us, const struct result *r,
                          const char *function, uint64_t gateway, struct core_stream *behind);
/* Gives a held result the new link of its gateway. False: there is none that it could get whole. */
bool core_held_resume(struct agent_core *c, const struct invoke *v, uint64_t gateway);
/* Whether the function's namespace may start another call, given the held results. */
bool core_held_admits(struct agent_core *c, const char *function);
/* Whether a successful result of the instance is held. */
bool core_held_of(const struct agent_core *c, struct id128 instance);
/* Delivers held results while a leader takes them. */
void core_held_flush(struct agent_core *c, uint64_t now_us);
void core_held_drop(struct agent_core *c, struct core_held *h);
/* Flushes the held and the kept results, which take turns to be first. */
void core_results_flush(struct agent_core *c, uint64_t now_us);
/* Keeps the result of a durable attempt, and sends it while a leader takes it. */
void core_kept_put(struct agent_core *c, uint64_t now_us, const struct result *r,
                   const char *function, bool ends_hold);
/* Whether the function's namespace may start another durable attempt, given the kept results. */
bool core_kept_admits(const struct agent_core *c, const char *function);
/* Lists the unsent results that the leader must wait for: successes, and the ends of holds, whose
 * cause it could not tell otherwise. out has room for all kept results. */
size_t core_kept_unsent(const struct agent_core *c, struct attempt_report *out);
/* Sends the results that are due. all: sends those again that were sent before, too, since a new
 * leader may not have them. */
void core_kept_flush(struct agent_core *c, uint64_t now_us, bool all);
bool core_kept_has(const struct agent_core *c, struct id128 invocation, uint32_t attempt,
                   uint64_t attempt_term);
void core_kept_ack(struct agent_core *c, const struct result_ack *a);
/* Drops the results, kept and held, whose time is over. */
void core_results_age(struct agent_core *c, uint64_t now_us);
void core_kept_free(struct agent_core *c);

/* core_builders.c */
void core_builders_ask(struct agent_core *c, struct id128 instance, const struct runner_ask *ask);
void core_builders_answer(struct agent_core *c, uint64_t peer, const struct builder_message *m);

#endif
