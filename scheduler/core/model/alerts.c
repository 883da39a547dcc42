#include "scheduler/core/model/alerts.h"

#include "common/mem.h"
#include "common/share.h"
#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/alert_checks.h"
#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/function_alerts.h"
#include "scheduler/core/model/functions.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    SLICE_OBJECTS_MAX = 128,
    SLICE_EVERY_US = 100000,
    PASS_REST_US = 1000000,
    ALERT_ID_BYTES = 2 * (NAME_BYTES_MAX + 1),
};

/* patience_s: what has lasted less is part of a cluster's ordinary life, and is not shown. */
static const struct {
    const char *name;
    uint32_t patience_s;
} kinds[ALERT_KINDS] = {
    [ALERT_ISOLATION_BREACH] = {"isolation_breach", 0},
    [ALERT_KEPT_TOO_LONG] = {"kept_too_long", 0},
    [ALERT_EMERGENCY] = {"emergency", 0},
    [ALERT_ACCESS_LOWERED] = {"access_lowered", 0},
    [ALERT_PRIVATE_OPENED] = {"private_opened", 0},
    [ALERT_NO_CLUSTER_KEY] = {"no_cluster_key", 0},
    [ALERT_NODE_UNENCRYPTED] = {"node_unencrypted", 10},
    [ALERT_SCHEDULER_UNENCRYPTED] = {"scheduler_unencrypted", 60},
    [ALERT_FOREIGN_SCHEDULER] = {"foreign_scheduler", 0},
    [ALERT_FOREIGN_NODE] = {"foreign_node", 0},
    [ALERT_NODE_CLONED] = {"node_cloned", 0},
    [ALERT_SCHEDULER_AWAY] = {"scheduler_away", 30},
    [ALERT_LEADER_FULL] = {"leader_full", 0},
    [ALERT_OUTPUTS_BLOCKED] = {"outputs_blocked", 10},
    [ALERT_AUDIT_UNWRITTEN] = {"audit_unwritten", 0},
    [ALERT_AUDIT_FILLS_DISK] = {"audit_fills_disk", 0},
    [ALERT_BACKUP_OVERDUE] = {"backup_overdue", 0},
    [ALERT_BACKUP_FAILS] = {"backup_fails", 0},
    [ALERT_NO_REDUNDANCY] = {"no_redundancy", 10},
    [ALERT_CERTIFICATE_EXPIRES] = {"certificate_expires", 0},
    [ALERT_CLOCK_APART] = {"clock_apart", 0},
    [ALERT_NODE_LOST] = {"node_lost", 0},
    [ALERT_NODE_UNUSABLE] = {"node_unusable", 0},
    [ALERT_POOL_NO_RUNNER] = {"pool_no_runner", 60},
    [ALERT_POOL_PROVIDER_FAILS] = {"pool_provider_fails", 0},
    [ALERT_POOL_JOIN_FAILS] = {"pool_join_fails", 0},
    [ALERT_NAMESPACE_FULL] = {"namespace_full", 0},
    [ALERT_START_FAILS] = {"start_fails", 0},
    [ALERT_CRASH_LOOP] = {"crash_loop", 0},
    [ALERT_CALLS_FAIL] = {"calls_fail", 0},
    [ALERT_RELEASE_ROLLED_BACK] = {"release_rolled_back", 0},
    [ALERT_NEVER_FITS] = {"never_fits", 0},
    [ALERT_CALLS_TIME_OUT] = {"calls_time_out", 0},
    [ALERT_NO_ROOM] = {"no_room", 30},
    [ALERT_POOL_AT_MAX] = {"pool_at_max", 60},
    [ALERT_STARTS_REFUSED] = {"starts_refused", 30},
    [ALERT_GPU_UNHEALTHY] = {"gpu_unhealthy", 0},
    [ALERT_GPU_DIRTY] = {"gpu_dirty", 60},
    [ALERT_VULN_OVERDUE] = {"vuln_overdue", 0},
    [ALERT_VULN_DUE_SOON] = {"vuln_due_soon", 0},
    [ALERT_VULN_SCAN_OLD] = {"vuln_scan_old", 0},
    [ALERT_DEAD_LETTERS] = {"dead_letters", 0},
    [ALERT_EXERCISE_FAILED] = {"exercise_failed", 0},
    [ALERT_EXERCISE_OVERDUE] = {"exercise_overdue", 0},
    [ALERT_REVIEW_OVERDUE] = {"review_overdue", 0},
    [ALERT_WORK_HELD] = {"work_held", 0},
    [ALERT_POOL_PAUSED] = {"pool_paused", 0},
    [ALERT_DRAIN_WAITS] = {"drain_waits", 60},
    [ALERT_UPGRADE_OPEN] = {"upgrade_open", 0},
};

