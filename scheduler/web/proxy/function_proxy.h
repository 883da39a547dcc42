/* Passes one HTTP request to a web function, as a call whose payload is the request, and relays the
 * response. The caller has decided which function the request is for, and who asks.
 *
 *     function_proxy_serve -> (the body arrives) -> call -> response or tunnel -> target.done
 *
 * A body that does not fit into the payload follows the call (function_upload.h).
 *
 * The function gets credit for more of its response only as the client takes it. A client that
 * leaves cancels the call. A call whose response is complete runs on, for work after the response.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_FUNCTION_PROXY_H
#define SCHEDULER_WEB_PROXY_FUNCTION_PROXY_H

#include "common/ids.h"
#include "scheduler/web/base/front.h"
#include "scheduler/web/proxy/function_headers.h"

/* The status in a report when the client left before any response. */
enum { FUNCTION_STATUS_GONE = 499 };

/* How a request ended, for metrics and the access log. Borrowed for the callback. */
struct function_report {
    const char *function;
    const struct http_request *http; /* its body is dropped */
    unsigned status;                 /* as sent to the client; 101 for a WebSocket */
    /* OK: the function's whole response; CANCELED: the client left */
    enum status_code code;
    const char *error;                   /* why the code is not OK; it may quote the function */
    struct id128 invocation;             /* zero: not known */
    uint64_t received_bytes, sent_bytes; /* of the bodies, or through the tunnel */
    /* from the request's head to the response's, and its end */
    uint64_t head_us, total_us;
};

/* The texts are copied. */
struct function_target {
    const char *function;   /* as the leader names it: "NAME" or "NAMESPACE/NAME" */
    const char *credential; /* what the leader is shown; NULL: skep-web's own certificate */
    /* Anybody may send the request. The credential is then not checked ahead of a large body, and
     * errors do not quote the function's own texts. */
    bool anonymous;
    /* A valid token that may not call the function gets 404. The function may then be "": no
     * function exists, and the request gets the same answers as if one did. */
    bool concealed;
    bool by_cookie;   /* the credential is from the cookie of a login (page_login.h) */
    bool affinity;    /* web.affinity */
    const char *link; /* not NULL: the request is a visit to the sandbox `hold` */
    struct id128 hold;
    struct function_header_rules headers;
    uint64_t idle_ms; /* without a byte in either direction, once the response has begun; 0: 60 s */
    /* Comes exactly once, possibly from inside function_proxy_serve. May be NULL. */
    void (*done)(void *data, const struct function_report *report);
    void *data;
};

/* The same for all functions of a namespace. A text without '/' counts as one of `default`. */
uint64_t function_namespace_hash(const char *function);

/* Anonymous clients count apart, so that they cannot stop the namespace's own users. */
static inline uint64_t function_body_holder(const char *function, bool anonymous)
{
    return function_namespace_hash(function) + anonymous;
}

/* Takes the request over, from on_head or at any later time: it sets r->data and r->handler, so no
 * callback of http_config comes for the request any more. From on_head, the body's memory counts
 * for the function's namespace, or a large one by its token (body_holders.h). Every failure is
 * answered. */
void function_proxy_serve(struct front *f, struct http_request *r,
                          const struct function_target *target);

/* Cancels the calls that outlive their requests. Between the server's stop and upstream_close. */
void function_proxy_close(struct front *f);

#endif
