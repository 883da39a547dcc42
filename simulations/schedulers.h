/* Scheduler processes: a real core over a real replica, bridged as scheduler/server does it, with
 * every message and command encoded and decoded. A crash destroys the objects; what is on the
 * simulated disk brings them back.
 *
 * Thread: one. */
#ifndef SIMULATIONS_SCHEDULERS_H
#define SIMULATIONS_SCHEDULERS_H

#include "scheduler/core/cluster/member_health.h"
#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"
#include "simulations/network.h"

enum { EARLY_MAX = 4096, CONSOLE_USERS = 3 };

/* console.h */
struct console_listener {
    void (*fn)(void *data, const struct message *m);
    void *data;
};

/* What one scheduler knows of another one's program. */
struct heard_scheduler {
    uint32_t reads; /* 0: never heard */
    bool connected;
    uint64_t at_us;
};

struct store;

struct scheduler {
    struct world *world;
    uint32_t number; /* from 0 */
    uint64_t id;     /* of the member: number + 1 */
    char name[16], address[24];
    struct endpoint *endpoint;
    struct replica *replica; /* NULL while down */
    struct core *core;
    uint64_t catch_up_index;        /* stands in for the record of log_origin.h */
    struct store *store;            /* NULL: no payloads stay outside the log */
    uint64_t links[SCHEDULERS_MAX]; /* connections to the others, 0: none */
    /* after such a connection closes, packets are lost until then */
    uint64_t redial_us[SCHEDULERS_MAX];
    uint64_t pinned;                       /* the digest of the state that is being stored */
    bool member;                           /* of the cluster, or about to be */
    uint32_t reads;                        /* its program's highest version */
    bool returned;                         /* its program is earlier than what the cluster writes */
    bool unreadable;                       /* it has met something that it cannot read, and stops */
    bool awaits_migration, migration_busy; /* as in scheduler/server */
    struct heard_scheduler heard[SCHEDULERS_MAX];
    struct member_storage reports[SCHEDULERS_MAX]; /* replacements.h, like the next two */
    uint64_t full_free_bytes;                      /* of a full disk; 0: the disk has space */
    uint64_t handover_us;
    uint32_t ticks;
    bool disk_fails;          /* or did, since it started: its replica may stop */
    uint64_t clock_offset_us; /* monotonic clocks start anywhere */
    uint64_t clock_rate_ppm;  /* and run at their own pace: this much faster */
    int64_t clock_ahead_ms;   /* wall clocks differ, and jump */
    uint64_t applied;
    bool consoles[CONSOLE_USERS]; /* that its core knows */
    struct arena decode;
    struct buffer encode;
    /* For the bugs in tamper.c: whose message the core is being given, and an output. */
    uint64_t asker, asked;
    struct {
        uint64_t peer, request;
    } early[EARLY_MAX];
    uint32_t early_count;
    uint8_t tampered[24];
};

struct schedulers {
    struct world *world;
    struct scheduler each[SCHEDULERS_MAX];
    uint32_t count, founders;
    uint32_t version; /* the cluster's, as soon as one of them has applied it */
    struct console_listener listeners[CONSOLE_USERS];
    struct buffer rows; /* of console_query */
};

/* The first `founders` found the cluster; the others may join later. */
struct schedulers *schedulers_new(struct world *w, uint32_t founders, uint32_t spares);
void schedulers_free(struct schedulers *s);
/* Founds the cluster and starts everyone. */
void schedulers_start(struct schedulers *s);
void scheduler_start(struct scheduler *s);
void scheduler_crash(struct scheduler *s);
/* Starts it again from a program that reads versions up to this one. */
void scheduler_replace(struct scheduler *s, uint32_t version);
/* The process stands still that long. */
void scheduler_pause(struct scheduler *s, uint64_t for_us);
bool scheduler_paused(const struct scheduler *s);
/* It is no member any more: it stops, and its disk is gone. */
void scheduler_retire(struct scheduler *s);
/* Sends a message as it is. */
void scheduler_send(struct scheduler *s, uint64_t peer, const struct message *m);
/* A user's request, which has not come over the network. */
void scheduler_receive(struct scheduler *s, uint64_t peer, struct bytes payload);
struct core_time scheduler_time(const struct scheduler *s);
/* The one that leads and has told its core so; NULL: none. */
struct scheduler *schedulers_leader(struct schedulers *s);
/* An event: the leader hands over to the next scheduler. */
void schedulers_transfer(struct world *w, void *data, uint64_t arg);
/* Traces the end of a transfer; data is the world. */
void schedulers_transferred(void *data, struct status s, const char *message);
struct scheduler *schedulers_find(struct schedulers *s, const char *address);

#endif