struct alert {
    char object[NAME_BYTES_MAX + 1];
    bool of_function;
    uint64_t pass; /* the last that found it */
    uint64_t since_us, since_ms;
    uint64_t count;
    char text[ALERT_TEXT_BYTES];
    char command[ALERT_COMMAND_BYTES];
    char taken_by[NAME_BYTES_MAX + 1]; /* "": nobody */
    uint64_t taken_ms;
    struct alert_share *share;
    UT_hash_handle hh;
};

/* The alerts of one kind and namespace. Nodes and the cluster count as the namespace default. */
struct alert_share {
    struct name space;
    uint32_t count;
    UT_hash_handle hh;
};

/* ---- The table ---- */

static bool has_lasted(enum alert_kind kind, uint64_t since_us, struct core_time now)
{
    return now.mono_us - since_us >= kinds[kind].patience_s * UINT64_C(1000000);
}

static struct alert *alert_find(const struct alerts *s, enum alert_kind kind, const char *object)
{
    struct alert *a;
    HASH_FIND_STR(s->of_kind[kind], object, a);
    return a;
}

/* Counts another alert. NULL: the namespace has its share. Its first alert always fits. */
static struct alert_share *share_take(struct alerts *s, const struct alert_found *found)
{
    struct name space;
    struct alert_share *share;
    qname_namespace(found->object, &space);
    HASH_FIND_STR(s->shares[found->kind], space.text, share);
    if (share == NULL) {
        share = mem_must(mem_zalloc(1, sizeof *share));
        share->space = space;
        HASH_ADD_STR(s->shares[found->kind], space.text, share);
    }
    const struct share_use use = {share->count + 1, HASH_COUNT(s->of_kind[found->kind]) + 1};
    if (share->count > 0 && !share_fits(use, ALERTS_OF_KIND_MAX)) {
        return NULL;
    }
    share->count++;
    return share;
}

static void alert_remove(struct alerts *s, size_t kind, struct alert *a)
{
    if (--a->share->count == 0) {
        HASH_DEL(s->shares[kind], a->share);
        mem_free(a->share);
    }
    HASH_DEL(s->of_kind[kind], a);
    mem_free(a);
}

/* NULL: its namespace has all alerts of the kind that it may have. */
static struct alert *alert_add(struct alerts *s, struct core_time now,
                               const struct alert_found *found)
{
    struct alert_share *share = share_take(s, found);
    if (share == NULL) {
        return NULL;
    }
    struct alert *a = mem_must(mem_zalloc(1, sizeof *a));
    a->share = share;
    a->of_function = s->stage >= ALERTS_AT_FUNCTIONS && found->kind != ALERT_NAMESPACE_FULL;
    (void)snprintf(a->object, sizeof a->object, "%s", found->object);
    a->since_us = found->since_us != 0 ? found->since_us : now.mono_us;
    a->since_ms = now.unix_ms - (now.mono_us - a->since_us) / 1000;
    HASH_ADD_STR(s->of_kind[found->kind], object, a);
    return a;
}

