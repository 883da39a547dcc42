/* What the files of the client share: client.c (one request at a time), client_load.c (many),
 * cli/load/load_link.c (many, for measurements), and the transports, client_link.c (the schedulers'
 * port), client_gateway.c (HTTPS) and client_builder.c (a node's agent). */
#ifndef CLI_CLIENT_CLIENT_INTERNAL_H
#define CLI_CLIENT_CLIENT_INTERNAL_H

#include "cli/client/client.h"
#include "cli/client/gateway.h"
#include "cli/client/message_hub.h"

#include <uv.h>

/* An election after a leader's crash takes tens of milliseconds, so the first retries come
 * sooner. */
enum { RETRY_MS = 60, QUICK_RETRY_MS = 10, QUICK_RETRIES_MAX = 25 };

struct server_slot {
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    bool dialled;
    bool ready; /* hellos exchanged */
    bool failed;
    uint32_t reads; /* the highest version that its hello names */
};

/* A request in flight. */
struct ask {
    uint64_t request; /* 0: free */
    struct message message;
    struct server_slot *to; /* NULL: to be sent (again) */
    uint64_t made_us, sent_us, retry_at_us;
    uint32_t leaderless;   /* how often it has waited for a leader */
    struct status refused; /* OK, or what the last passing answer said */
    bool maybe;            /* it was sent once, and nobody knows what came of that */
    bool answered;         /* it was sent once, and whoever got it could not do it */
};

/* How requests reach the leader. A transport fills the client's slots, and reports through
 * client_slot_ready, client_receive, client_farewell and client_lose. */
struct client_transport {
    struct status (*send)(struct client *c, struct server_slot *to, const struct message *m);
    /* Gives the cause of the outcome UNAVAILABLE or DENIED. */
    struct status (*explain)(const struct client *c, struct errmsg *msg);
    uint32_t (*leader_reads)(const struct client *c);
    const char *(*cluster)(const struct client *c);
    void (*close)(struct client *c);
    /* These may be NULL. */
    void (*follow_leader)(struct client *c, const struct server_slot *from, const char *leader);
    void (*tick)(struct client *c);   /* while a request waits; may finish the request */
    void (*forget)(struct client *c); /* gives up unanswered requests, before the next begins */
};

/* Takes the events of client_link.c for an owner that tracks its requests itself. The client then
 * repeats no request and prints no notice. */
struct client_listener {
    void *data; /* NULL: no listener */
    void (*on_ready)(void *data, size_t server);
    void (*on_message)(void *data, size_t server, const struct message *m);
    void (*on_lost)(void *data, size_t server);
};

enum { NOTICES_MAX = 16 };

struct client {
    uv_loop_t loop;
    uv_timer_t timer;
    const struct client_transport *transport;
    struct client_gateway *gateway; /* of client_gateway.c */
    struct buffer encode;           /* of client_builder.c */
    struct message_hub hub;         /* of client_link.c, as are the next six lines */
    struct lane_puts *lane_puts;
    struct client_listener listener;
    struct identity own;
    bool login; /* the certificate is from skep login */
    char *ca, *cert, *key;
    uint64_t dial_next_us;
    struct server_slot servers[CLIENT_ADDRESSES_MAX];
    size_t servers_count;
    size_t preferred; /* where the leader was last seen */
    uint64_t request_last;
    struct arena decode;
    enum status_code failed_code;
    char failed[ERRMSG_BYTES_MAX]; /* why the last dial failed */
    bool was_ready;                /* somebody answered hello once */
    bool timer_closed;
    uint64_t notices[NOTICES_MAX]; /* hashes of those that were printed */
    size_t notices_count;
    /* One exchange at a time, or one load. */
    struct ask single;
    uint64_t retry_at_us;
    uint64_t deadline_us;
    client_waits waits;
    void *waits_data;
    uint64_t waits_since_us, waits_told_us;
    uint64_t waits_ms_max; /* 0: none */
    client_explains explains;
    bool waiting, finished;
    uint64_t finished_us;
    struct status outcome;
    char refusal[ERRMSG_BYTES_MAX]; /* the text of the last passing answer */
    struct arena *answer_arena;
    struct message *answer;
    struct log_cursor *cursor;    /* of a request for logs */
    struct client_stream *stream; /* of client_call */
    client_each each;
    void *each_data;
    const struct client_load *load;
    struct ask *asks;
    uint32_t inflight;
    uint32_t unsent;  /* of those in flight, how many are to be sent (again) */
    uint64_t ages_us; /* when the requests' ages are looked at next */
    bool load_ended;
};

/* client.c */
uint64_t client_now_us(void);
struct client *client_new(const struct client_transport *transport);
/* For a transport: the server takes requests; it has sent a message; a request that it had is lost,
 * or with 0 all of them. */
void client_slot_ready(struct client *c, struct server_slot *s);
void client_receive(struct client *c, struct server_slot *s, const struct message *m);
void client_lose(struct client *c, const struct server_slot *s, uint64_t request);
/* The server stops, and its unanswered calls and spawns have had no effect. */
void client_farewell(struct client *c, struct server_slot *s, const struct message *m);
/* Sends the one request, or has it sent once a scheduler is connected. */
void client_begin(struct client *c, const struct message *m, uint64_t timeout_ms);
void client_finish(struct client *c, struct status s);
/* The connection to ask, where the leader was last seen if that is there; NULL: none. */
struct server_slot *client_ready_slot(struct client *c);
/* Was it sent, so that it may have been done for all that is known? */
bool client_may_be_done(const struct ask *a);
/* Does sending it twice do no more than sending it once? */
bool client_repeatable(const struct message *m);
/* Is this answer to a spawn one that passes? Then *after_ms says when to ask again. */
bool client_answer_passes(const struct message *asked, const struct message *answer,
                          uint32_t *after_ms);
/* Remembers what a passing answer said, for when the time is up. */
void client_refusal_keep(struct client *c, struct ask *a, const struct message *m);
/* Counts a wait for a leader, and returns how long the request waits. */
uint32_t client_leader_wait_ms(struct ask *a);
/* Turns to the leader that an answer names; if it names none, to the next scheduler. */
void client_follow_leader(struct client *c, const struct server_slot *from, const char *leader);
/* The outcome, with its cause in the message. */
struct status client_explain(const struct client *c, struct errmsg *msg);

/* client_link.c: dials every known scheduler now. */
void client_dial_all(struct client *c);

/* client_load.c: goes on with the load, takes an answer, and hears of a lost connection. */
void client_load_fill(struct client *c);
void client_load_answer(struct client *c, const struct message *m);
void client_load_lost(struct client *c, const struct server_slot *s, uint64_t request);

/* client_stream.c. False: the message is an ordinary answer. */
bool client_stream_answer(struct client *c, const struct message *m);

#endif
