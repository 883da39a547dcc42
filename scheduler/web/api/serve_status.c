/* The cluster's name, and which schedulers this skep-web reaches. It needs no leader, so that the
 * dashboard can say why nothing else answers.
 *
 * A stranger gets the name, which is in every certificate, and what /healthz reports. The
 * schedulers' names and addresses need a token, which any scheduler can confirm. */
#include "scheduler/web/api/serve.h"

#include "scheduler/web/proxy/endpoints.h"

enum { TOKEN_CHECK_MS = 500 };

static void schedulers_write(struct json_out *o, const struct upstream_view *all, size_t count)
{
    json_out_begin(o, "schedulers", '[');
    for (const struct upstream_view *s = all; s < all + count; s++) {
        json_out_begin(o, nullptr, '{');
        json_out_text(o, "name", s->name);
        json_out_text(o, "address", s->address);
        json_out_bool(o, "connected", s->connected);
        json_out_bool(o, "answers", s->answers);
        json_out_bool(o, "leader", s->leads);
        json_out_end(o, '}');
    }
    json_out_end(o, ']');
}

static void status_answer(struct exchange *x, bool trusted)
{
    struct upstream_view all[UPSTREAM_SCHEDULERS_MAX];
    const size_t count = upstream_views(x->front->upstream, all);
    const char *leader = nullptr;
    bool answers = false;
    for (size_t i = 0; i < count; i++) {
        leader = all[i].leads ? all[i].name : leader;
        answers = answers || all[i].answers;
    }
    json_out_begin(&x->json, nullptr, '{');
    json_out_text(&x->json, "cluster", x->front->identity->cluster.text);
    json_out_text(&x->json, "state",
                  leader != nullptr ? "ok"
                  : answers         ? "no_leader"
                                    : "unreachable");
    if (x->front->endpoints != nullptr && x->front->endpoints->follower.login_url[0] != '\0') {
        json_out_text(&x->json, "login_url", x->front->endpoints->follower.login_url);
    }
    if (trusted && x->front->context != nullptr) {
        json_out_text(&x->json, "context", x->front->context);
    }
    if (trusted) {
        json_out_text(&x->json, "leader", leader != nullptr ? leader : "");
        schedulers_write(&x->json, all, count);
    }
    json_out_end(&x->json, '}');
    exchange_json(x, nullptr, 0);
}

static void on_checked(struct upstream_request *r, const struct message *m)
{
    status_answer(r->data, verdict_of(m, MESSAGE_REPLY).code == STATUS_OK);
}

static void on_unchecked(struct exchange *x)
{
    status_answer(x, false);
}

void serve_status(struct exchange *x)
{
    struct upstream_request *r = &x->upstream_request;
    const struct message check = {.type = MESSAGE_FORWARD, .forward = {.credential = x->token}};
    struct errmsg msg;
    r->turn = 1; /* Its answer says nothing about who leads. */
    r->answered = on_checked;
    if (x->token[0] == '\0' || x->front->own_token != nullptr) {
        status_answer(x, x->token[0] != '\0');
    } else if (upstream_obstacle(x->front->upstream) != nullptr ||
               !status_is_ok(upstream_request_start(x->front->upstream, r, &check, &msg))) {
        status_answer(x, false);
    } else {
        exchange_after(x, TOKEN_CHECK_MS, on_unchecked);
    }
}