void alert_raise(struct core *c, struct core_time now, const struct alert_found *found,
                 const char *format, ...)
{
    struct alerts *s = &c->alerts;
    if (found->since_us != 0 && !has_lasted(found->kind, found->since_us, now)) {
        return;
    }
    struct alert *a = alert_find(s, found->kind, found->object);
    a = a != NULL ? a : alert_add(s, now, found);
    if (a == NULL) {
        s->more[found->kind]++;
        return;
    }
    a->pass = s->pass;
    a->count = found->count > 0 ? found->count : 1;
    if (found->options == NULL) {
        (void)snprintf(a->command, sizeof a->command, "%s", found->command);
    } else {
        (void)snprintf(a->command, sizeof a->command, "%s %s%s", found->command, found->object,
                       found->options);
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(a->text, sizeof a->text, format, args);
    va_end(args);
}

/* Forgets what the current pass has not found. */
static void sweep(struct alerts *s)
{
    for (size_t kind = 0; kind < ALERT_KINDS; kind++) {
        struct alert *a, *next;
        HASH_ITER(hh, s->of_kind[kind], a, next) {
            if (a->pass != s->pass) {
                alert_remove(s, kind, a);
            }
        }
    }
}

void alerts_clear(struct core *c)
{
    c->alerts.pass++;
    sweep(&c->alerts);
    c->alerts = (struct alerts){.stage = ALERTS_AT_REST};
}

/* ---- Passes ----
 *
 * Each stage looks at up to *left objects, from the one that `next` names. Where that one has gone
 * meanwhile, the stage begins again. */

static void stage_stops(struct alerts *s, const char *next, enum alerts_stage following)
{
    (void)snprintf(s->next, sizeof s->next, "%s", next != NULL ? next : "");
    s->stage = next != NULL ? s->stage : following;
}

static void stage_nodes(struct core *c, struct core_time now, size_t *left)
{
    const struct catalog_node *n = catalog_node_find(&c->catalog, c->alerts.next);
    for (n = n != NULL ? n : c->catalog.nodes; n != NULL && *left > 0; n = n->hh.next, --*left) {
        alert_check_node(c, now, n);
    }
    stage_stops(&c->alerts, n != NULL ? n->name : NULL, ALERTS_AT_FUNCTIONS);
}

static void stage_functions(struct core *c, struct core_time now, size_t *left)
{
    const struct function_state *f = function_state_find(c, c->alerts.next);
    for (f = f != NULL ? f : c->functions; f != NULL && *left > 0; f = f->hh.next, --*left) {
        alert_check_function(c, now, f);
    }
    stage_stops(&c->alerts, f != NULL ? f->name : NULL, ALERTS_AT_JOBS);
}

static void stage_jobs(struct core *c, struct core_time now, size_t *left)
{
    const struct job_table *t = &c->catalog.jobs;
    const struct job_function *f = jobs_function_find(t, c->alerts.next);
    for (f = f != NULL ? f : t->functions; f != NULL && *left > 0; f = f->hh.next, --*left) {
        alert_check_jobs(c, now, f);
    }
    stage_stops(&c->alerts, f != NULL ? f->name : NULL, ALERTS_AT_REST);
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
        sweep(s);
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

/* ---- For people ---- */

static uint64_t shown_count(const struct alerts *s, enum alert_kind kind, struct core_time now)
{
    uint64_t count = 0;
    for (const struct alert *a = s->of_kind[kind]; a != NULL; a = a->hh.next) {
        count += has_lasted(kind, a->since_us, now);
    }
    return count;
}

uint64_t alerts_firing(const struct core *c, enum alert_kind kind, struct core_time now)
{
    uint64_t shown = shown_count(&c->alerts, kind, now);
    return shown > 0 ? shown + c->alerts.more[kind] : 0;
}

const char *alert_kind_name(enum alert_kind kind)
{
    return kinds[kind].name;
}

void core_alerts(struct core *c, struct core_time now,
                 void (*fn)(void *data, const char *kind, uint64_t count), void *data)
{
    if (c->leader) {
        pass_whole(c, now);
    }
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        fn(data, kinds[kind].name, alerts_firing(c, kind, now));
    }
}

void function_alerts_each(const struct core *c, struct core_time now,
                          void (*fn)(void *data, const char *function, const char *kind),
                          void *data)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        for (const struct alert *a = c->alerts.of_kind[kind]; a != NULL; a = a->hh.next) {
            if (a->of_function && has_lasted(kind, a->since_us, now)) {
                fn(data, a->object, kinds[kind].name);
            }
        }
    }
}

