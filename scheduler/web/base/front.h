/* What all requests of a gateway share, both those to the API and those to functions.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_BASE_FRONT_H
#define SCHEDULER_WEB_BASE_FRONT_H

#include "common/function/web_address.h"
#include "common/http/http.h"
#include "common/pki/identity.h"
#include "common/pki/token_form.h"
#include "scheduler/web/base/json_out.h"
#include "scheduler/web/upstream/upload_turns.h"
#include "scheduler/web/upstream/upstream.h"

#define ROUTE_ROOT "/api/v1"

enum {
    UNJUDGED_BODY_BYTES_MAX = 16 << 10, /* go to the leader with a token that may be false */
};

enum { FUNCTION_PROXY_BUCKETS = 1024 };

/* What all proxied requests share. All zeros: there is none. */
struct function_proxy {
    struct proxied *all;
    /* Requests whose client is connected, by the hashes of their function and its namespace. */
    uint32_t open, by_function[FUNCTION_PROXY_BUCKETS], by_namespace[FUNCTION_PROXY_BUCKETS];
    struct buffer bytes, text; /* scratch, within one callback */
};

struct front {
    uv_loop_t *loop;
    struct upstream *upstream;
    struct http_server *http;
    const char *name;
    const struct identity *identity; /* of the certificate from the cluster's CA */
    char *const *ca;                 /* that CA's certificates, in PEM */
    int64_t http_expiry_s;           /* Unix time at which http.certificate expires; 0: not set */
    /* Of `skep dashboard`: the one token that is let in, to speak by our own certificate. NULL:
     * each token goes to the leader. */
    const char *own_token;
    const char *context;         /* the name of its context; NULL without own_token */
    struct endpoints *endpoints; /* NULL for `skep dashboard`, which serves no function */
    struct json_out openapi;
    struct feed *feeds;       /* serve_events.c */
    struct exchange *waiting; /* for the ends of invocations */
    struct function_proxy proxy;
    struct upload_turns uploads;
    bool stopping;
};

#endif
