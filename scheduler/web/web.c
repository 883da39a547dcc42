#include "scheduler/web/web.h"

#include "common/check.h"
#include "common/dates.h"
#include "common/injector/injector.h"
#include "common/join/certificate.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "scheduler/web/api/router.h"
#include "scheduler/web/proxy/endpoints.h"

#include <signal.h>
#include <sys/param.h>
#include <time.h>

enum {
    SIGNALS = 3,
    LOOK_MS = 1000, /* at the certificate's age, and at the schedulers */
    RENEW_AGAIN_S = 60,
    LONELY_LOOKS = 10,              /* without a scheduler, between two warnings */
    EXPIRY_WARN_S = 14 * 24 * 3600, /* before http.certificate expires */
    EXPIRY_WARN_AGAIN_S = 3600,
};

struct web {
    struct front front; /* first: the server's callbacks get it */
    const struct web_plan *plan;
    struct certificate certificate;
    struct endpoints endpoints;
    struct injector *injector; /* NULL: it is no gateway of the cluster, or it stops */
    uint64_t shown_stamp;      /* of the files of http.certificate and http.key */
    uv_signal_t signals[SIGNALS];
    uv_timer_t look;
    uint64_t stop_end_ms; /* 0 until a signal stops the gateway */
    unsigned lonely_looks;
    struct upstream_request renewal; /* its turn counts the schedulers that have not signed */
    char *renewal_key;
    int64_t renew_at_s;
    int64_t expiry_warn_at_s;
};

static int64_t now_s(void)
{
    return (int64_t)time(nullptr);
}

/* ---- Certificates ---- */

/* Skep does not renew http.certificate. */
static void expiry_warn(struct web *w)
{
    int64_t end_s = w->front.http_expiry_s;
    if (end_s <= 0 || end_s - now_s() > EXPIRY_WARN_S || now_s() < w->expiry_warn_at_s) {
        return;
    }
    char date[DATE_STRING_BYTES];
    date_format((uint64_t)end_s * 1000, date);
    w->expiry_warn_at_s = now_s() + EXPIRY_WARN_AGAIN_S;
    LOG_WARN(end_s < now_s() ? "http.certificate has expired: replace it"
                             : "http.certificate expires soon: replace it",
             LOG_STR("path", w->plan->config->http_certificate), LOG_STR("expires", date));
}

/* What clients are shown: the files that the configuration names, else the certificate that the
 * leader has signed for them, and without that our identity. */
static struct status shown_load(struct web *w, struct errmsg *msg)
{
    const struct web_config *c = w->plan->config;
    if (c->http_certificate == nullptr) {
        return signed_certificates_have_main(&w->endpoints.signed_by_ca)
                   ? status_ok()
                   : http_server_certificate_put(w->front.http, w->certificate.cert,
                                                 w->certificate.key, msg);
    }
    char *chain = nullptr, *key = nullptr;
    w->shown_stamp = certificate_files_stamp(c->http_certificate, c->http_key);
    struct status s = pki_read(c->http_certificate, false, &chain, msg);
    s = status_is_ok(s) ? pki_read(c->http_key, true, &key, msg) : s;
    s = status_is_ok(s) ? http_server_certificate_put(w->front.http, chain, key, msg) : s;
    mem_free(chain);
    pki_key_free(key);
    if (status_is_ok(s)) {
        w->front.http_expiry_s = http_server_certificate_expiry_s(w->front.http);
        w->expiry_warn_at_s = 0;
        expiry_warn(w);
    }
    return status_prefix(msg, s, "http.certificate, http.key");
}

static void shown_reload(struct web *w)
{
    struct errmsg msg = {.text = ""};
    if (status_is_ok(shown_load(w, &msg))) {
        LOG_INFO("certificate read again");
        endpoints_certificate_changed(&w->endpoints);
    } else {
        LOG_ERROR("certificate not read again; the one before stays", LOG_STR("why", msg.text));
    }
}

static struct status renewal_take(struct web *w, const struct message *answer, struct errmsg *msg)
{
    char *key = w->renewal_key;
    w->renewal_key = nullptr;
    TRY(certificate_answer(&w->certificate, answer, key, now_s(), msg));
    const struct tls_identity own = certificate_tls(&w->certificate);
    TRY(upstream_renew(w->front.upstream, &own, msg));
    return w->plan->config->http_certificate == nullptr ? shown_load(w, msg) : status_ok();
}

