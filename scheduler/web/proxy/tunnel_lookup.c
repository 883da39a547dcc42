#include "scheduler/web/proxy/tunnel_lookup.h"

#include "common/hash.h"
#include "common/mem.h"
#include "proto/public_caller.h"
#include "proto/sandbox_link.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/proxy/function_affinity.h"
#include "scheduler/web/proxy/function_upload.h"
#include "scheduler/web/upstream/upstream.h"
#include "scheduler/web/upstream/verdict.h"

#include <stdio.h>

enum { UPLOAD_IDLE_MS = 60 * 1000 }; /* until the proxy sets its own */

struct tunnel_lookup {
    struct front *front;
    struct http_request *http;
    struct upstream_request upstream_request;
    bool behind_proxy;
    tunnel_found *found;
};

static void refuse(struct http_request *r, enum status_code code, const char *text)
{
    problem_respond(r, &(struct problem){.verdict = {.code = code, .text = text}});
}

static bool link_take(struct bytes output, char out[SANDBOX_LINK_BYTES])
{
    struct sandbox_link unused;
    if (output.size == 0 || output.size >= SANDBOX_LINK_BYTES) {
        return false;
    }
    (void)snprintf(out, SANDBOX_LINK_BYTES, "%.*s", (int)output.size, (const char *)output.data);
    return sandbox_link_parse(out, &unused);
}

static void on_answer(struct upstream_request *e, const struct message *m)
{
    struct tunnel_lookup *l = e->data;
    const struct verdict v = verdict_of(m, MESSAGE_CALL_REPLY);
    char link[SANDBOX_LINK_BYTES];
    if (v.code == STATUS_OK && link_take(m->call_reply.output, link)) {
        l->found(l->front, l->http, link, l->behind_proxy);
    } else if (v.code == STATUS_DENIED) {
        refuse(l->http, STATUS_DENIED, "this tunnel does not exist, or its sandbox has ended");
    } else {
        refuse(l->http, STATUS_UNAVAILABLE, "the sandbox cannot be reached; try again");
    }
    mem_free(l);
}

static void on_body(struct http_request *r)
{
    (void)r; /* It waits in the request. */
}

static void on_gone(struct http_request *r)
{
    struct tunnel_lookup *l = r->data;
    upstream_request_cancel(&l->upstream_request);
    mem_free(l);
}

void tunnel_lookup_start(struct front *f, struct http_request *r, const struct sandbox_tunnel *t,
                         bool behind_proxy, tunnel_found *found)
{
    static const struct http_handler handler = {
        .on_request = on_body, .on_upload = on_body, .on_gone = on_gone};
    struct tunnel_lookup *l = mem_alloc(sizeof *l);
    if (l == nullptr) {
        refuse(r, STATUS_NOMEM, "out of memory");
        return;
    }
    /* The sandbox's namespace is not known yet, and the namespace default always exists. The lookup
     * counts for its client and its tunnel instead of this credential. */
    const uint64_t client = function_affinity_client(r, behind_proxy);
    const char *credential =
        f->own_token != nullptr ? nullptr : PUBLIC_CREDENTIAL NAMESPACE_DEFAULT;
    *l = (struct tunnel_lookup){.front = f,
                                .http = r,
                                .upstream_request = {.credential = credential,
                                                     .retries = 1,
                                                     .client = client,
                                                     .answered = on_answer,
                                                     .data = l},
                                .behind_proxy = behind_proxy,
                                .found = found};
    r->data = l;
    r->handler = &handler;
    r->body_bytes_max = SANDBOX_BODY_BYTES_MAX;
    r->body_holder = hash_fnv1a(HASH_FNV1A, &t->hold, sizeof t->hold);
    function_upload_allow(r, UPLOAD_IDLE_MS);

    char label[SANDBOX_TUNNEL_BYTES];
    struct errmsg msg;
    sandbox_tunnel_format(t, label);
    const struct message m = {.type = MESSAGE_CALL,
                              .call = {.function = "", .hold = t->hold, .link = label}};
    const struct status s = upstream_request_start(f->upstream, &l->upstream_request, &m, &msg);
    if (!status_is_ok(s)) {
        refuse(r, s.code, msg.text);
        mem_free(l);
    }
}
