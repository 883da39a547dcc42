#include "cli/exercise/urls.h"

#include "cli/common/cli.h"
#include "cli/exercise/targets.h"
#include "common/mem.h"
#include "common/pki/host_list.h"
#include "proto/probe.h"
#include "scheduler/backup/url_parts.h"

#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

enum { FUNCTION_HOSTS_MAX = 64 };

/* ---- Where a URL leads ---- */

const char *url_host(struct exercise_trial *t, const char *url)
{
    struct url_parts parts;
    struct host_list host = {""};
    if (status_is_ok(url_parts_read(url, &parts, nullptr))) {
        host_list_add_authority(&host, parts.host);
    }
    return trial_text(t, "%s", host.text);
}

/* 0 for what is no URL. */
static unsigned long port_of(const char *url)
{
    struct url_parts parts;
    return status_is_ok(url_parts_read(url, &parts, nullptr)) ? parts.port : 0;
}

/* The host's addresses as a host list, in the order in which clients try them. */
static const char *addresses_of(struct exercise_trial *t, const char *host)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = nullptr;
    struct host_list list = {""};
    if (getaddrinfo(host, nullptr, &hints, &found) != 0) {
        return "";
    }
    for (const struct addrinfo *a = found; a != nullptr; a = a->ai_next) {
        char text[HOST_LIST_ENTRY_BYTES];
        if (getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
            0) {
            host_list_add(&list, text);
        }
    }
    freeaddrinfo(found);
    return trial_text(t, "%s", list.text);
}

/* Lists the gateways at the URL's addresses, and with `by_port` only those at its port too. */
static const char *gateways_at(struct exercise_trial *t, const struct trial_url *u, bool by_port)
{
    struct host_list names = {""};
    const char *at = u->addresses;
    for (char address[HOST_LIST_ENTRY_BYTES]; host_list_next(&at, address);) {
        for (const struct trial_url *g = t->urls; g != nullptr; g = g->next) {
            const bool is_there = g->kind == URL_OF_GATEWAY && host_list_has(g->addresses, address);
            if (is_there && (!by_port || port_of(g->url) == port_of(u->url))) {
                host_list_add(&names, g->owner);
            }
        }
    }
    return trial_text(t, "%s", names.text);
}

static void gateways_find(struct exercise_trial *t, struct trial_url *u)
{
    const char *host = url_host(t, u->url);
    u->authority = trial_text(t, "%s:%lu", host, port_of(u->url));
    u->addresses = addresses_of(t, host);
    u->gateways = u->kind == URL_OF_GATEWAY ? u->owner : gateways_at(t, u, true);
    u->neighbors = "";
    if (u->gateways[0] != '\0') {
        return;
    }
    /* Another port at a gateway's address is a function's own port, or else a proxy. */
    const struct trial_url *api = urls_find(t, URL_OF_INVITATIONS);
    if (u->kind == URL_OF_INVITATIONS || (api != nullptr && port_of(api->url) == port_of(u->url))) {
        u->neighbors = gateways_at(t, u, false);
    } else {
        u->gateways = gateways_at(t, u, false);
    }
}

const struct trial_url *urls_add(struct exercise_trial *t, enum url_kind kind, const char *url,
                                 const char *owner)
{
    struct trial_url *u = mem_must(arena_zalloc(&t->arena, 1, sizeof *u));
    *u = (struct trial_url){
        .kind = kind, .url = trial_text(t, "%s", url), .owner = trial_text(t, "%s", owner)};
    gateways_find(t, u);
    LL_APPEND(t->urls, u);
    return u;
}

const struct trial_url *urls_find(const struct exercise_trial *t, enum url_kind kind)
{
    const struct trial_url *u;
    LL_SEARCH_SCALAR(t->urls, u, kind, kind);
    return u;
}

bool url_needs_gateway(const struct trial_url *u, const char *gateway)
{
    return strcmp(u->gateways, gateway) == 0 || strcmp(u->neighbors, gateway) == 0;
}

