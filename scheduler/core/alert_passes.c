#include "scheduler/core/alert_passes.h"

#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/alert_checks.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/webhook_posts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/query/query_internal.h"

#include <stdio.h>
#include <string.h>

enum {
    SLICE_OBJECTS_MAX = 128,
    SLICE_EVERY_US = 100000,
    PASS_REST_US = 1000000,
};

/* Each stage looks at up to *left objects, from the one that `next` names. Where that one has gone
 * meanwhile, the stage begins again. */
static void stage_stops(struct alerts *s, const char *next, enum alerts_stage following)
{
    (void)snprintf(s->next, sizeof s->next, "%s", next != nullptr ? next : "");
    s->stage = next != nullptr ? s->stage : following;
}

static void stage_nodes(struct core *c, struct core_time now, size_t *left)
{
    const struct catalog_node *n = catalog_node_find(&c->catalog, c->alerts.next);
    for (n = n != nullptr ? n : c->catalog.nodes; n != nullptr && *left > 0;
         n = n->hh.next, --*left) {
        alert_check_node(c, now, n);
    }
    stage_stops(&c->alerts, n != nullptr ? n->name : nullptr, ALERTS_AT_FUNCTIONS);
}

static void stage_functions(struct core *c, struct core_time now, size_t *left)
{
    const struct function_state *f = function_state_find(c, c->alerts.next);
    for (f = f != nullptr ? f : c->functions; f != nullptr && *left > 0; f = f->hh.next, --*left) {
        alert_check_function(c, now, f);
    }
    stage_stops(&c->alerts, f != nullptr ? f->name : nullptr, ALERTS_AT_JOBS);
}

static void stage_jobs(struct core *c, struct core_time now, size_t *left)
{
    const struct job_table *t = &c->catalog.jobs;
    const struct job_function *f = jobs_function_find(t, c->alerts.next);
    for (f = f != nullptr ? f : t->functions; f != nullptr && *left > 0; f = f->hh.next, --*left) {
        alert_check_jobs(c, now, f);
    }
    stage_stops(&c->alerts, f != nullptr ? f->name : nullptr, ALERTS_AT_REST);
}

static void pass_begin(struct core *c, struct core_time now)
{
    struct alerts *s = &c->alerts;
    s->pass++;
    s->stage = ALERTS_AT_NODES;
    s->next[0] = '\0';
    memset(s->more, 0, sizeof s->more);
    alert_check_cluster(c, now);
}

static void pass_go_on(struct core *c, struct core_time now, size_t left)
{
    static void (*const stages[])(struct core *, struct core_time, size_t *) = {
        [ALERTS_AT_NODES] = stage_nodes,
        [ALERTS_AT_FUNCTIONS] = stage_functions,
        [ALERTS_AT_JOBS] = stage_jobs,
    };
    struct alerts *s = &c->alerts;
    while (s->stage != ALERTS_AT_REST && left > 0) {
        stages[s->stage](c, now, &left);
    }
    if (s->stage == ALERTS_AT_REST) {
        alerts_announce(c, now);
        alerts_sweep(s);
        webhook_posts_follow(c, now);
    }
    s->due_us = now.mono_us + (s->stage == ALERTS_AT_REST ? PASS_REST_US : SLICE_EVERY_US);
}

static void pass_whole(struct core *c, struct core_time now)
{
    pass_begin(c, now);
    pass_go_on(c, now, SIZE_MAX);
}

void alerts_tick(struct core *c, struct core_time now)
{
    if (now.mono_us < c->alerts.due_us) {
        return;
    }
    if (c->alerts.stage == ALERTS_AT_REST) {
        pass_begin(c, now);
    }
    pass_go_on(c, now, SLICE_OBJECTS_MAX);
}

void core_alerts(struct core *c, struct core_time now,
                 void (*fn)(void *data, const char *kind, uint64_t count), void *data)
{
    if (c->leader) {
        pass_whole(c, now);
    }
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        fn(data, alert_kind_name(kind), alerts_firing(c, kind, now));
    }
}

/* Listing the alerts updates them, which a QUERY handler cannot do. */
void alerts_query(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    pass_whole(c, now);
    query_run(c, now, peer, m, alerts_list);
}

/* The user's name is shown with the alert until the alert ends or another user acknowledges it. */
void alerts_take(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    pass_whole(c, now);
    const struct peer *p = peer_find(c, peer);
    struct alert *a = alert_find_shown(&c->alerts, m->admin.name, now);
    if (a == nullptr || p == nullptr) {
        char quoted[QUOTE_STRING_BYTES], text[REASON_BYTES_MAX];
        text_quote(m->admin.name, strlen(m->admin.name), quoted);
        (void)snprintf(text, sizeof text, "there is no alert \"%s\" now; see skep alerts", quoted);
        send_reply(c, peer, m->request, STATUS_NOT_FOUND, text);
        return;
    }
    (void)snprintf(a->taken_by, sizeof a->taken_by, "%s", p->who.name.text);
    a->taken_ms = now.unix_ms;
    send_reply(c, peer, m->request, STATUS_OK, "");
}
