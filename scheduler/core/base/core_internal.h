/* The core's state, and the functions that all layers use. Nothing outside scheduler/core includes
 * this. */
#ifndef SCHEDULER_CORE_BASE_CORE_INTERNAL_H
#define SCHEDULER_CORE_BASE_CORE_INTERNAL_H

#include "common/function/web_address.h"
#include "common/stream_window.h"
#include "scheduler/core/access/access_notes.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/access/function_ports.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/base/effort.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/core/base/pending_shares.h"
#include "scheduler/core/cluster/audit_summary.h"
#include "scheduler/core/cluster/backup_restore.h"
#include "scheduler/core/cluster/member_health.h"
#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/core/cluster/retention_watch.h"
#include "scheduler/core/model/alerts.h"
#include "scheduler/core/model/encryption.h"
#include "scheduler/core/model/image_chains.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/model/upgrade.h"
#include "scheduler/core/model/usage.h"
#include "scheduler/core/nodes/host_ports.h"
#include "scheduler/core/scaling/allocation.h"
#include "scheduler/core/scaling/fair_share.h"

struct peer {
    uint64_t handle;
    struct identity who;
    char by[2 * NAME_BYTES_MAX];     /* role/name */
    uint32_t calls;                  /* held for this peer */
    struct attempt *called;          /* his calls, the oldest first */
    struct waiter *waiters;          /* the peer's waits for outcomes */
    struct former_call *former;      /* that the peer has made, or that it runs as an agent */
    struct former_call *former_made; /* that an agent has made for its functions */
    bool by_token;                   /* he has shown the one of this hash, and no certificate */
    bool personal; /* it is a personal token instead, which stands for a certificate */
    bool invited;  /* that personal token is the login from an invitation */
    bool of_page;  /* that personal token is a browser's cookie at a web function */
    struct digest token;
    uint64_t carrier; /* the gateway that forwards for the token; 0: none */
    bool notices;     /* he reads them */
    uint32_t told;    /* the rights that notices have named */
    char host[WEB_HOST_BYTES_MAX +
              1]; /* by which the last request reached a gateway; may be empty */
    UT_hash_handle hh;
};

enum { INSTANCE_PASTS_MAX = 1024 };

struct instance_past {
    struct id128 id;
    char function[NAME_BYTES_MAX + 1];
};

struct applied {
    uint64_t index;
    enum status_code code;
    char message[REASON_BYTES_MAX];
    struct id128 invocation; /* of a command_spawn */
};

/* invocations/attempt_leases.h */
struct attempt_leases {
    struct lease_hold *holds;
    uint64_t due_us;          /* no hold ends earlier */
    uint64_t node_removed_us; /* the last time; followers note it too */
    bool proposing;
    bool adoption_ended; /* this leader has begun to record its term */
};

/* The last restore that this scheduler has applied: invocations/holds.h. */
struct restored_holds {
    uint64_t index; /* of its command; 0: none */
    uint64_t since_us;
    struct name *nodes; /* of the backup, that may yet report one of its holds */
    size_t nodes_count;
};

