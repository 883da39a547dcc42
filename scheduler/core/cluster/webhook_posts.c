#include "scheduler/core/cluster/webhook_posts.h"

#include "common/mem.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

enum { WITHHELD_AGAIN_US = 1000000 };

struct receiver {
    uint64_t webhook_index; /* 0: its URL is not set, or is paused */
    bool posting;
    uint64_t due_us, pause_ms;
    uint64_t accepted_ms;
    uint64_t failing_us;            /* since when */
    char failure[REASON_BYTES_MAX]; /* empty: the last post has not failed */
};

struct webhook_posts {
    struct receiver of[WEBHOOK_KINDS];
    struct alert_queue queue;
};

void webhook_posts_clear(struct core *c)
{
    if (c->posts != nullptr) {
        alert_queue_close(&c->posts->queue);
    }
    mem_free(c->posts);
    c->posts = nullptr;
    c->stats.alerts_unposted = 0;
}

static bool is_active(const struct core *c, enum webhook_kind kind)
{
    const struct webhook *w = &c->catalog.webhooks.of[kind];
    return c->leader && w->url != nullptr && w->pause == WEBHOOK_ACTIVE;
}

/* NULL: this leader has not used the current URL. */
static struct receiver *receiver_find(const struct core *c, enum webhook_kind kind)
{
    return c->posts != nullptr && is_active(c, kind) &&
                   c->posts->of[kind].webhook_index == c->catalog.webhooks.of[kind].index
               ? &c->posts->of[kind]
               : nullptr;
}

/* Follows the catalog. NULL: nothing may be posted. */
static struct receiver *receiver_get(struct core *c, struct core_time now, enum webhook_kind kind)
{
    const bool active = is_active(c, kind);
    struct receiver *r = receiver_find(c, kind);
    if (r != nullptr || (!active && c->posts == nullptr)) {
        return r;
    }
    c->posts = c->posts != nullptr ? c->posts : mem_must(mem_zalloc(1, sizeof *c->posts));
    r = &c->posts->of[kind];
    *r = (struct receiver){.webhook_index = active ? c->catalog.webhooks.of[kind].index : 0};
    if (kind == WEBHOOK_ALERTS) {
        alert_queue_close(&c->posts->queue);
        c->stats.alerts_unposted = 0;
    }
    if (kind == WEBHOOK_ALERTS && active) {
        alert_queue_inherit(&c->posts->queue, &c->catalog.webhooks, now);
    }
    return active ? r : nullptr;
}

void webhook_posts_follow(struct core *c, struct core_time now)
{
    if (receiver_get(c, now, WEBHOOK_ALERTS) != nullptr) {
        alert_queue_follow(&c->posts->queue, &c->alerts, now);
        c->stats.alerts_unposted = alert_queue_due(&c->posts->queue, now);
    }
}

/* ---- Posts ---- */

/* Web functions count too, because a restore forgets the gateways. */
static bool heartbeat_is_withheld(const struct core *c)
{
    if (c->gateways != nullptr || c->catalog.gateways != nullptr) {
        return c->gateways == nullptr;
    }
    const struct catalog_function *f = c->catalog.functions;
    while (f != nullptr && !catalog_current(f)->spec.web) {
        f = f->hh.next;
    }
    return f != nullptr;
}

static void post_begin(const struct core *c, enum webhook_kind kind, bool test,
                       struct webhook_post *out)
{
    out->kind = kind;
    out->test = test;
    out->term = c->term;
    out->webhook_index = c->catalog.webhooks.of[kind].index;
    out->count = 0;
}

bool webhook_posts_take(struct core *c, struct core_time now, enum webhook_kind kind,
                        struct webhook_post *out)
{
    struct receiver *r = receiver_get(c, now, kind);
    if (r == nullptr || r->posting || now.mono_us < r->due_us) {
        return false;
    }
    post_begin(c, kind, false, out);
    if (kind == WEBHOOK_ALERTS) {
        out->count = alert_queue_next(&c->posts->queue, now, out->notices);
    }
    r->posting = kind == WEBHOOK_ALERTS ? out->count > 0 : !heartbeat_is_withheld(c);
    if (kind == WEBHOOK_HEARTBEAT && !r->posting) {
        r->due_us = now.mono_us + WITHHELD_AGAIN_US;
    }
    return r->posting;
}

