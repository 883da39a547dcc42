#include "cli/exercise/web_load.h"

#include "cli/common/api_token.h"
#include "cli/exercise/probe.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/urls.h"
#include "cli/exercise/workload.h"
#include "common/check.h"
#include "common/mem.h"
#include "scheduler/backup/curl_lib.h"
#include "scheduler/backup/url_parts.h"

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    ANSWER_MS = 2000, /* for a request, so that a hanging instance does not stop the next ones */
    STREAM_US = 100000,
    FIRST_MS = 15000,
    TOKEN_SPARE_MS = 30 * 60 * 1000,
    LEAK_MS = 5000,
    HEAD_BYTES_MAX = 2048,
    STATUS_AT = sizeof "HTTP/1.1",
};

enum lane_kind { LANE_REQUESTS, LANE_EVENTS, LANE_SOCKET, LANES };

static const struct {
    const char *name, *line, *headers;
    long status;
} kinds[LANES] = {{"requests", "POST /", "Content-Length: 0\r\nConnection: close\r\n", 204},
                  {"event stream", "GET /events", "Connection: close\r\n", 200},
                  {"WebSocket", "GET /socket",
                   "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                   "Sec-WebSocket-Key: " PROBE_SOCKET_KEY "\r\n",
                   101}};

struct web_load_lane {
    struct web_load *load;
    enum lane_kind kind;
    pthread_t thread;
    uint64_t interval_us;
    pthread_mutex_t lock; /* of the samples, while the thread runs */
    struct samples samples;
    uint64_t cuts;
};

struct web_load {
    const struct exercise_trial *trial;
    struct client *client;
    const char *url, *scheme, *host;
    const struct trial_url *judged; /* `url`, if a step hits a gateway; else NULL */
    const char *ca;                 /* NULL: the system's CAs */
    char token[API_TOKEN_STRING_BYTES];
    atomic_bool stopping;
    struct web_load_lane lanes[LANES];
};

/* ---- Connections. libcurl resolves the name, and does TLS. ---- */

static bool say(CURL *easy, const char *text)
{
    size_t sent = 0;
    return curl_lib.easy_send(easy, text, strlen(text), &sent) == CURLE_OK && sent == strlen(text);
}

/* Returns the number of bytes, 0 if none came in time, and -1 at the end of the connection. */
static long hear(CURL *easy, char *out, size_t size, int within_ms)
{
    curl_socket_t fd = CURL_SOCKET_BAD;
    size_t got = 0;
    CURLcode code = curl_lib.easy_recv(easy, out, size, &got);
    (void)curl_lib.easy_getinfo(easy, CURLINFO_ACTIVESOCKET, &fd);
    while (code == CURLE_AGAIN &&
           poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, within_ms) > 0) {
        code = curl_lib.easy_recv(easy, out, size, &got);
    }
    return code == CURLE_AGAIN ? 0 : code == CURLE_OK && got > 0 ? (long)got : -1;
}

static struct status head_exchange(const struct web_load *w, enum lane_kind kind, CURL *easy,
                                   struct errmsg *msg)
{
    char head[HEAD_BYTES_MAX];
    (void)snprintf(head, sizeof head, "%s HTTP/1.1\r\nHost: %s\r\nSkep-Token: %s\r\n%s\r\n",
                   kinds[kind].line, w->host, w->token, kinds[kind].headers);
    const long size = say(easy, head) ? hear(easy, head, sizeof head - 1, ANSWER_MS) : -1;
    if (size <= (long)STATUS_AT) {
        return status_fail(msg, STATUS_TIMEOUT, "no response");
    }
    head[size] = '\0';
    const long status = strtol(head + STATUS_AT, nullptr, 10);
    return status == kinds[kind].status ? status_ok()
                                        : status_fail(msg, STATUS_FAILED, "status %ld", status);
}

