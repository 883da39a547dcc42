#include "scheduler/state/values/webhook_table.h"

#include "common/mem.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <string.h>

static const char *const names[WEBHOOK_KINDS] = {[WEBHOOK_ALERTS] = "alerts",
                                                 [WEBHOOK_HEARTBEAT] = "heartbeat"};

const char *webhook_name(enum webhook_kind kind)
{
    return names[kind];
}

struct status webhook_parse(const char *name, enum webhook_kind *out, struct errmsg *msg)
{
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS; kind++) {
        if (strcmp(name, names[kind]) == 0) {
            *out = kind;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_INVALID, "the name of a webhook is alerts or heartbeat");
}

static bool is_url(const char *url)
{
    const bool has_scheme = strncmp(url, "https://", strlen("https://")) == 0 ||
                            strncmp(url, "http://", strlen("http://")) == 0;
    const char *end = url;
    while (*end > ' ' && *end <= '~') {
        end++;
    }
    return has_scheme && *end == '\0' && strcspn(strchr(url, '/') + 2, ":/?#") > 0;
}

struct status webhook_check(const char *url, const char *ca, struct errmsg *msg)
{
    if (strlen(url) > WEBHOOK_URL_BYTES_MAX || strlen(ca) > WEBHOOK_CA_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a URL has at most %d bytes, and a CA %d",
                           WEBHOOK_URL_BYTES_MAX, WEBHOOK_CA_BYTES_MAX);
    }
    if (!is_url(url)) {
        return status_fail(msg, STATUS_INVALID,
                           "the URL must be one line of ASCII without spaces, which begins with "
                           "https:// or http:// and a host");
    }
    if (ca[0] != '\0' && (strstr(ca, "-----BEGIN CERTIFICATE-----") == nullptr ||
                          strstr(ca, "PRIVATE KEY") != nullptr)) {
        return status_fail(msg, STATUS_INVALID,
                           "the CA must hold PEM certificates and no private key");
    }
    return status_ok();
}

struct status webhook_fingerprint(const char *url, const char *ca, char out[DIGEST_STRING_BYTES])
{
    const struct bytes parts[] = {bytes_of(url, strlen(url) + 1), bytes_of(ca, strlen(ca))};
    struct digest digest;
    TRY(digest_of(parts, 2, &digest));
    digest_format(&digest, out);
    return status_ok();
}

/* ---- Posted alerts ---- */

static void posted_remove(struct webhook_table *t, struct posted_alert *p)
{
    HASH_DEL(t->posted, p);
    mem_free(p);
}

static void posted_add(struct webhook_table *t, const struct state_posted_alert *from)
{
    struct posted_alert *p;
    HASH_FIND_STR(t->posted, from->id, p);
    if (p != nullptr || HASH_COUNT(t->posted) >= POSTED_ALERTS_MAX ||
        strlen(from->id) >= sizeof p->id) {
        return;
    }
    p = mem_must(mem_zalloc(1, sizeof *p));
    (void)snprintf(p->id, sizeof p->id, "%s", from->id);
    (void)snprintf(p->space.text, sizeof p->space.text, "%s", from->space);
    p->since_ms = from->since_ms;
    HASH_ADD_STR(t->posted, id, p);
}

void webhook_table_record(struct webhook_table *t, const struct command_alerts_posted *posted)
{
    const struct webhook *w = &t->of[WEBHOOK_ALERTS];
    if (w->url == nullptr || w->index != posted->webhook_index) {
        return;
    }
    for (size_t i = 0; i < posted->ended_count; i++) {
        struct posted_alert *p;
        HASH_FIND_STR(t->posted, posted->ended[i].text, p);
        if (p != nullptr) {
            posted_remove(t, p);
        }
    }
    for (size_t i = 0; i < posted->began_count; i++) {
        posted_add(t, &posted->began[i]);
    }
}

/* ---- URLs ---- */

/* The next receiver of alerts knows none of them. */
static void webhook_clear(struct webhook_table *t, enum webhook_kind kind)
{
    struct webhook *w = &t->of[kind];
    if (w->url != nullptr) {
        mem_wipe(w->url, strlen(w->url));
    }
    mem_free(w->url);
    mem_free(w->ca);
    *w = (struct webhook){.url = nullptr};
    while (kind == WEBHOOK_ALERTS && t->posted != nullptr) {
        posted_remove(t, t->posted);
    }
}

void webhook_table_close(struct webhook_table *t)
{
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS; kind++) {
        webhook_clear(t, kind);
    }
}

