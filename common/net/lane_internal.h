/* What the files of lanes share: lane.c (reads and writes), lane_dial.c, lane_accept.c, and lanes.c
 * (a hub's list of lanes, and their review).
 *
 * An accepted lane begins as a link. That link stays in the state LINK_LANE while the lane's thread
 * runs, because nng's stream owns the socket. */
#ifndef COMMON_NET_LANE_INTERNAL_H
#define COMMON_NET_LANE_INTERNAL_H

#include "common/net/lane.h"
#include "common/net/tls_conn.h"

#include <pthread.h>

/* The server name by which a client asks for a lane. */
#define TLS_NAME_LANE "lane.skep"

struct link;
struct uv_async_s;

/* NEW -> ACCEPTED -> REFUSED or SHUT; NEW -> REFUSED or SHUT. The loop decides. */
enum lane_verdict { LANE_NEW, LANE_ACCEPTED, LANE_REFUSED, LANE_SHUT };

struct lane {
    /* Fixed before the lane is listed. */
    struct lanes *lanes;
    struct link *link; /* of an accepted lane, for the loop; NULL: dialled */
    int fd;            /* does not block */
    uint32_t silence_ms;
    const atomic_bool *canceled;
    struct identity peer;

    /* The loop writes these, and the lane's thread reads them. */
    _Atomic enum lane_verdict verdict;
    atomic_bool is_cut;
    atomic_uint delay_ms;

    /* The lane's thread's. */
    struct tls_conn tls;
    uint8_t *received; /* tls.in lies in it */
    bool has_written;  /* since the last receive */

    bool is_listed;
    struct lane *prev, *next; /* under lanes->lock */
};

struct lanes {
    atomic_bool has_new;  /* A dialled lane waits for the loop's verdict. */
    pthread_mutex_t lock; /* of all further members */
    pthread_cond_t reviewed;
    unsigned references;
    struct uv_async_s *wake; /* of the hub; NULL: the hub has closed */
    bool needs_review;       /* The hub has an `allow` function. */
    SSL_CTX *tls;
    struct name cluster;
    struct lane *all;
};

/* ---- lane.c ---- */

/* Takes fd, also when it returns NULL for lack of memory. The caller opens or moves in `tls`. */
struct lane *lane_new(struct lanes *lanes, int fd, uint32_t silence_ms);
/* Waits until the socket is ready for these events of poll(2). */
struct status lane_wait(struct lane *l, short events, struct errmsg *msg);
/* Why the lane must end now, or OK. */
struct status lane_interruption(const struct lane *l, struct errmsg *msg);
struct status lane_handshake(struct lane *l, struct errmsg *msg);
struct status lane_read(struct lane *l, uint8_t *out, size_t size, struct errmsg *msg);
/* Sends the bytes, and all that was queued before. */
struct status lane_send(struct lane *l, struct bytes plain, struct errmsg *msg);
/* Replaces the unprintable characters of a peer's text. */
void lane_text_clean(char *text, size_t size);

/* ---- lanes.c ---- */

/* On the loop. NULL: out of memory. */
struct lanes *lanes_new(void);
/* On the loop: later dials use the hub's current certificate. */
void lanes_follow(struct link_hub *hub);
/* On the loop: ends all lanes, and refuses new ones. */
void lanes_shut(struct link_hub *hub);
/* On the loop: applies revocations and faults. False: there are no lanes to review later. */
bool lanes_review(struct link_hub *hub);
/* On the loop: whether the hub may serve another lane to that peer. */
bool lanes_have_capacity(struct lanes *lanes, const struct identity *peer);

void lanes_hold(struct lanes *lanes);
/* Opens a client's TLS with the current certificate. CANCELED: the hub has closed. NOMEM. */
struct status lanes_tls_open(struct lane *l, const struct identity *expect, struct errmsg *msg);
/* Lists a secured lane. A dialled lane blocks until the loop has judged its peer. */
struct status lanes_add(struct lane *l, struct errmsg *msg);
void lanes_remove(struct lane *l);

/* ---- lane_accept.c, on the loop ---- */

/* Whether a link that has just been secured asks for a lane. */
bool lane_is_asked(const struct link *from);
/* Moves the link's TLS to a new thread, whose end posts the link's lane_letter. DENIED, LIMIT,
 * NOMEM: no thread runs, and the link must end. */
struct status lane_accept(struct link *from, struct errmsg *msg);

#endif