/* Sends the lane's request, and reads the head of the response. UNAVAILABLE: no connection. */
static struct status request_open(const struct web_load *w, enum lane_kind kind, CURL **out,
                                  struct errmsg *msg)
{
    CURL *easy = mem_must(curl_lib.easy_init());
    (void)curl_lib.easy_setopt(easy, CURLOPT_URL, w->url);
    (void)curl_lib.easy_setopt(easy, CURLOPT_CONNECT_ONLY, 1L);
    (void)curl_lib.easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    (void)curl_lib.easy_setopt(easy, CURLOPT_HTTPPROXYTUNNEL, 1L);
    (void)curl_lib.easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, (long)ANSWER_MS);
    if (strcmp(w->scheme, "http") == 0) {
        (void)curl_lib.easy_setopt(easy, CURLOPT_PROXY, ""); /* It is on this machine. */
    } else if (w->ca != nullptr) {
        (void)curl_lib.easy_setopt(easy, CURLOPT_CAINFO, w->ca);
    }
    const CURLcode code = url_perform(w->judged, easy);
    const struct status s =
        code == CURLE_OK
            ? head_exchange(w, kind, easy, msg)
            : status_fail(
                  msg, code == CURLE_PEER_FAILED_VERIFICATION ? STATUS_DENIED : STATUS_UNAVAILABLE,
                  "%s", curl_lib.easy_strerror(code));
    *out = status_is_ok(s) && kind != LANE_REQUESTS ? easy : nullptr;
    if (*out == nullptr) {
        curl_lib.easy_cleanup(easy);
    }
    return s;
}

/* ---- The lanes' threads ---- */

/* Whether anything has arrived. Closes a stream that has ended. */
static bool stream_step(struct web_load_lane *l, CURL **easy)
{
    char data[HEAD_BYTES_MAX];
    const bool sent = l->kind != LANE_SOCKET || say(*easy, PROBE_FRAME);
    const long size = sent ? hear(*easy, data, sizeof data, 2 * STREAM_US / 1000) : -1;
    if (size < 0) {
        l->cuts++;
        curl_lib.easy_cleanup(*easy);
        *easy = nullptr;
    }
    return size > 0;
}

static bool sample_begin(struct web_load_lane *l)
{
    pthread_mutex_lock(&l->lock);
    const bool added = samples_add(&l->samples, trial_now_us(l->load->trial));
    pthread_mutex_unlock(&l->lock);
    return added;
}

static void *lane_run(void *data)
{
    struct web_load_lane *l = data;
    CURL *easy = nullptr;
    while (!atomic_load(&l->load->stopping) && sample_begin(l)) {
        struct sample *s = &l->samples.items[l->samples.count - 1];
        const bool ok = easy != nullptr
                            ? stream_step(l, &easy)
                            : status_is_ok(request_open(l->load, l->kind, &easy, nullptr));
        pthread_mutex_lock(&l->lock);
        s->succeeded = ok;
        s->failed = !ok;
        s->sent_us = s->planned_us;
        s->answered_us = trial_now_us(l->load->trial);
        pthread_mutex_unlock(&l->lock);
        if (s->answered_us < s->sent_us + l->interval_us) {
            (void)usleep((useconds_t)(s->sent_us + l->interval_us - s->answered_us));
        }
    }
    if (easy != nullptr) {
        curl_lib.easy_cleanup(easy);
    }
    return nullptr;
}

/* ---- Starting and finishing ---- */

/* The gateway learns of the function a moment after the deploy. Its certificate is from a public CA
 * or from the cluster's. */
static struct status first_request(struct web_load *w, struct cli *cli, struct errmsg *msg)
{
    const struct context *context = nullptr;
    const uint64_t until_us = trial_now_us(w->trial) + FIRST_MS * UINT64_C(1000);
    CURL *none;
    TRY(context_find(cli->contexts, cli->options.context, &context, msg));
    struct status s = request_open(w, LANE_REQUESTS, &none, msg);
    w->ca = s.code == STATUS_DENIED ? context->ca : nullptr;
    for (bool again = w->ca != nullptr;
         (again || s.code == STATUS_FAILED || s.code == STATUS_TIMEOUT) &&
         trial_now_us(w->trial) < until_us;
         again = false) {
        client_pause(w->client, STREAM_US / 1000);
        s = request_open(w, LANE_REQUESTS, &none, msg);
    }
    return status_prefix(msg, s, "%s", w->url);
}