struct core {
    struct core_env env;
    struct core_config config;
    struct catalog catalog;
    struct backup_restore restore;
    struct retention_watch retention;
    struct recovery_watch recovery;
    struct member_health member_health;
    struct upgrade upgrade;
    const struct architecture *architecture_chosen; /* architecture_choice.h; NULL: none yet */
    struct encryption encryption;
    struct alerts alerts;
    struct webhook_posts *posts;  /* webhook_posts.h; NULL until a URL is set */
    struct cluster_id cluster_id; /* conflicts.h, like the next */
    struct conflict *conflicts;
    struct gate gate;
    struct access_notes access_notes;
    struct audit audit;
    struct audit_summary summary;
    struct core_stats stats;
    struct usages usages;
    struct activities *activities;        /* activity.h */
    struct namespace_deletion *deletions; /* that wait for instances and snapshots to end */
    struct uploads *uploads;              /* NULL until the chunk store's size is known */
    struct deploy_leases *deploy_leases;  /* NULL until the leader first needs them */
    bool leader;
    uint64_t term;
    uint64_t confirmed_us; /* when it made its last proposal that was committed; 0: never */
    struct attempt_leases attempt_leases;
    uint64_t ran_us;           /* when this scheduler last ran: nodes/own_pauses.h */
    uint64_t woke_us;          /* when its last pause of more than a lease ended; 0: never */
    uint64_t listens_since_us; /* when it became the leader, postponed by its pauses */
    struct restored_holds restored;
    uint64_t inherited_index; /* of the last command of earlier leaders, or of a restore */
    bool holds_checked;       /* no hold of theirs waits any more */
    bool holds_run;           /* or did at the last check of their quotas */
    uint64_t hold_quotas_us;  /* when that check is due */
    uint64_t save_expiry_us;  /* when the next look for expired saves is due */
    uint64_t settle_until_us, settle_last_us; /* the second bounds the first */
    char leader_name[NAME_BYTES_MAX + 1];
    char leader_address[CATALOG_TEXT_BYTES_MAX];
    struct peer *peers;
    struct node *nodes;
    struct node_reservation *reservations;   /* reserved_nodes.h */
    uint32_t nodes_admitted, nodes_reported; /* in the catalog; and registered, too */
    uint32_t nodes_awaited;   /* reports that suffice to settle; 0: those of all nodes */
    uint64_t node_arrival_us; /* when a new or long absent node last appeared */
    uint64_t node_changes;    /* registrations, and what nodes have gained */
    struct wheel leases, node_looks;
    struct pool_states *pools;    /* pool_states.h; NULL until the leader has a pool */
    struct pool_sizings *sizings; /* pool_sizing.h */
    struct exercise_runs *runs;   /* exercise_states.h; NULL until the leader has a run */
    struct gateway *gateways;     /* gateways.h */
    uint64_t gateways_changes;    /* of those that route */
    uint64_t routes_news_us;      /* gateway_routes.c, like the next */
    struct name routes_swept;
    struct function_ports ports;
    struct host_ports host_ports;
    struct fleet *fleet;
    enum fleet_policy policy;
    uint64_t fleet_changes; /* of nodes, and of what is held on them */
    struct image_chains image_chains;
    uint64_t owner_search_us; /* paces the searches of node_disks.c */
    struct instance *instances;
    struct instance *idle; /* of SHELF_IDLE */
    struct wheel watches;
    struct wheel prewarms;                          /* keep_warm.c */
    struct instance_past pasts[INSTANCE_PASTS_MAX]; /* a ring of those that ended last */
    uint64_t pasts_count;
    struct namespace_state *namespaces;
    struct function_state *functions;
    struct function_state *awake;
    uint32_t awake_count;
    struct cluster_share shares;
    struct allocation allocation;
    bool shared_limits; /* a setting limits the attempts of a tenant or namespace */
    struct effort effort;
    struct attempt *attempts;
    struct call_load calls;
    struct release_group *release_groups; /* by key */
    uint64_t release_windows;             /* how many of those there have been */
    struct nested *nested;       /* nested_waits.h; NULL until a function has called another */
    struct former_calls *former; /* NULL until a call outlasts this scheduler's leadership */
    uint64_t stop_us;            /* when the scheduler was told to stop; 0: it was not */
    bool refuses_work;           /* it is about to stop: shutdown.h */
    uint64_t payload_bytes_max;  /* of calls */
    uint64_t work_bytes_max;     /* as memory_room.c counts */
    struct wheel wheel;
    struct removed_work *removed; /* removed_work.h; NULL until its first search */
    uint64_t ticket_last;
    struct submitted_proposal *proposals;
    uint32_t changes_pending;
    uint64_t changes_pending_bytes; /* that they may add to the state */
    uint32_t functions_pending;     /* deploys, rollbacks and deletions among them */
    uint32_t records_pending;       /* revision_records.c */
    uint32_t scale_ends_pending;    /* scale_changes.c, like the next */
    uint64_t scale_ends_ms;         /* no override ends before this time */
    struct pending_shares work_pending;
    struct pending_shares tenants_queuing; /* work_in_flight.c */
    struct work_load pending;              /* the sum over the namespaces */
    struct applied outcomes[OUTCOMES_MAX];
    struct decisions decisions;
    uint64_t round_us;       /* when the last round began */
    uint64_t usage_since_us; /* when it became the leader: another has counted the time before */
    bool round_soon;         /* the next tick has one */
    uint64_t isolation_interval_ms; /* by which the nodes' next checks are set */
    uint64_t isolation_round;
    struct wheel waits;
    struct waiter *waiters;
    uint32_t waiters_count;
    struct reading *readings;      /* wait for the next barrier */
    struct reading *readings_sent; /* for the barrier on its way into the log */
    uint32_t readings_count;
    struct finishing *finishing;
    struct pending_shares too_old_pending; /* by function */
    struct unstored *unstored;
    struct blockage *blockages; /* by namespace */
    struct eviction *evictions; /* by namespace */
    uint32_t evictions_pending;
    struct core_time applying; /* the time of the command or proposal being handled */
    uint64_t time_seen_ms;     /* the cluster's time at time_seen_us: clock.c */
    uint64_t time_seen_us;
    struct core_clock clock;
    uint64_t jobs_tick_us;
    uint64_t step_builders_us; /* when idle ones are next deleted */
    uint32_t schedules_pending;
    /* the namespace whose schedules are served first; "": the first namespace */
    char schedules_next[NAME_BYTES_MAX + 1];
    bool expiring;
    struct snapshot_order_sent *snapshot_orders;
    uint32_t snapshot_orders_open;
    uint64_t snapshot_orders_last;
    struct window_budget windows; /* of the streams that are relayed */
};

struct peer *peer_find(const struct core *c, uint64_t handle);
void send_reply(struct core *c, uint64_t peer, uint64_t request, enum status_code code,
                const char *message);
struct id128 core_new_id(struct core *c, struct core_time now);

/* The invocation that the command_spawn at that index of the log gave; zero when it gave none, or
 * its outcome is no longer kept. */
struct id128 core_applied_invocation(const struct core *c, uint64_t index);

/* Whether the leader knows what runs: all nodes have reported, or it has waited long enough. */
bool core_settled(const struct core *c, struct core_time now);

/* A node has reported to this leader. */
void core_settle_longer(struct core *c, struct core_time now);

struct retention core_retention(const struct core *c);

#endif
