/* The metrics of the whole cluster in one text. The target is "*", or "*2/8" for the second of
 * eight parts of a large cluster:
 *
 *     the leader asks each scheduler and agent -> merges each answer as it comes -> answers once
 *     all have, or at the deadline
 *
 * Who is not connected, is late or says what is no metric has skep_daemon_up 0. */
#include "common/log.h"
#include "common/metrics_merge.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    GATHERS_MAX = 8,
    GATHER_DAEMONS_MAX = 512,
    GATHER_PARTS_MAX = 1000,
    GATHER_BYTES_MAX = 5 << 20, /* the answer is one frame */
    GATHER_AGENT_BYTES_MAX = 256 << 10,
    GATHER_US = 4000000,
};

struct gathered_daemon {
    char name[NAME_BYTES_MAX + 1];
    bool agent, up;
    uint64_t awaited; /* the session that is to answer; 0: none */
};

struct gather {
    uint64_t client, request;
    uint64_t first_id; /* daemons[i] is asked under this number plus i */
    uint64_t deadline_us;
    unsigned count, awaited, left_out;
    struct metrics_merge merge;
    struct gather *prev, *next;
    struct gathered_daemon daemons[GATHER_DAEMONS_MAX];
};

static const char *role_of(const struct gathered_daemon *d)
{
    return d->agent ? "agent" : "scheduler";
}

static void gather_free(struct server *s, struct gather *g)
{
    DL_DELETE(s->gathers, g);
    metrics_merge_close(&g->merge);
    mem_free(g);
}

/* ---- The answer ---- */

static struct status print_head(const struct metric_def *def, struct buffer *out)
{
    return buffer_printf(out, "# HELP %s %s\n# TYPE %s gauge\n", def->name, def->help, def->name);
}

static struct status gather_print(const struct gather *g, struct buffer *out)
{
    static const struct metric_def up = {
        "skep_daemon_up", "1 if the daemon returned valid metrics in time.", 1, nullptr, 0};
    static const struct metric_def left_out = {
        "skep_daemons_left_out", "Daemons omitted by the scrape's limits.", 1, nullptr, 0};
    TRY(print_head(&up, out));
    for (const struct gathered_daemon *d = g->daemons; d < g->daemons + g->count; d++) {
        TRY(buffer_printf(out, "%s{daemon=\"%s\",role=\"%s\"} %d\n", up.name, d->name, role_of(d),
                          d->up));
    }
    TRY(print_head(&left_out, out));
    TRY(buffer_printf(out, "%s %u\n", left_out.name, g->left_out));
    return metrics_merge_print(&g->merge, out);
}

static void gather_end(struct server *s, struct gather *g)
{
    struct session *client = session_find(s, g->client);
    struct buffer text = {};
    struct status printed = gather_print(g, &text);
    const struct message m = {
        .type = MESSAGE_METRICS_TEXT,
        .request = g->request,
        .metrics_text = {.code = printed.code,
                         .message = status_text(printed.code),
                         .text = bytes_of(text.data, status_is_ok(printed) ? text.size : 0)}};
    gather_free(s, g);
    if (client != nullptr) {
        session_send(s, client, &m);
    }
    buffer_close(&text);
}

static void gather_take(struct gather *g, struct gathered_daemon *d, struct bytes text)
{
    struct errmsg msg = {.text = ""};
    struct status s =
        d->agent && text.size > GATHER_AGENT_BYTES_MAX
            ? status_fail(&msg, STATUS_INVALID, "the metrics have %zu bytes", text.size)
            : metrics_merge_add(&g->merge, d->name, role_of(d), text, &msg);
    d->up = s.code != STATUS_INVALID;
    g->left_out += s.code == STATUS_LIMIT;
    if (!d->up) {
        LOG_WARN("metrics refused", LOG_STR("daemon", d->name), LOG_STR("why", msg.text));
    }
}

/* ---- Asking ---- */

/* to: NULL when it is not connected. Returns NULL when there is no room. */
static struct gathered_daemon *gather_ask(struct server *s, struct gather *g, const char *name,
                                          bool agent, struct session *to)
{
    if (g->count == GATHER_DAEMONS_MAX) {
        g->left_out++;
        return nullptr;
    }
    const struct message ask = {.type = MESSAGE_METRICS_QUERY, .request = g->first_id + g->count};
    struct gathered_daemon *d = &g->daemons[g->count++];
    (void)snprintf(d->name, sizeof d->name, "%s", name);
    d->agent = agent;
    if (to != nullptr && to->hello) {
        d->awaited = to->handle;
        g->awaited++;
        session_send(s, to, &ask);
    }
    return d;
}