/* Not every scheduler can sign: after a refusal the next is asked, each once without a pause. */
static void on_renewed(struct upstream_request *e, const struct message *answer)
{
    struct web *w = e->data;
    struct errmsg msg = {.text = ""};
    struct status s = renewal_take(w, answer, &msg);
    int64_t expires_s = w->certificate.identity.not_after_s - now_s();
    /* One of a minute is due from its first moment, since certificates are dated back. */
    w->renew_at_s =
        now_s() + (expires_s > 0 && expires_s / 3 < RENEW_AGAIN_S ? expires_s / 3 : RENEW_AGAIN_S);
    if (status_is_ok(s)) {
        e->turn = 0;
        LOG_INFO("certificate renewed", LOG_INT("expires_s", expires_s));
    } else if (++e->turn % (w->plan->config->schedulers_count + 1) != 0) {
        w->renew_at_s = 0;
    } else {
        LOG_ERROR("certificate not renewed", LOG_STR("why", msg.text),
                  LOG_INT("expires_s", expires_s));
    }
}

static void renewal_ask(struct web *w)
{
    char *csr = nullptr;
    struct errmsg msg = {.text = ""};
    struct status s = pki_request_create(&csr, &w->renewal_key, &msg);
    const struct message m = {.type = MESSAGE_RENEW, .renew = {.csr = csr}};
    s = status_is_ok(s) ? upstream_request_start(w->front.upstream, &w->renewal, &m, &msg) : s;
    mem_free(csr);
    if (!status_is_ok(s)) {
        pki_key_free(w->renewal_key);
        w->renewal_key = nullptr;
        w->renew_at_s = now_s() + RENEW_AGAIN_S;
        LOG_ERROR("certificate renewal cannot be asked for", LOG_STR("why", msg.text));
    }
}

static void on_look(uv_timer_t *timer)
{
    struct web *w = timer->data;
    if (w->plan->own_token != nullptr && now_s() > w->certificate.identity.not_after_s) {
        static const char why[] = "the certificate of this skep dashboard has expired: restart it "
                                  "with a valid certificate";
        LOG_WARN(why);
        CHECK(uv_timer_stop(timer) == 0);
        upstream_expire(w->front.upstream, why);
        return;
    }
    const struct web_config *c = w->plan->config;
    if (c->http_certificate != nullptr && w->front.http != nullptr &&
        certificate_files_stamp(c->http_certificate, c->http_key) != w->shown_stamp) {
        shown_reload(w);
    }
    if (w->front.endpoints != nullptr && w->front.http != nullptr) {
        endpoints_look(w->front.endpoints);
    }
    expiry_warn(w);
    const char *obstacle = upstream_obstacle(w->front.upstream);
    w->lonely_looks = obstacle == nullptr ? 0 : w->lonely_looks + 1;
    if (w->lonely_looks % LONELY_LOOKS == LONELY_LOOKS - 1) {
        LOG_WARN("no scheduler is connected", LOG_STR("why", obstacle));
    }
    if (obstacle == nullptr && w->plan->own_token == nullptr && w->renewal_key == nullptr &&
        now_s() >= w->renew_at_s && certificate_due(&w->certificate, now_s())) {
        renewal_ask(w);
    }
}

/* ---- The faults of exercises ---- */

static void on_cut_clients(void *data, bool is_cut)
{
    const struct web *w = data;
    http_server_cut(w->front.http, is_cut);
}

static void faults_open(struct web *w)
{
    const struct web_config *c = w->plan->config;
    const struct injector_config config = {.allow = c->drill.allow,
                                           .file = c->drill.file,
                                           .data = c->data,
                                           .cut_clients = on_cut_clients,
                                           .owner = w};
    w->injector = mem_must(injector_new(w->front.loop, &config));
    upstream_obey_drills(w->front.upstream, w->injector);
}

static void faults_close(struct web *w)
{
    if (w->injector != nullptr) {
        upstream_obey_drills(w->front.upstream, nullptr);
        injector_close(w->injector);
        w->injector = nullptr;
    }
}

/* ---- Stopping ---- */

static void on_stopped(void *data);

static void on_stop_look(uv_timer_t *timer)
{
    on_stopped(timer->data);
}

/* The calls of functions get as much time as the requests of clients. */
static void on_stopped(void *data)
{
    enum { STOP_LOOK_MS = 50 };
    struct web *w = data;
    w->front.http = nullptr;
    upstream_request_cancel(&w->renewal);
    if (uv_now(w->front.loop) < w->stop_end_ms && !upstream_drain_agent_calls(w->front.upstream)) {
        CHECK(uv_timer_start(&w->look, on_stop_look, STOP_LOOK_MS, 0) == 0);
        return;
    }
    function_proxy_close(&w->front);
    endpoints_close(&w->endpoints);
    if (w->front.upstream != nullptr) {
        upstream_close(w->front.upstream);
    }
    uv_close((uv_handle_t *)&w->look, nullptr);
    for (size_t i = 0; i < SIGNALS; i++) {
        uv_close((uv_handle_t *)&w->signals[i], nullptr);
    }
}