static const char *pause_remedy(const struct webhook *w)
{
    return w->pause == WEBHOOK_UNTIL_RELEASE ? "release the held work with " HOLD_FREE
                                               ", or set the URL again"
                                             : "set the URL again with skep webhook set";
}

struct status webhook_posts_test(const struct core *c, enum webhook_kind kind,
                                 struct webhook_post *out, struct errmsg *msg)
{
    const struct webhook *w = &c->catalog.webhooks.of[kind];
    if (w->url == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "webhook %s is not set; see skep webhook set",
                           webhook_name(kind));
    }
    if (w->pause != WEBHOOK_ACTIVE) {
        return status_fail(msg, STATUS_CONFLICT, "webhook %s is paused since the restore: %s",
                           webhook_name(kind), pause_remedy(w));
    }
    post_begin(c, kind, true, out);
    return status_ok();
}

static void on_recorded(void *data, struct status, const char *, uint64_t)
{
    (void)data; /* Without the record, a later leader repeats a "began" or omits an "ended". */
}

static void notices_record(struct core *c, struct core_time now, const struct webhook_post *post)
{
    struct state_posted_alert began[ALERT_NOTICES_MAX];
    struct text ended[ALERT_NOTICES_MAX];
    struct command cmd = {.type = COMMAND_ALERTS_POSTED,
                          .by = "",
                          .command_alerts_posted = {.webhook_index = post->webhook_index,
                                                    .began = began,
                                                    .ended = ended}};
    struct command_alerts_posted *posted = &cmd.command_alerts_posted;
    for (const struct alert_notice *n = post->notices; n < post->notices + post->count; n++) {
        alert_queue_told(&c->posts->queue, n);
        if (n->ended) {
            ended[posted->ended_count++].text = n->id;
        } else {
            began[posted->began_count++] = (struct state_posted_alert){
                .id = n->id, .space = n->space.text, .since_ms = n->since_ms};
        }
    }
    c->stats.alerts_unposted = alert_queue_due(&c->posts->queue, now);
    core_submit(c, now, &cmd, on_recorded, nullptr);
}

static uint64_t pause_after(const struct receiver *r, enum webhook_kind kind, bool failed)
{
    if (!failed) {
        return kind == WEBHOOK_ALERTS ? WEBHOOK_PAUSE_MS : WEBHOOK_HEARTBEAT_MS;
    }
    const uint64_t ms =
        r->failure[0] == '\0' || r->pause_ms == 0 ? WEBHOOK_PAUSE_MS : 2 * r->pause_ms;
    return ms < WEBHOOK_PAUSE_MS_MAX ? ms : WEBHOOK_PAUSE_MS_MAX;
}

void webhook_posts_report(struct core *c, struct core_time now, const struct webhook_post *post,
                          const char *failure)
{
    const bool failed = failure != nullptr;
    if (post->kind == WEBHOOK_ALERTS) {
        c->stats.alert_posts += !failed;
        c->stats.alert_posts_failed += failed;
    } else {
        c->stats.heartbeats += !failed;
        c->stats.heartbeats_failed += failed;
    }
    struct receiver *r = receiver_get(c, now, post->kind);
    if (r == nullptr || post->term != c->term || post->webhook_index != r->webhook_index ||
        !(post->test || r->posting)) {
        return;
    }
    if (!post->test) {
        r->posting = false;
        r->pause_ms = pause_after(r, post->kind, failed);
        r->due_us = now.mono_us + r->pause_ms * 1000;
    }
    r->failing_us = r->failure[0] == '\0' ? now.mono_us : r->failing_us;
    r->accepted_ms = failed ? r->accepted_ms : now.unix_ms;
    (void)snprintf(r->failure, sizeof r->failure, "%s", failed ? failure : "");
    if (!failed && post->count > 0) {
        notices_record(c, now, post);
    }
}

