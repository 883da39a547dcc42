#include "cli/exercise/url_load.h"

#include "cli/client/https.h"
#include "cli/common/api_token.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/urls.h"
#include "common/check.h"
#include "common/mem.h"
#include "proto/probe.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    LANES_MAX = 16,
    CONNECT_MS = 2000, /* for each address */
    ANSWER_MS = 4000,
    INTERVAL_US = 250000,
    CLIENT_MS = 20000, /* above the time in which a client leaves a silent gateway */
    TOKEN_SPARE_MS = 30 * 60 * 1000,
    URL_BYTES = 1024,
};

struct url_load_lane {
    struct url_load *load;
    const struct trial_url *url;
    struct client *client; /* of URL_OF_CLIENTS */
    const char *ca;        /* NULL: the system's CAs */
    const char *excuse;    /* why it was not served before the fault; NULL: it was */
    pthread_t thread;
    pthread_mutex_t lock; /* of the samples, while the thread runs */
    struct samples samples;
};

struct url_load {
    const struct exercise_trial *trial;
    char token[API_TOKEN_STRING_BYTES];
    atomic_bool stopping;
    struct url_load_lane lanes[LANES_MAX];
    size_t count;
};

/* ---- One visit ---- */

static size_t body_drop(const char *, size_t size, size_t count, void *)
{
    return size * count;
}

static CURLcode visit(const struct trial_url *u, const char *ca)
{
    const bool only_connects = u->kind == URL_OF_FUNCTION;
    char url[URL_BYTES];
    (void)snprintf(url, sizeof url, "%s%s", u->url, only_connects ? "" : "/healthz");
    CURL *easy = mem_must(curl_lib.easy_init());
    (void)curl_lib.easy_setopt(easy, CURLOPT_URL, url);
    (void)curl_lib.easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl_lib.easy_setopt(easy, CURLOPT_CONNECT_ONLY, (long)only_connects);
    (void)curl_lib.easy_setopt(easy, CURLOPT_HTTPPROXYTUNNEL, 1L);
    (void)curl_lib.easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(easy, CURLOPT_FAILONERROR, 1L);
    (void)curl_lib.easy_setopt(easy, CURLOPT_WRITEFUNCTION, body_drop);
    (void)curl_lib.easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_MS);
    (void)curl_lib.easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)ANSWER_MS);
    if (ca != nullptr) {
        (void)curl_lib.easy_setopt(easy, CURLOPT_CAINFO, ca);
    }
    const CURLcode code = url_perform(u, easy);
    curl_lib.easy_cleanup(easy);
    return code;
}

/* The certificate is from the cluster's CA, or else from a public one. Sets *ca accordingly. */
static CURLcode visit_first(const struct trial_url *u, const char **ca)
{
    const CURLcode code = visit(u, *ca);
    if (code != CURLE_PEER_FAILED_VERIFICATION) {
        return code;
    }
    *ca = nullptr;
    return visit(u, nullptr);
}

void url_load_guard(struct exercise_trial *t, const char *ca)
{
    if (!trial_has_kind(t, TARGET_GATEWAY)) {
        return;
    }
    const struct trial_url *u = urls_find(t, URL_OF_INVITATIONS);
    struct errmsg msg = {.text = "the leader knows no URL of a gateway"};
    if (u == nullptr || !status_is_ok(curl_lib_load(&msg))) {
        trial_guard(t, "url", "serves this machine", msg.text, false);
        return;
    }
    const CURLcode code = visit_first(u, &ca);
    const bool ok = code == CURLE_OK;
    trial_guard(t, "url", "serves this machine",
                ok ? u->url : trial_text(t, "%s: %s", u->url, curl_lib.easy_strerror(code)), ok);
}

/* ---- The lanes' threads ---- */

static struct status client_visit(struct client *c, struct errmsg *msg)
{
    const struct message m = {.type = MESSAGE_QUERY, .query = {.what = "whoami", .name = ""}};
    return client_tell(c, &m, CLIENT_MS, msg);
}

static bool lane_visit(const struct url_load_lane *l)
{
    struct errmsg msg = {.text = ""};
    return l->client != nullptr ? status_is_ok(client_visit(l->client, &msg))
                                : visit(l->url, l->ca) == CURLE_OK;
}

static bool sample_begin(struct url_load_lane *l)
{
    pthread_mutex_lock(&l->lock);
    const bool added = samples_add(&l->samples, trial_now_us(l->load->trial));
    pthread_mutex_unlock(&l->lock);
    return added;
}

static void *lane_run(void *data)
{
    struct url_load_lane *l = data;
    while (!atomic_load(&l->load->stopping) && sample_begin(l)) {
        const bool ok = lane_visit(l);
        struct sample *s = &l->samples.items[l->samples.count - 1];
        pthread_mutex_lock(&l->lock);
        s->succeeded = ok;
        s->failed = !ok;
        s->sent_us = s->planned_us;
        s->answered_us = trial_now_us(l->load->trial);
        pthread_mutex_unlock(&l->lock);
        if (s->answered_us < s->sent_us + INTERVAL_US) {
            (void)usleep((useconds_t)(s->sent_us + INTERVAL_US - s->answered_us));
        }
    }
    return nullptr;
}

/* ---- Starting and finishing ---- */

static void lane_add(struct url_load *w, struct exercise_trial *t, const struct trial_url *u,
                     const char *ca)
{
    if (w->count == LANES_MAX) {
        trial_note(t, "%s was not visited: a run takes at most %d URLs.", u->url, LANES_MAX);
        return;
    }
    struct url_load_lane *l = &w->lanes[w->count++];
    *l = (struct url_load_lane){.load = w, .url = u, .ca = ca};
    const CURLcode code = visit_first(u, &l->ca);
    if (code != CURLE_OK) {
        l->excuse = trial_text(t, "it failed before the fault: %s", curl_lib.easy_strerror(code));
    }
}