uint32_t url_steps(const struct exercise_trial *t, const struct trial_url *u)
{
    uint32_t steps = 0;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        for (size_t k = 0; k < s->targets_count; k++) {
            const char *gateway = target_strip(s->targets[k], TARGET_GATEWAY);
            if (gateway != nullptr &&
                (u->gateways[0] == '\0' || host_list_has(u->gateways, gateway))) {
                steps |= STEP_BIT(i);
            }
        }
    }
    return steps;
}

uint32_t urls_command_steps(struct exercise_trial *t, const char *command)
{
    uint32_t steps = 0;
    for (const char *at = command; (at = strstr(at, "http")) != nullptr; at++) {
        struct trial_url u = {.kind = URL_OF_FUNCTION};
        /* Only the shell knows what a variable or a substitution adds. */
        u.url = trial_text(t, "%.*s", (int)strcspn(at, " \t\n'\";|&)<>$`\\"), at);
        if (url_host(t, u.url)[0] != '\0') {
            gateways_find(t, &u);
            steps |= url_steps(t, &u);
        }
    }
    return steps;
}

/* Some versions of libcurl fail at a name's second address if the first is silent. */
CURLcode url_perform(const struct trial_url *u, CURL *easy)
{
    if (u == nullptr || strchr(u->addresses, ',') == nullptr) {
        return curl_lib.easy_perform(easy);
    }
    CURLcode code = CURLE_COULDNT_CONNECT;
    curl_off_t connected_us = 0;
    const char *at = u->addresses;
    for (char address[HOST_LIST_ENTRY_BYTES]; connected_us == 0 && host_list_next(&at, address);) {
        char rule[3 * HOST_LIST_ENTRY_BYTES];
        const bool is_v6 = strchr(address, ':') != nullptr;
        (void)snprintf(rule, sizeof rule, is_v6 ? "%s:[%s]" : "%s:%s", u->authority, address);
        struct curl_slist *rules = mem_must(curl_lib.slist_append(nullptr, rule));
        (void)curl_lib.easy_setopt(easy, CURLOPT_RESOLVE, rules);
        code = curl_lib.easy_perform(easy);
        (void)curl_lib.easy_setopt(easy, CURLOPT_RESOLVE, nullptr);
        curl_lib.slist_free_all(rules);
        if (code != CURLE_COULDNT_CONNECT && code != CURLE_OPERATION_TIMEDOUT) {
            break;
        }
        (void)curl_lib.easy_getinfo(easy, CURLINFO_CONNECT_TIME_T, &connected_us);
    }
    return code;
}

/* ---- Reading ---- */

struct urls_reading {
    struct exercise_trial *trial;
    const char *invitations; /* their URL */
};

static void daemon_take(void *data, const struct record *row)
{
    struct urls_reading *r = data;
    if (record_value(row, "url")[0] != '\0') {
        (void)urls_add(r->trial, URL_OF_GATEWAY, record_value(row, "url"),
                       record_value(row, "name"));
    }
    if (record_value(row, "gateway")[0] != '\0') {
        r->invitations = trial_text(r->trial, "%s", record_value(row, "gateway"));
    }
}

/* Only the host decides where a request arrives, so one URL stands for all with its host. */
static void function_take(void *data, const struct record *row)
{
    struct exercise_trial *t = data;
    const char *url = record_value(row, "url"), *name = record_value(row, "name");
    const char *host = url_host(t, url);
    if (host[0] == '\0' || probe_is(name) || exercise_excepts(t->exercise, name)) {
        return;
    }
    size_t count = 0;
    for (const struct trial_url *u = t->urls; u != nullptr; u = u->next) {
        if (u->kind == URL_OF_FUNCTION &&
            (++count == FUNCTION_HOSTS_MAX || strcmp(url_host(t, u->url), host) == 0)) {
            return;
        }
    }
    (void)urls_add(t, URL_OF_FUNCTION, url, name);
}