static void on_signal(uv_signal_t *signal, int number)
{
    struct web *w = signal->data;
    if (number != SIGHUP || w->plan->own_token != nullptr) {
        LOG_INFO("stopping", LOG_INT("signal", number));
        faults_close(w);
        /* A second signal ends the wait. */
        w->stop_end_ms = uv_now(w->front.loop) +
                         (w->stop_end_ms == 0 ? w->plan->config->http_shutdown_timeout_ms : 0);
        if (w->front.http != nullptr) {
            (void)upstream_drain_agent_calls(w->front.upstream);
            http_server_stop(w->front.http, on_stopped);
            exchanges_hurry(&w->front);
        }
    } else if (w->front.http != nullptr) {
        shown_reload(w);
    }
}

/* ---- Starting ---- */

static void handles_start(struct web *w)
{
    static const int numbers[SIGNALS] = {SIGTERM, SIGINT, SIGHUP};
    for (size_t i = 0; i < SIGNALS; i++) {
        CHECK(uv_signal_init(w->front.loop, &w->signals[i]) == 0);
        w->signals[i].data = w;
        CHECK(uv_signal_start(&w->signals[i], on_signal, numbers[i]) == 0);
    }
    CHECK(uv_timer_init(w->front.loop, &w->look) == 0);
    w->look.data = w;
}

static void on_addressed(void *data, const char *address)
{
    struct web *w = data;
    w->endpoints.gateway.router = address;
    if (w->front.http != nullptr) {
        route_follower_announce(&w->endpoints.follower);
    }
}

static struct status serving_start(struct web *w, struct errmsg *msg)
{
    const struct web_config *c = w->plan->config;
    bool plain = w->plan->own_token != nullptr;
    const struct identity expect = {
        .cluster = c->cluster, .role = plain ? ROLE_USER : ROLE_WEB, .name = c->name};
    uint16_t port = 0;
    TRY(certificate_open(&w->certificate, &c->identity, &expect, now_s(), msg));
    if (!plain) {
        TRY(shown_load(w, msg));
    }
    TRY(http_server_listen(w->front.http, c->http_listen, plain ? HTTP_PLAIN : HTTP_TLS, &port,
                           msg));
    const struct tls_identity own = certificate_tls(&w->certificate);
    TRY(upstream_open(&w->front.upstream, w->front.loop, &own, c->schedulers, c->schedulers_count,
                      msg));
    if (w->plan->preview == nullptr) {
        upstream_watch_leader(w->front.upstream);
    }
    if (!plain) {
        faults_open(w);
    }
    if (!plain && !c->relay) {
        TRY(upstream_route(w->front.upstream, &own,
                           &(struct upstream_routing){c->listen, c->advertise, on_addressed, w},
                           msg));
    }
    if (!plain || w->plan->preview != nullptr) {
        w->endpoints =
            (struct endpoints){.front = &w->front, .config = c, .ca_pem = &w->certificate.ca};
        w->front.endpoints = &w->endpoints;
        TRY(plain ? endpoints_preview(&w->endpoints, w->plan->preview)
                  : endpoints_start(&w->endpoints, port, msg));
    }
    CHECK(uv_timer_start(&w->look, on_look, LOOK_MS, LOOK_MS) == 0);
    return w->plan->listening(w->plan->data, port, (uint16_t)w->endpoints.gateway.local_port, msg);
}

struct status web_run(const struct web_plan *plan, struct errmsg *msg)
{
    static uv_loop_t loop; /* Threads of the links may wake it until the very end. */
    if (uv_loop_init(&loop) != 0) {
        return status_fail(msg, STATUS_IO, "cannot create the event loop");
    }
    struct web w = {.front = {.loop = &loop,
                              .name = plan->config->name.text,
                              .identity = &w.certificate.identity,
                              .ca = &w.certificate.ca,
                              .own_token = plan->own_token,
                              .context = plan->context},
                    .plan = plan,
                    .renewal = {.answered = on_renewed, .data = &w}};
    struct http_config http = router_config(&w.front);
    /* To the server, 0 means its default. */
    http.limits.stop_ms = (unsigned)MAX(plan->config->http_shutdown_timeout_ms, 1);
    TRY(status_prefix(msg, http_server_new(&loop, &http, &w.front.http), "HTTP server"));
    handles_start(&w);
    struct status s = serving_start(&w, msg);
    if (!status_is_ok(s)) {
        faults_close(&w);
        http_server_stop(w.front.http, on_stopped);
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
    pki_key_free(w.renewal_key);
    certificate_close(&w.certificate);
    json_out_close(&w.front.openapi);
    return s;
}