/* ---- For people ---- */

void webhook_posts_alert(struct core *c, struct core_time now)
{
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS; kind++) {
        const struct webhook *w = &c->catalog.webhooks.of[kind];
        const struct receiver *r = receiver_find(c, kind);
        struct alert_found found = {.kind = ALERT_WEBHOOK_PAUSED,
                                    .object = webhook_name(kind),
                                    .command = "skep webhook list"};
        if (w->pause != WEBHOOK_ACTIVE) {
            alert_raise(c, now, &found, "nothing is posted since the restore: %s", pause_remedy(w));
        } else if (r != nullptr && r->failure[0] != '\0') {
            found.kind = ALERT_WEBHOOK_FAILS;
            found.since_us = r->failing_us;
            found.command = "skep webhook test";
            found.options = "";
            alert_raise(c, now, &found, "%s; repair the receiver, or set another URL", r->failure);
        }
    }
}

static void state_put(const struct core *c, struct table *t, enum webhook_kind kind)
{
    const struct webhook *w = &c->catalog.webhooks.of[kind];
    const struct receiver *r = receiver_find(c, kind);
    const char *state = r != nullptr && r->accepted_ms != 0 ? "ok" : "untried", *why = "";
    if (w->url == nullptr) {
        state = "unset";
    } else if (w->pause != WEBHOOK_ACTIVE) {
        state = "paused";
        why = pause_remedy(w);
    } else if (kind == WEBHOOK_HEARTBEAT && heartbeat_is_withheld(c)) {
        state = "withheld";
        why = "no gateway is connected";
    } else if (r != nullptr && r->failure[0] != '\0') {
        state = "failing";
        why = r->failure;
    }
    put(t, "state", VALUE_TEXT, state);
    put_number(t, "accepted_ms", r != nullptr ? r->accepted_ms : 0);
    put_number(t, "queued",
               r != nullptr && kind == WEBHOOK_ALERTS ? alert_queue_due(&c->posts->queue, t->now)
                                                      : 0);
    put(t, "why", VALUE_TEXT, why);
}

/* With a fingerprint as its name, the query also tells whether that URL and CA are stored. Showing
 * the fingerprints instead would let readers guess a weak URL offline. */
struct status ask_webhooks(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *)
{
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS; kind++) {
        const struct webhook *w = &c->catalog.webhooks.of[kind];
        char fingerprint[DIGEST_STRING_BYTES] = "";
        row_begin(t);
        put(t, "name", VALUE_TEXT, webhook_name(kind));
        state_put(c, t, kind);
        put(t, "set_by", VALUE_TEXT, w->by);
        put_number(t, "set_ms", w->time_ms);
        put_bool(t, "ca", w->url != nullptr && w->ca[0] != '\0');
        if (q->name[0] != '\0') {
            /* A URL that must be set again counts as different. */
            if (w->url != nullptr && w->pause != WEBHOOK_UNTIL_SET) {
                TRY(webhook_fingerprint(w->url, w->ca, fingerprint));
            }
            put_bool(t, "matches", strcmp(fingerprint, q->name) == 0);
        }
    }
    return status_ok();
}

struct status make_webhook_remove(const struct action *a, struct command *out)
{
    enum webhook_kind kind = WEBHOOK_ALERTS;
    TRY(webhook_parse(a->admin->name, &kind, a->msg));
    out->type = COMMAND_WEBHOOK;
    out->command_webhook = (struct command_webhook){.name = a->admin->name, .url = "", .ca = ""};
    return status_ok();
}

struct status make_webhook_set(const struct action *a, struct command *out)
{
    TRY(make_webhook_remove(a, out));
    struct command_webhook *set = &out->command_webhook;
    set->url = arg_find(a->admin, "url");
    set->ca = arg_find(a->admin, "ca");
    return webhook_check(set->url, set->ca, a->msg);
}