static void alert_row(const struct core *c, struct table *t, enum alert_kind kind,
                      const struct alert *a)
{
    char id[ALERT_ID_BYTES] = "", text[ALERT_TEXT_BYTES];
    memcpy(text, a->text, sizeof text);
    if (kind == ALERT_START_FAILS) {
        gate_cut_words(c, a->object, text);
    }
    if (a->object[0] != '\0') {
        (void)snprintf(id, sizeof id, "%s/%s", kinds[kind].name, a->object);
    }
    row_begin(t);
    put(t, "alert", VALUE_TEXT, id);
    put(t, "kind", VALUE_TEXT, kinds[kind].name);
    put(t, "object", VALUE_TEXT, a->object);
    put_number(t, "since_ms", a->since_ms);
    put_number(t, "count", a->count);
    put(t, "text", VALUE_TEXT, text);
    put(t, "command", VALUE_TEXT, a->command);
    put(t, "taken_by", VALUE_TEXT, a->taken_by);
    put_number(t, "taken_ms", a->taken_ms);
}

void alerts_list(struct core *c, struct table *t)
{
    const struct alerts *s = &c->alerts;
    pass_whole(c, t->now);
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        for (const struct alert *a = s->of_kind[kind]; a != NULL; a = a->hh.next) {
            if (has_lasted(kind, a->since_us, t->now)) {
                alert_row(c, t, kind, a);
            }
        }
        if (s->more[kind] > 0 && shown_count(s, kind, t->now) > 0) {
            struct alert rest = {.count = s->more[kind]};
            (void)snprintf(rest.text, sizeof rest.text,
                           "%llu more alerts of kind %s are not listed",
                           (unsigned long long)rest.count, kinds[kind].name);
            alert_row(c, t, kind, &rest);
        }
    }
}

void alerts_explain(const struct core *c, const char *object, struct table *t)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        const struct alert *a = alert_find(&c->alerts, kind, object);
        /* start_fails quotes a function, and the decisions have the same text. */
        if (a != NULL && kind != ALERT_START_FAILS && has_lasted(kind, a->since_us, t->now)) {
            char text[ALERT_ID_BYTES + ALERT_TEXT_BYTES];
            (void)snprintf(text, sizeof text, "alert %s: %s", kinds[kind].name, a->text);
            row_begin(t);
            put_number(t, "time_ms", a->since_ms);
            put(t, "subject", VALUE_TEXT, object);
            put(t, "decision", VALUE_TEXT, text);
        }
    }
}

/* id: KIND/OBJECT. NULL: no such alert is shown. */
static struct alert *shown_find(const struct alerts *s, const char *id, struct core_time now)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        size_t size = strlen(kinds[kind].name);
        if (strncmp(id, kinds[kind].name, size) == 0 && id[size] == '/') {
            struct alert *a = alert_find(s, kind, id + size + 1);
            return a != NULL && has_lasted(kind, a->since_us, now) ? a : NULL;
        }
    }
    return NULL;
}

/* The user's name is shown with the alert until the alert ends or another user acknowledges it. */
void alerts_take(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    pass_whole(c, now);
    const struct peer *p = peer_find(c, peer);
    struct alert *a = shown_find(&c->alerts, m->admin.name, now);
    if (a == NULL || p == NULL) {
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
