/* POST requests with a bearer token, on a libuv loop, by libcurl. The response is gathered as it
 * comes, and the owner takes from it.
 *
 * They use HTTP/1.1, a connection each: an upload then has TCP's window and not a proxy's window
 * for one HTTP/2 stream. Redirects are not followed. https_proxy and no_proxy work as for curl.
 *
 * Thread: the loop's. */
#ifndef CLI_CLIENT_HTTPS_H
#define CLI_CLIENT_HTTPS_H

#include "common/buffer.h"
#include "proto/gateway_header.h"

#include <uv.h>

enum { HTTPS_CONNECTIONS_MAX = 64, HTTPS_ERROR_BYTES = 256, HTTPS_GET_BYTES_MAX = 64 << 10 };

struct https_target {
    const char *url;       /* https://HOST[:PORT][/PREFIX] */
    const char *token;     /* "": none */
    const char *ca;        /* a file; "": the system's CAs */
    const char *directory; /* of web.json, with a last slash, for known_gateways.h; may be NULL */
};

/* Which gateway a request goes to. All zeros means the target's URL. */
struct https_route {
    char address[GATEWAY_ADDRESS_BYTES]; /* HOST:PORT; empty: the URL's */
    bool has_own_name;   /* its certificate must cover `address` instead of the URL's host */
    unsigned connect_ms; /* not 0: a new connection is made, within this time */
};

enum https_failure {
    HTTPS_NO_FAILURE,
    HTTPS_BROKEN,    /* no connection, or it ended early */
    HTTPS_UNTRUSTED, /* the server's certificate */
    HTTPS_UNUSABLE,  /* the URL or the CA file */
};

/* Stored in its owner's memory. A zeroed post is not under way. */
struct https_post {
    /* Set by the owner. */
    struct buffer body;
    bool once; /* it must not reach a server twice */
    struct https_route route;

    bool sent;              /* some of it may have reached a server */
    unsigned status;        /* 0: the response has not begun */
    struct buffer received; /* of the response's body; the owner consumes it */
    struct buffer head;     /* its lines, each with a NUL */
    uint64_t received_bytes;
    bool ended, timed_out;
    enum https_failure failure;
    char error[HTTPS_ERROR_BYTES];
    void *easy, *connect_to;
};

struct https;

/* The target is copied. type: of all bodies. UNSUPPORTED without libcurl. */
struct status https_open(struct https **out, uv_loop_t *loop, const struct https_target *target,
                         const char *type, struct errmsg *msg);
/* moved comes from the loop when any post may have changed, and may start and close posts. */
void https_on_moved(struct https *h, void (*moved)(void *data), void *data);
/* No post may be under way. The memory goes when the loop has run. */
void https_close(struct https *h);

/* Gives another easy handle of libcurl the same rules for its connection. */
void https_connection_configure(void *c, const char *ca);
/* Then sets its URL, with `path` appended. Returns a list that must outlive the handle, for
 * curl_lib.slist_free_all; may be NULL. */
void *https_route_configure(void *c, const char *url, const char *path,
                            const struct https_route *route);

/* Replaces `out` with a small file that needs no token, and blocks meanwhile. ca is as in a target;
 * NULL verifies no certificate, so the caller must verify the file. DENIED: the certificate is not
 * trusted. UNSUPPORTED: there is no such file, or no libcurl. INVALID, UNAVAILABLE. */
struct status https_get(const char *url, const char *path, const char *ca, struct buffer *out,
                        struct errmsg *msg);

/* path: behind the target's URL. */
void https_post_start(struct https *h, struct https_post *p, const char *path);
/* A header of the response, borrowed until the next call; "": there is none. */
const char *https_post_header(const struct https_post *p, const char *name);
/* Bytes that have moved in either direction. */
uint64_t https_post_progress(const struct https_post *p);
/* Frees its buffers, and closes the connection of a post that has not ended. */
void https_post_close(struct https *h, struct https_post *p);

#endif