struct status urls_read(struct exercise_trial *t, struct leader_link *link, struct errmsg *msg)
{
    struct urls_reading r = {.trial = t, .invitations = ""};
    TRY(leader_link_rows(link, (struct query){.what = "daemons", .name = ""}, CLIENT_CONNECT_MS,
                         daemon_take, &r, msg));
    if (r.invitations[0] != '\0') {
        (void)urls_add(t, URL_OF_INVITATIONS, r.invitations, "");
    }
    return leader_link_rows(link, (struct query){.what = "functions", .name = ""},
                            CLIENT_CONNECT_MS, function_take, t, msg);
}

/* ---- Subjects ---- */

static const char *users_of(struct exercise_trial *t, const struct trial_url *u)
{
    switch (u->kind) {
    case URL_OF_GATEWAY:
        return trial_text(t, "earlier links to %s", u->owner);
    case URL_OF_INVITATIONS:
        return "invitations and the dashboard";
    case URL_OF_PROBE:
        return "web functions";
    case URL_OF_CLIENTS:
        return "Skep's clients";
    case URL_OF_FUNCTION:
        break;
    }
    return trial_text(t, "the function %s", u->owner);
}

/* A fault stops only Skep's daemons, so a proxy on a lost host goes on. */
static bool has_proxy_on_lost_host(const struct exercise_trial *t, const struct trial_url *u)
{
    if (host_kind_of(u->addresses) == HOST_LOOPBACK) {
        return false;
    }
    for (const struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        if (s->step->fault == STEP_HOST_LOST && step_has_target(s, TARGET_GATEWAY, u->neighbors)) {
            return true;
        }
    }
    return false;
}

struct subject *url_subject_add(struct exercise_trial *t, const struct trial_url *u)
{
    struct subject *s = workload_add(t, SUBJECT_URL, u->url);
    s->users = users_of(t, u);
    s->hit = url_steps(t, u);
    s->spared = "it does not lead to a gateway that a fault hit";
    if (u->kind != URL_OF_GATEWAY) {
        s->limit = t->exercise->criteria[CRITERION_RTO];
    }
    if (has_proxy_on_lost_host(t, u)) {
        s->doubt = "its proxy runs on the lost host, where the exercise cannot stop it";
    }
    return s;
}

static const char *remedy_of(struct exercise_trial *t, const struct trial_url *u)
{
    if (u->kind == URL_OF_GATEWAY) {
        return "it names only this gateway; whoever has it in a browser needs the current URL";
    }
    if (u->kind == URL_OF_CLIENTS) {
        return "they reached no other gateway; check its port and certificate, or their proxy";
    }
    if (u->gateways[0] == '\0') {
        return "no other gateway took over its address; a proxy should list all gateways, and "
               "check /healthz";
    }
    if (strchr(u->gateways, ',') != nullptr) {
        return trial_text(t, "it leads to the gateways %s, and no other of them served in time",
                          u->gateways);
    }
    return trial_text(t,
                      "it leads only to the gateway %s; give browsers one name for all gateways, "
                      "by DNS or a proxy; " GROWTH_ADVICE,
                      u->gateways);
}

void url_subject_explain(struct exercise_trial *t, const struct trial_url *u, struct subject *s)
{
    const bool is_late = subject_verdict(s) == VERDICT_FAILED;
    if (is_late || (s->was_down && (s->hit & ~s->served) != 0)) {
        s->remedy = remedy_of(t, u);
        trial_note(t, "%s was not served: %s.", u->url, s->remedy);
    }
    if (is_late && t->caveat == nullptr) {
        t->caveat = trial_text(t, "%s: %s", u->url, s->remedy);
    }
    if (u->kind == URL_OF_INVITATIONS && strchr(u->gateways, ',') != nullptr) {
        trial_note(t,
                   "%s has several addresses. The exercise tries the next one after 2 s, and "
                   "a browser may wait much longer. A proxy avoids that wait.",
                   url_host(t, u->url));
    }
}