/* The client begins at the URL of invitations, and keeps what it learns only in memory. */
static struct status client_lane_add(struct url_load *w, struct exercise_trial *t, struct client *c,
                                     struct errmsg *msg)
{
    static const struct trial_url any = {.kind = URL_OF_CLIENTS,
                                         .url = "any gateway",
                                         .addresses = "",
                                         .gateways = "",
                                         .neighbors = ""};
    const struct url_load_lane *invitations = &w->lanes[0];
    const struct api_token_wish wish = {.name = "",
                                        .role = "",
                                        .scope = "",
                                        .personal = true,
                                        .for_ms = TOKEN_SPARE_MS + exercise_length_ms(t->exercise)};
    const struct https_target target = {.url = invitations->url->url,
                                        .token = w->token,
                                        .ca = invitations->ca != nullptr ? invitations->ca : ""};
    struct client *client = nullptr;
    TRY(api_token_create(c, &wish, w->token, msg));
    TRY(client_open_gateway(&client, &target, msg));
    w->lanes[w->count++] = (struct url_load_lane){.load = w, .url = &any, .client = client};
    return client_visit(client, msg);
}

/* The web probe's requests speak for the default hosts and the ports of all functions. */
static bool is_like_probe(struct exercise_trial *t, const struct trial_url *u)
{
    const struct trial_url *probe = urls_find(t, URL_OF_PROBE);
    if (probe == nullptr) {
        return false;
    }
    const char *host = url_host(t, u->url), *probes = url_host(t, probe->url);
    const bool has_domain = strncmp(probes, PROBE_WEB_LABEL ".", sizeof PROBE_WEB_LABEL) == 0;
    return has_domain ? strcmp(host + strcspn(host, "."), probes + strlen(PROBE_WEB_LABEL)) == 0
                      : strcmp(host, probes) == 0;
}

static void lanes_add(struct url_load *w, struct exercise_trial *t, struct client *c,
                      const char *ca)
{
    const struct trial_url *invitations = urls_find(t, URL_OF_INVITATIONS);
    struct errmsg msg = {.text = ""};
    lane_add(w, t, invitations, ca);
    if (w->lanes[0].excuse != nullptr) {
        trial_decide(t, VERDICT_NOT_MEASURED, "%s: %s", invitations->url, w->lanes[0].excuse);
    } else if (!status_is_ok(client_lane_add(w, t, c, &msg))) {
        trial_decide(t, VERDICT_NOT_MEASURED, "a client cannot use %s: %s", invitations->url,
                     msg.text);
    }
    for (const struct trial_url *u = t->urls; u != nullptr; u = u->next) {
        const bool is_earlier_link = u->kind == URL_OF_GATEWAY &&
                                     trial_has_target(t, TARGET_GATEWAY, u->owner) &&
                                     strcmp(u->url, invitations->url) != 0;
        if (is_earlier_link || (u->kind == URL_OF_FUNCTION && !is_like_probe(t, u))) {
            lane_add(w, t, u, ca);
        }
    }
}

struct url_load *url_load_start(struct exercise_trial *t, struct client *c, const char *ca)
{
    if (!trial_has_kind(t, TARGET_GATEWAY)) {
        return nullptr;
    }
    struct url_load *w = mem_must(mem_zalloc(1, sizeof *w));
    w->trial = t;
    lanes_add(w, t, c, ca);
    for (struct url_load_lane *l = w->lanes; l < w->lanes + w->count; l++) {
        CHECK(pthread_mutex_init(&l->lock, nullptr) == 0);
        CHECK(pthread_create(&l->thread, nullptr, lane_run, l) == 0);
    }
    return w;
}

bool url_load_may_recover(struct url_load *w, struct span span)
{
    bool may = false;
    for (size_t i = 0; w != nullptr && i < w->count && !may; i++) {
        struct url_load_lane *l = &w->lanes[i];
        if (l->excuse == nullptr && l->url->kind != URL_OF_GATEWAY) {
            pthread_mutex_lock(&l->lock);
            may = subject_may_recover(&l->samples, span,
                                      w->trial->exercise->criteria[CRITERION_RTO], INTERVAL_US);
            pthread_mutex_unlock(&l->lock);
        }
    }
    return may;
}

void url_load_finish(struct url_load *w, struct exercise_trial *t)
{
    if (w == nullptr) {
        return;
    }
    atomic_store(&w->stopping, true);
    for (struct url_load_lane *l = w->lanes; l < w->lanes + w->count; l++) {
        CHECK(pthread_join(l->thread, nullptr) == 0);
        pthread_mutex_destroy(&l->lock);
        struct subject *s = url_subject_add(t, l->url);
        s->excuse = l->excuse;
        subject_measure(s, t, &l->samples, INTERVAL_US);
        url_subject_explain(t, l->url, s);
        samples_close(&l->samples);
        client_close(l->client);
    }
    trial_note(t, "The figures of Skep's clients are for requests that they may repeat. A call "
                  "that was under way at the lost gateway can wait over 30 s, and then fails.");
    if (urls_find(t, URL_OF_FUNCTION) != nullptr) {
        trial_note(t, "A function's figures lack the requests that reached no gateway. The URLs "
                      "and your checks show those.");
    }
    mem_wipe(w->token, sizeof w->token);
    mem_free(w);
}