static struct status web_prepare(struct web_load *w, struct cli *cli, struct exercise_trial *t,
                                 struct errmsg *msg)
{
    const struct api_token_wish wish = {.name = "",
                                        .role = "",
                                        .scope = "",
                                        .personal = true,
                                        .for_ms = TOKEN_SPARE_MS + exercise_length_ms(t->exercise)};
    TRY(curl_lib_load(msg));
    TRY(probe_web_deploy(cli, w->client, t, &w->url, msg));
    struct url_parts parts;
    TRY(url_parts_read(w->url, &parts, msg));
    w->scheme = trial_text(t, "%s", parts.scheme);
    w->host = trial_text(t, "%s", parts.authority);
    TRY(api_token_create(w->client, &wish, w->token, msg));
    return first_request(w, cli, msg);
}

static void web_free(struct web_load *w)
{
    mem_wipe(w->token, sizeof w->token);
    mem_free(w);
}

struct web_load *web_load_start(struct cli *cli, struct client *c, struct exercise_trial *t)
{
    const uint64_t rate_milli = t->exercise->load.web_milli;
    struct errmsg msg = {.text = ""};
    if (rate_milli == 0) {
        return nullptr;
    }
    struct web_load *w = mem_must(mem_zalloc(1, sizeof *w));
    w->trial = t;
    w->client = c;
    if (!status_is_ok(web_prepare(w, cli, t, &msg))) {
        trial_note(t, "No load went through a gateway: %s.", msg.text);
        t->without_gateway = true;
        web_free(w);
        return nullptr;
    }
    if (trial_has_kind(t, TARGET_GATEWAY)) {
        w->judged = urls_add(t, URL_OF_PROBE, w->url, "");
    }
    for (enum lane_kind kind = 0; kind < LANES; kind++) {
        struct web_load_lane *l = &w->lanes[kind];
        *l = (struct web_load_lane){.load = w,
                                    .kind = kind,
                                    .interval_us = kind == LANE_REQUESTS ? 1000000000 / rate_milli
                                                                         : STREAM_US};
        CHECK(pthread_mutex_init(&l->lock, nullptr) == 0);
        CHECK(pthread_create(&l->thread, nullptr, lane_run, l) == 0);
    }
    return w;
}

bool web_load_may_recover(struct web_load *w, struct span span)
{
    if (w == nullptr) {
        return false;
    }
    struct web_load_lane *l = &w->lanes[LANE_REQUESTS];
    pthread_mutex_lock(&l->lock);
    const bool may = subject_may_recover(
        &l->samples, span, w->trial->exercise->criteria[CRITERION_RTO], l->interval_us);
    pthread_mutex_unlock(&l->lock);
    return may;
}

void web_load_finish(struct web_load *w, struct exercise_trial *t)
{
    uint64_t cuts = 0, slots = 0;
    uint32_t on_daemons = 0;
    if (w == nullptr) {
        return;
    }
    for (size_t i = 0; i < t->steps_count; i++) {
        on_daemons |= step_hits_function(t->steps[i].step) ? 0 : STEP_BIT(i);
    }
    atomic_store(&w->stopping, true);
    for (struct web_load_lane *l = w->lanes; l < w->lanes + LANES; l++) {
        CHECK(pthread_join(l->thread, nullptr) == 0);
        pthread_mutex_destroy(&l->lock);
        if (l->kind == LANE_REQUESTS && w->judged != nullptr) {
            struct subject *of_url = url_subject_add(t, w->judged);
            subject_measure(of_url, t, &l->samples, l->interval_us);
            url_subject_explain(t, w->judged, of_url);
            samples_close(&l->samples);
            continue;
        }
        struct subject *s = workload_add(t, SUBJECT_GATEWAY, kinds[l->kind].name);
        s->hit = on_daemons;
        subject_measure(s, t, &l->samples, l->interval_us);
        if (l->kind == LANE_REQUESTS) {
            s->limit = t->exercise->criteria[CRITERION_RTO];
            s->is_strict = t->exercise->criteria[CRITERION_CUT].set;
        } else {
            s->failed = l->cuts; /* A pause is no failure of a stream. */
        }
        cuts += l->cuts;
        samples_close(&l->samples);
    }
    trial_measured(t, CRITERION_CUT, cuts);
    if (probe_web_slots(w->client, LEAK_MS, &slots)) {
        trial_measured(t, CRITERION_LEAKED, slots);
    }
    web_free(w);
}
