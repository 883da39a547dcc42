/* An exchange is one request of the API, from its head to its answer or its client's leaving.
 * Whatever ends it also cancels what it has asked the leader for.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_API_EXCHANGE_H
#define SCHEDULER_WEB_API_EXCHANGE_H

#include "scheduler/web/api/params.h"
#include "scheduler/web/api/routes.h"
#include "scheduler/web/base/json_in.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/proxy/function_proxy.h"

enum {
    EXCHANGE_JSON_BYTES_MAX = 8 << 20,
    EXCHANGE_ITEMS_MAX = 256, /* of a request for many */
};

struct exchange {
    struct front *front;
    struct http_request *http;
    const struct route *route;
    char token[TOKEN_STRING_BYTES];
    struct name space;                /* the namespace in the path; "": none */
    struct name name;                 /* what the path names, as the leader knows it; "": nothing */
    struct id128 id;                  /* where that is an id */
    enum message_type message_type;   /* where that is a message */
    char address[HTTP_ADDRESS_BYTES]; /* of the caller, also behind a trusted proxy */
    char host[WEB_HOST_BYTES_MAX + 1]; /* as in struct upstream_request; may be empty */
    struct params params;
    struct arena arena;
    struct upstream_request upstream_request; /* its data is the exchange */
    struct json_out json;                     /* the answer */
    uv_timer_t *timer;
    void (*due)(struct exchange *x);
    struct upload_turn turn;
    bool doubted; /* the leader is being asked about its token */
    bool whole;   /* its body has come, or has become an upload */
    /* Not NULL: it is in front.waiting. */
    void (*hurry)(struct exchange *x);
    struct exchange *prev, *next;
    /* What a route keeps besides; it lies in the arena. */
    void *part;
    void (*part_close)(struct exchange *x);
};

/* NULL when out of memory. */
struct exchange *exchange_new(struct front *f, struct http_request *r, const struct route *route);
/* For a request that is gone. Each function that answers frees the exchange itself. */
void exchange_free(struct exchange *x);

/* What the leader is shown for this person; NULL: our own certificate counts. */
const char *exchange_credential(const struct exchange *x);
/* Sends a message as the exchange's upstream request, or answers why not. */
void exchange_ask(struct exchange *x, const struct message *m,
                  void (*answered)(struct upstream_request *e, const struct message *answer));
/* Makes the part, all zeros. NULL: out of memory, which is answered. close may be NULL. */
void *exchange_part(struct exchange *x, size_t bytes, void (*close)(struct exchange *x));
/* Calls `due` once, unless the exchange ends or this is called again before. */
void exchange_after(struct exchange *x, uint64_t ms, void (*due)(struct exchange *x));
/* How long to wait for an end: wait_ms, or 0 during a stop. A stop that begins later calls `hurry`,
 * unless this has returned 0. */
uint32_t exchange_wait_ms(struct exchange *x, void (*hurry)(struct exchange *x));
/* Has a stop call `hurry`. False: the stop has begun, and nothing is called. */
bool exchange_on_stop(struct exchange *x, void (*hurry)(struct exchange *x));
/* Calls `send` now, or for a large body in its namespace's turn (upload_turns.h). */
void exchange_in_turn(struct exchange *x, void (*send)(struct exchange *x));
/* A stop begins. */
void exchanges_hurry(struct front *f);
/* Reads the body as a JSON object, into the arena. */
struct status exchange_body(struct exchange *x, const struct json_in **out, struct errmsg *msg);
/* INVALID for a member of an object that nobody expects, or not twice. */
struct status exchange_member_refuse(const struct json_in *member, const char *known,
                                     struct errmsg *msg);
/* A member that is a parameter. */
struct status exchange_member_put(struct params *p, enum param which, const struct json_in *member,
                                  struct errmsg *msg);

/* Adds the gateways' addresses to the response that follows at once. The leader must have accepted
 * the token. exchange_respond calls it for a success. */
void exchange_name_gateways(struct exchange *x);
void exchange_respond(struct exchange *x, const struct http_answer *answer);
/* Answers with x->json. */
void exchange_json(struct exchange *x, const struct http_header *headers, size_t count);

void exchange_problem(struct exchange *x, const struct problem *p);
void exchange_fail(struct exchange *x, struct status s, const char *text);
/* True when the answer is a success of that type. Else its failure is answered. */
bool exchange_expect(struct exchange *x, const struct message *answer, enum message_type type);

/* Streams of server-sent events. exchange_stream_end writes the event `end`. */
void exchange_stream_begin(struct exchange *x, size_t queue_bytes_max);
void exchange_stream_end(struct exchange *x, enum status_code code, const char *text);

#endif