static void ask_schedulers(struct server *s, struct gather *g)
{
    struct gathered_daemon *own = gather_ask(s, g, s->config->id.text, false, nullptr);
    struct buffer text = {};
    if (own != nullptr && status_is_ok(server_metrics_print(s, &text))) {
        gather_take(g, own, bytes_of(text.data, text.size));
    }
    buffer_close(&text);
    for (const struct outbound *o = s->outbound; o < s->outbound + OUTBOUND_MAX; o++) {
        if (o->used && o->name[0] != '\0' && members_has(s, o->member_id)) {
            (void)gather_ask(s, g, o->name, false, o->sessions[0]);
        }
    }
}

/* A node stays in its part while others come and go. */
static void ask_agents(struct server *s, struct gather *g, unsigned long part, unsigned long parts)
{
    for (const struct catalog_node *n = core_catalog(s->core)->nodes; n != nullptr;
         n = n->hh.next) {
        uint64_t hash = hash_fnv1a(HASH_FNV1A, n->name, strlen(n->name));
        if ((hash ^ hash >> 32) % parts + 1 == part) {
            (void)gather_ask(s, g, n->name, true,
                             session_find(s, core_node_peer(s->core, n->name)));
        }
    }
}

static bool part_parse(const char *text, unsigned long *part, unsigned long *parts)
{
    *part = *parts = 1;
    if (text[0] == '\0') {
        return true;
    }
    char *end = nullptr;
    *part = strtoul(text, &end, 10);
    if (strspn(text, "0123456789/") != strlen(text) || *end != '/') {
        return false;
    }
    *parts = strtoul(end + 1, &end, 10);
    return *end == '\0' && *part >= 1 && *part <= *parts && *parts <= GATHER_PARTS_MAX;
}

struct status metrics_gather_start(struct server *s, struct session *from, const struct message *m,
                                   struct errmsg *msg)
{
    unsigned long part, parts;
    if (!part_parse(m->metrics_query.target + strlen(METRICS_TARGET_ALL), &part, &parts)) {
        return status_fail(msg, STATUS_INVALID,
                           "a part is written as 2/8: the second of eight, of at most %d",
                           GATHER_PARTS_MAX);
    }
    if (!core_is_leader(s->core)) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is not the leader");
    }
    struct gather *g;
    unsigned open;
    DL_COUNT(s->gathers, g, open);
    g = open < GATHERS_MAX ? mem_zalloc(1, sizeof *g) : nullptr;
    if (g == nullptr) {
        return status_fail(
            msg, STATUS_LIMIT,
            "the leader is already gathering metrics for %u other requests; try again", open);
    }
    g->client = from->handle;
    g->request = m->request;
    g->first_id = s->request_last + 1;
    g->deadline_us = server_now(s).mono_us + GATHER_US;
    g->merge.bytes_max = GATHER_BYTES_MAX;
    s->request_last += GATHER_DAEMONS_MAX;
    DL_APPEND(s->gathers, g);
    if (part == 1) {
        ask_schedulers(s, g);
    }
    ask_agents(s, g, part, parts);
    if (g->awaited == 0) {
        gather_end(s, g);
    }
    return status_ok();
}

/* ---- Answers and ends ---- */

bool metrics_gather_answer(struct server *s, struct session *from, const struct message *m)
{
    struct gather *g = s->gathers;
    while (g != nullptr && m->request - g->first_id >= g->count) {
        g = g->next;
    }
    struct gathered_daemon *d = g == nullptr ? nullptr : &g->daemons[m->request - g->first_id];
    if (d == nullptr || d->awaited != from->handle) {
        return false;
    }
    if (m->type == MESSAGE_METRICS_TEXT && m->metrics_text.code == STATUS_OK) {
        gather_take(g, d, m->metrics_text.text);
    }
    d->awaited = 0;
    if (--g->awaited == 0) {
        gather_end(s, g);
    }
    return true;
}

void metrics_gather_session_closed(struct server *s, uint64_t handle)
{
    struct gather *g, *next;
    DL_FOREACH_SAFE(s->gathers, g, next) {
        for (struct gathered_daemon *d = g->daemons; d < g->daemons + g->count; d++) {
            if (d->awaited == handle) {
                d->awaited = 0;
                g->awaited--;
            }
        }
        if (g->client == handle) {
            gather_free(s, g);
        } else if (g->awaited == 0) {
            gather_end(s, g);
        }
    }
}

void metrics_gather_tick(struct server *s, uint64_t now_us)
{
    struct gather *g, *next;
    DL_FOREACH_SAFE(s->gathers, g, next) {
        if (now_us >= g->deadline_us) {
            gather_end(s, g);
        }
    }
}
