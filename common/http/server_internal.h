/* What server.c (listeners, the turn, the limits of all) and conn.c (one socket) share.
 *
 * The server's time advances by its timer's ticks, not by a clock: while the loop is held up, no
 * client's time runs out.
 *
 * Thread: the loop's. */
#ifndef COMMON_HTTP_SERVER_INTERNAL_H
#define COMMON_HTTP_SERVER_INTERNAL_H

#include "common/http/certificate.h"
#include "common/http/session.h"
#include "common/net/tls_conn.h"

enum { HTTP_READ_BYTES = 64 << 10 };

/* The queues that a connection can stand in. */
enum http_queue {
    HTTP_QUEUE_ALL,
    HTTP_QUEUE_HALF_OPEN, /* without a request so far, the oldest first */
    HTTP_QUEUE_GREETING,  /* its bytes wait for a step of the handshake */
    HTTP_QUEUE_DUE,       /* for http_conn_flush */
    HTTP_QUEUE_MAX_
};

/* HANDSHAKE -> OPEN -> DRAINING -> LINGERING -> CLOSED. A plain connection begins OPEN, a refused
 * handshake goes on DRAINING, and each state leads to CLOSED. */
enum http_conn_state {
    HTTP_CONN_HANDSHAKE,
    HTTP_CONN_OPEN,
    HTTP_CONN_DRAINING,  /* the session is closed, and its last bytes are being sent */
    HTTP_CONN_LINGERING, /* they are; closing while the client sends would reset, and lose them */
    HTTP_CONN_CLOSED,
};

struct http_conn {
    struct http_session session; /* first: the session's pointer is the connection's */
    struct http_server *server;
    enum http_conn_state state;
    struct {
        struct http_conn *prev, *next; /* prev is NULL outside the queue */
    } queues[HTTP_QUEUE_MAX_];
    bool secure, reading, client_done, was_cut;
    uint16_t side_port;
    bool resets;                 /* closing the socket sends RST, also when the process is killed */
    int64_t state_ms, active_ms; /* since when it is in its state; its last read or write */
    int64_t rate_ms;             /* since when the rate of answers counts; -1: none waits */
    uint64_t rate_delivered;     /* what the client had got by then */
    uint64_t handed;             /* to libuv or the kernel */
    size_t held;                 /* its part of stats.answers_bytes */
    struct buffer greeting;      /* of the handshake, not looked at yet */
    struct buffer writing;       /* libuv has it; what follows gathers in tls.out */
    uv_write_t write;
    uv_tcp_t tcp;
    struct tls_conn tls; /* of a plain connection only `out` */
    char address[HTTP_ADDRESS_BYTES];
};

struct http_listener {
    uv_tcp_t tcp;
    struct http_server *server;
    bool secure;
    bool waiting;       /* a client waits for room among the half-open connections */
    uint16_t side_port; /* 0: it is of http_server_listen */
    struct http_listener *prev, *next;
};

/* RUNNING -> STOP_ASKED -> STOPPING -> CLOSING */
enum http_server_state {
    HTTP_SERVER_RUNNING,
    HTTP_SERVER_STOP_ASKED,
    HTTP_SERVER_STOPPING,
    HTTP_SERVER_CLOSING,
};

struct http_server {
    struct http_shared shared;
    uv_loop_t *loop;
    enum http_server_state state;
    struct http_certificate *certificate;
    struct http_listener *listeners;
    size_t listeners_count; /* of http_server_listen */
    bool crowded;           /* a listener may have a waiting client */
    bool is_cut;            /* by http_server_cut */
    bool has_cut_conns;     /* the first turn after the cut closes them */
    struct http_conn *queues[HTTP_QUEUE_MAX_];
    uv_idle_t turn; /* runs while something is due, behind the loop's reads */
    uv_timer_t ticker;
    unsigned tick_ms;
    unsigned handles; /* that libuv has not given back */
    int64_t stop_ms;  /* when the wait ends */
    int64_t grace_ms; /* after it, a stop ends idle connections and streams */
    void (*done)(void *data);
    uint8_t wire[HTTP_READ_BYTES], plain[HTTP_READ_BYTES];
};

/* Both do nothing when the connection is, or is not, in the queue already. */
void http_queue_put(struct http_conn *c, enum http_queue queue);
void http_queue_drop(struct http_conn *c, enum http_queue queue);
/* Asks for a turn. */
void http_server_wake(struct http_server *s);
/* libuv has given a handle back; the last one frees the server. */
void http_server_handle_closed(struct http_server *s);

/* Takes the listener's client. NULL when it is gone already or there is no memory; without memory
 * li->waiting stays set. */
struct http_conn *http_conn_accept(struct http_listener *li);
void http_conn_wake(struct http_session *session);
/* One step of the handshake, with the bytes that waited. */
void http_conn_greet(struct http_conn *c);
/* Sends what the session has to say. */
void http_conn_flush(struct http_conn *c);
void http_conn_tick(struct http_conn *c);
void http_conn_stop(struct http_conn *c);
/* At once. It calls the owner, so never from inside a callback of the owner. The memory stays until
 * the end of the loop's turn. */
void http_conn_close(struct http_conn *c);
/* The same, counted. */
void http_conn_refuse(struct http_conn *c, enum http_cause cause, const char *reason);

#endif