static struct status webhook_put(struct webhook_table *t, const struct state_webhook *from,
                                 struct errmsg *msg)
{
    enum webhook_kind kind = WEBHOOK_ALERTS;
    TRY(webhook_parse(from->name, &kind, msg));
    TRY(webhook_check(from->url, from->ca, msg));
    if (from->pause >= WEBHOOK_PAUSES) {
        return status_fail(msg, STATUS_INVALID, "pause %u of a webhook is not known", from->pause);
    }
    webhook_clear(t, kind);
    struct webhook *w = &t->of[kind];
    *w = (struct webhook){.url = mem_must(mem_strdup(from->url)),
                          .ca = mem_must(mem_strdup(from->ca)),
                          .index = from->index,
                          .time_ms = from->time_ms,
                          .pause = (enum webhook_pause)from->pause};
    (void)snprintf(w->by, sizeof w->by, "%s", from->by == nullptr ? "" : from->by);
    return status_ok();
}

struct status webhook_table_set(struct webhook_table *t, const struct command *cmd, uint64_t index,
                                uint64_t time_ms, struct errmsg *msg)
{
    const struct command_webhook *set = &cmd->command_webhook;
    if (set->url[0] != '\0') {
        const struct state_webhook w = {.name = set->name,
                                        .url = set->url,
                                        .ca = set->ca,
                                        .by = cmd->by,
                                        .index = index,
                                        .time_ms = time_ms};
        return webhook_put(t, &w, msg);
    }
    enum webhook_kind kind = WEBHOOK_ALERTS;
    TRY(webhook_parse(set->name, &kind, msg));
    if (t->of[kind].url == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "webhook %s is not set", names[kind]);
    }
    webhook_clear(t, kind);
    return status_ok();
}

void webhook_table_release(struct webhook_table *t)
{
    for (struct webhook *w = t->of; w < t->of + WEBHOOK_KINDS; w++) {
        w->pause = w->pause == WEBHOOK_UNTIL_RELEASE ? WEBHOOK_ACTIVE : w->pause;
    }
}

/* ---- State in and out ---- */

struct status webhook_table_export(const struct webhook_table *t, struct arena *a,
                                   struct state *out)
{
    out->webhooks_count = out->posted_alerts_count = 0;
    out->webhooks = arena_zalloc(a, WEBHOOK_KINDS, sizeof out->webhooks[0]);
    out->posted_alerts = arena_zalloc(a, HASH_COUNT(t->posted), sizeof out->posted_alerts[0]);
    if (out->webhooks == nullptr || out->posted_alerts == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS; kind++) {
        const struct webhook *w = &t->of[kind];
        if (w->url != nullptr) {
            out->webhooks[out->webhooks_count++] = (struct state_webhook){.name = names[kind],
                                                                          .url = w->url,
                                                                          .ca = w->ca,
                                                                          .by = w->by,
                                                                          .index = w->index,
                                                                          .time_ms = w->time_ms,
                                                                          .pause = w->pause};
        }
    }
    for (const struct posted_alert *p = t->posted; p != nullptr; p = p->hh.next) {
        out->posted_alerts[out->posted_alerts_count++] = (struct state_posted_alert){
            .id = p->id, .space = p->space.text, .since_ms = p->since_ms};
    }
    return status_ok();
}

struct status webhook_table_import(struct webhook_table *t, const struct state *s,
                                   struct errmsg *msg)
{
    for (size_t i = 0; i < s->webhooks_count; i++) {
        TRY(webhook_put(t, &s->webhooks[i], msg));
    }
    for (size_t i = 0; i < s->posted_alerts_count; i++) {
        posted_add(t, &s->posted_alerts[i]);
    }
    return status_ok();
}

uint64_t webhook_table_digest(const struct webhook_table *t, uint64_t h)
{
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS; kind++) {
        const struct webhook *w = &t->of[kind];
        if (w->url != nullptr) {
            const uint64_t numbers[] = {kind, w->index, w->time_ms, w->pause};
            h = hash_fnv1a(hash_fnv1a(h, numbers, sizeof numbers), w->by, strlen(w->by) + 1);
        }
    }
    for (const struct posted_alert *p = t->posted; p != nullptr; p = p->hh.next) {
        h = hash_fnv1a(hash_fnv1a(h, &p->since_ms, sizeof p->since_ms), p->id, strlen(p->id) + 1);
        h = hash_fnv1a(h, p->space.text, strlen(p->space.text) + 1);
    }
    return h;
}
