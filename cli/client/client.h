/* The command line's side of a link: connects to the context's schedulers, asks, follows the
 * leader.
 *
 * A request goes to a scheduler that is connected; one that is not the leader names the leader, and
 * the request goes there. A request whose connection is lost before its answer is UNKNOWN, unless
 * it may be sent again: it only reads, or puts what its digest names, or it is a spawn with an
 * idempotency key. Such a spawn is also sent again, until the time is up, when the answer is a
 * passing one: LIMIT with a time to come back, UNAVAILABLE, UNKNOWN. A notice of the leader goes to
 * standard error.
 *
 * With a gateway, skep-web takes the place of the schedulers, and the same rules hold.
 *
 * Thread: one, blocking; it runs its own loop inside the calls. */
#ifndef CLI_CLIENT_CLIENT_H
#define CLI_CLIENT_CLIENT_H

#include "common/arena.h"
#include "common/config/config.h"
#include "common/status.h"
#include "proto/log_cursor.h"
#include "proto/message.h"

struct client;
struct https_target;
struct tls_identity;

enum {
    CLIENT_ADDRESSES_MAX = 32,
    CLIENT_CONNECT_MS = 10000,
    CLIENT_REQUEST_MS = 60000,
    CLIENT_INFLIGHT_MAX = 4096,
    CLIENT_RETRY_AFTER_MS_MAX = 5000, /* however long an answer asks to stay away */
};

/* Reads the context's certificates and begins to connect. The message says what is wrong and the
 * cure. */
struct status client_open(struct client **out, const struct context *context, struct errmsg *msg);
/* The same without a certificate, for skep login. Only the context's schedulers are used. */
struct status client_open_guest(struct client **out, const char *ca, const struct context *context,
                                struct errmsg *msg);
/* The same for a join token: a connection that may only join. */
struct pki_token;
struct status client_open_token(struct client **out, const struct pki_token *token,
                                struct errmsg *msg);
/* The same over HTTPS, with an API token. Such a client has no identity and knows no scheduler's
 * address. */
struct status client_open_gateway(struct client **out, const struct https_target *target,
                                  struct errmsg *msg);
/* The same inside a builder (proto/builders.h), in the name of its owner. */
struct status client_open_builder(struct client **out, struct errmsg *msg);
bool client_has_gateway(const struct client *c);
/* Why the gateway takes no request. */
const char *client_obstacle(const struct client *c);
/* The highest version that the scheduler reads which gave the last answer. */
uint32_t client_leader_reads(const struct client *c);

void client_close(struct client *c);

/* While nobody takes a request: called each second, counted from when the request was made or given
 * back. Returns how long it may wait in all; 0: as long as its own time. May block for a second or
 * two. NULL: nothing is called. */
typedef uint64_t (*client_waits)(void *data, struct client *c, uint64_t waited_ms);
void client_on_wait(struct client *c, client_waits fn, void *data);
/* Says why no scheduler takes requests, when there are some that answer. False: it cannot tell. */
typedef bool (*client_explains)(const struct client *c, char *out, size_t out_size);
void client_on_refused(struct client *c, client_explains fn);

/* Sends m (its request number is set here) and waits for its answer, which replaces all that
 * the arena held. An answer that says NOT_LEADER is followed. The status is of the exchange; what
 * the answer says is in the answer. UNAVAILABLE: nobody could be reached; UNKNOWN: sent, and lost
 * or not answered in time; TIMEOUT: the same of one that only reads. */
struct status client_ask(struct client *c, const struct message *m, uint32_t timeout_ms,
                         struct arena *a, struct message *answer, struct errmsg *msg);
/* The same, but a refusal in the answer is also a failure, with its code and message. */
struct status client_request(struct client *c, const struct message *m, uint32_t timeout_ms,
                             struct arena *a, struct message *answer, struct errmsg *msg);
/* As client_request, but discards the answer. */
struct status client_tell(struct client *c, const struct message *m, uint32_t timeout_ms,
                          struct errmsg *msg);
/* Connects to the leader, by a query that needs no permission. */
struct status client_leader_find(struct client *c, uint32_t timeout_ms, struct errmsg *msg);

struct client_call {
    const struct message *message;
    uint32_t timeout_ms;
    struct bytes input; /* that follows a call with body_follows */
    int fd;             /* gets the data of the call's items as they arrive */
    size_t (*write)(const void *data, size_t size); /* to fd; less than size is a failure */
};
/* As client_ask, for a call that may stream. After an item the call is not sent again. UNKNOWN also
 * when items are missing; IO when fd fails. */
struct status client_call(struct client *c, const struct client_call *call, struct arena *a,
                          struct message *answer, struct errmsg *msg);

/* How long the answer to the last client_ask took, from when the request was sent (for the last
 * time): without connecting. */
uint64_t client_answer_us(const struct client *c);

/* Sends m and calls fn for each answer until fn returns false or stop is set by a signal. */
typedef bool (*client_each)(void *data, const struct message *answer);
struct status client_follow(struct client *c, const struct message *m, client_each fn, void *data,
                            struct errmsg *msg);
/* The same for logs. Each time that the request is sent, it resumes at the cursor, which fn
 * moves. */
struct status client_follow_logs(struct client *c, const struct logs *request,
                                 struct log_cursor *cursor, client_each fn, void *data,
                                 struct errmsg *msg);

/* The address of the scheduler that gave the last answer of client_ask; lives as long as the
 * client. */
const char *client_server(const struct client *c);

/* The i-th address that it knows; NULL behind the last. */
const char *client_address(const struct client *c, size_t i);
/* The certificates and the key by which it connects; they live as long as the client. */
struct tls_identity client_identity(const struct client *c);

/* The cluster's name, as the certificate of whoever asks says it; lives as long as the client. */
const char *client_cluster(const struct client *c);

/* Serves the connections for a while without asking anything. */
void client_pause(struct client *c, uint32_t ms);

/* Many requests at once. fill makes the request of a place (below outstanding) that is free, done
 * takes its answer; what a request points to is good from fill to done. At most outstanding are in
 * flight. Without give_up_ms each is sent once, and an answer NOT_LEADER or a lost connection is
 * its end. With it, requests that may be sent again are, until they are that old; what the last
 * answer said is their end then (a reply or a call_reply in the client's own words). While no
 * scheduler is connected one request at a time is made with it, whose end tells so. */
enum client_fill {
    CLIENT_NO_MORE, /* the load ends with the answers that are due */
    CLIENT_LATER,   /* none now; asked again soon */
    CLIENT_FILLED,
};
struct client_load {
    void *data;
    uint32_t outstanding;
    uint32_t give_up_ms;
    uint64_t until_us; /* uv_hrtime() / 1000: no request is made after this; UINT64_MAX: never */
    enum client_fill (*fill)(void *data, uint32_t place, struct message *m);
    void (*done)(void *data, uint32_t place, const struct message *answer, uint64_t took_us);
    /* May change a request that is about to be repeated. May be NULL. */
    void (*again)(void *data, struct message *m);
};
struct status client_load_run(struct client *c, const struct client_load *load, struct errmsg *msg);

/* What an answer says, whatever its kind: its code, message and leader. */
struct status client_answer_status(const struct message *answer, const char **message,
                                   const char **leader);

#endif
