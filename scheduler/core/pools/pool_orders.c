#include "scheduler/core/pools/pool_orders.h"

#include "common/mem.h"
#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    ORDERS_MAX = 64, /* in one answer */
    ORDER_S = 150,   /* A runner ends its provider after 120 s. */
    ORDER_TEXT_BYTES = 48,
    LIST_EVERY_S = 60,
    LIST_REMOVING_EVERY_S = 10,
    LIST_LATE_S = 60,     /* how long a list may lack a new machine, or show a removed one */
    ADD_DOUBT_S = 5 * 60, /* how long an unanswered `add` may still take effect */
    BUSY_S = 5,
    RETRY_S = 10, /* doubles */
    ADD_RETRY_S_MAX = 10 * 60,
    RETRY_S_MAX = 60, /* of the other orders: a machine that is left costs money */
    QUOTA_S = 5 * 60,
    RETRY_AFTER_S_MAX = 24 * 3600,
};

static const char *const verbs[ORDER_VERBS] = {"add", "remove", "list"};

static void order_format(const struct core *c, const struct pool_order *o,
                         char out[ORDER_TEXT_BYTES])
{
    (void)snprintf(out, ORDER_TEXT_BYTES, "%" PRIu64 "-%" PRIu64, c->term, o->number);
}

/* ---- Giving orders ---- */

struct poll {
    struct core *core;
    const struct catalog_pool *pool;
    struct pool_watch *watch;
    struct table *table;
    uint64_t runner;
    uint32_t left;
};

/* A new runner may have other credentials or another provider, so it ends the wait after a
 * refusal. */
static uint64_t runner_note(struct core *c, struct pool_watch *w, const char *id, uint64_t now_us)
{
    struct pool_runner_presence *r = &w->runners[0];
    for (size_t i = 0; i < POOL_RUNNERS_MAX && (r->number == 0 || strcmp(r->id, id) != 0); i++) {
        struct pool_runner_presence *each = &w->runners[i];
        r = (each->number != 0 && strcmp(each->id, id) == 0) || each->seen_us < r->seen_us ? each
                                                                                           : r;
    }
    if (r->number == 0 || strcmp(r->id, id) != 0) {
        (void)snprintf(r->id, sizeof r->id, "%s", id);
        r->number = ++c->pools->number_last;
        w->add_fault.until_us = w->add_fault.refused ? 0 : w->add_fault.until_us;
        w->due_us = 0;
    }
    w->polled_us = r->seen_us = now_us;
    return r->number;
}

static bool is_out(const struct pool_watch *w, const struct pool_order *o, uint64_t now_us)
{
    for (size_t i = 0; i < POOL_RUNNERS_MAX && o->number != 0; i++) {
        if (w->runners[i].number == o->runner) {
            return now_us < o->sent_us + SECONDS_US(ORDER_S) &&
                   now_us < w->runners[i].seen_us + SECONDS_US(POOL_RUNNER_SILENT_S);
        }
    }
    return false;
}

static void put_pairs(struct table *t, const char *prefix, const struct pair *pairs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const size_t size = strlen(prefix) + strlen(pairs[i].key) + 1;
        char *key = mem_must(arena_alloc(&t->arena, size));
        (void)snprintf(key, size, "%s%s", prefix, pairs[i].key);
        put(t, key, VALUE_TEXT, pairs[i].value);
    }
}

static void order_give(struct poll *p, struct pool_order *o, enum order_verb verb,
                       const char *machine)
{
    const struct pool_spec *spec = &p->pool->spec;
    struct table *t = p->table;
    char text[ORDER_TEXT_BYTES];
    *o = (struct pool_order){++p->core->pools->number_last, verb, p->runner, t->now.mono_us};
    p->left--;
    order_format(p->core, o, text);
    row_begin(t);
    put(t, "order", VALUE_TEXT, text);
    put(t, "do", VALUE_TEXT, verbs[verb]);
    put(t, "pool", VALUE_TEXT, spec->name);
    put(t, "machine", VALUE_TEXT, machine);
    if (verb == ORDER_ADD) {
        const uint64_t ms = pool_boot_max_ms(p->pool) + ORDER_S * UINT64_C(1000);
        put_number(t, "token_valid_s",
                   (ms < POOL_BOOT_MAX_MS_MAX ? ms : POOL_BOOT_MAX_MS_MAX) / 1000);
    }
    put_pairs(t, "label.", spec->labels, spec->labels_count);
    put_pairs(t, "option.", spec->options, spec->options_count);
}

static void doubt_extend(struct machine_watch *m, uint64_t until_us)
{
    m->doubt_until_us = until_us > m->doubt_until_us ? until_us : m->doubt_until_us;
}

static void machine_order(struct poll *p, const struct catalog_machine *record)
{
    const struct pool_watch *w = p->watch;
    struct machine_watch *m = machine_watch_get(p->watch, record->name);
    const uint64_t now_us = p->table->now.mono_us;
    if (m->order.number != 0 && !is_out(w, &m->order, now_us)) {
        doubt_extend(m, m->order.verb == ORDER_ADD ? now_us + SECONDS_US(ADD_DOUBT_S) : 0);
        m->order.number = 0;
    }
    if (m->order.number != 0 || now_us < m->not_before_us || p->left == 0 || p->pool->paused) {
        return;
    }
    if (record->state == MACHINE_WANTED && !m->added && !p->pool->deleting &&
        record->generation == p->pool->generation && w->listed_us != 0 &&
        now_us >= w->add_fault.until_us) {
        order_give(p, &m->order, ORDER_ADD, m->name);
    } else if (record->state == MACHINE_REMOVING && now_us >= m->removal.until_us &&
               (m->removed_us == 0 ||
                (m->listed > 0 && w->listed_us >= m->removed_us + SECONDS_US(LIST_LATE_S)))) {
        order_give(p, &m->order, ORDER_REMOVE, m->name);
    }
}

struct status pool_orders_fill(struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg)
{
    struct catalog_pool *pool;
    TRY(pool_or_fail(&c->catalog, q->name, &pool, msg));
    if (!pool->spec.managed) {
        return status_fail(msg, STATUS_INVALID,
                           "pool %s is external, so Skep adds no machines to it; first skep "
                           "pool set %s %s",
                           pool->name, pool->name,
                           pool->spec.max == 0 ? "--max N" : "--max none, then --max N");
    }
    if (q->state[0] == '\0' || strlen(q->state) > POOL_RUNNER_ID_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "a runner's id has 1 to %d bytes",
                           POOL_RUNNER_ID_BYTES_MAX);
    }
    const uint64_t now_us = t->now.mono_us;
    struct pool_watch *w = pool_watch_get(c, t->now, pool);
    struct poll p = {c,
                     pool,
                     w,
                     t,
                     runner_note(c, w, q->state, now_us),
                     q->limit < ORDERS_MAX ? q->limit : ORDERS_MAX};
    if (p.left > 0 && !is_out(w, &w->list, now_us) && now_us >= w->list_due_us &&
        now_us >= w->list_fault.until_us) {
        order_give(&p, &w->list, ORDER_LIST, "");
        w->list_due_us = now_us + SECONDS_US(LIST_EVERY_S);
    }
    for (const struct catalog_machine *m = pool->machines; m != nullptr; m = m->next) {
        if (m->state == MACHINE_WANTED || m->state == MACHINE_REMOVING) {
            machine_order(&p, m);
        }
    }
    return status_ok();
}

/* ---- Reports ---- */

struct pool_order_report {
    struct core *core;
    struct core_time now;
    const struct catalog_pool *pool;
    struct pool_watch *watch;
    const struct admin *args;
    struct pool_order order;
    const char *error, *message; /* error empty: success */
};

/* A provider's text goes to terminals. */
static void text_take(const char *text, char out[MACHINE_TEXT_BYTES])
{
    size_t i = 0;
    for (; text[i] != '\0' && i < MACHINE_TEXT_BYTES - 1; i++) {
        out[i] = text[i] >= ' ' && text[i] <= '~' ? text[i] : '?';
    }
    out[i] = '\0';
}

static bool error_is(const struct pool_order_report *r, const char *one, const char *other)
{
    return strcmp(r->error, one) == 0 || strcmp(r->error, other) == 0;
}

static uint64_t backoff_s(const struct pool_order_report *r, uint32_t failures)
{
    const char *text = arg_find(r->args, "retry_after_s");
    const bool add = r->order.verb == ORDER_ADD;
    uint64_t asked_s = 0;
    if (add && status_is_ok(unit_parse(UNIT_COUNT, text, strlen(text), &asked_s, nullptr)) &&
        asked_s > 0) {
        return asked_s < RETRY_AFTER_S_MAX ? asked_s : RETRY_AFTER_S_MAX;
    }
    if (add && error_is(r, "quota", "capacity")) {
        return QUOTA_S;
    }
    if (add && strcmp(r->error, "denied") == 0) {
        return ADD_RETRY_S_MAX; /* A clock may be corrected, or credentials renewed. */
    }
    const uint64_t max_s = add ? ADD_RETRY_S_MAX : RETRY_S_MAX;
    uint64_t s = RETRY_S;
    for (uint32_t i = 1; i < failures && s < max_s; i++) {
        s *= 2;
    }
    return s < max_s ? s : max_s;
}

/* Orders that were out together count as one failure. */
static void fault_note(const struct pool_order_report *r, struct provider_fault *f)
{
    char text[2 * MACHINE_TEXT_BYTES], subject[NAME_BYTES_MAX + 1];
    const uint64_t now_us = r->now.mono_us;
    f->first_us = f->count == 0 ? now_us : f->first_us;
    f->count += f->count == 0 || r->order.sent_us >= f->last_us;
    f->last_us = now_us;
    f->definite = error_is(r, "quota", "capacity") || error_is(r, "denied", "invalid");
    f->refused = f->until_us == UINT64_MAX ||
                 (r->order.verb == ORDER_ADD && error_is(r, "denied", "invalid"));
    const uint64_t until_us = f->refused && strcmp(r->error, "invalid") == 0
                                  ? UINT64_MAX
                                  : now_us + SECONDS_US(backoff_s(r, f->count));
    f->until_us = until_us > f->until_us ? until_us : f->until_us;
    (void)snprintf(text, sizeof text, "%.16s%s%.*s", r->error, r->message[0] == '\0' ? "" : ": ",
                   MACHINE_TEXT_BYTES, r->message);
    text_take(text, f->text);
    r->watch->totals.provider_errors++;
    pool_subject(r->pool->name, subject);
    decisions_add(r->core, r->now, subject, "%s failed (%s)", verbs[r->order.verb], f->text);
}

static void add_reported(const struct pool_order_report *r, struct machine_watch *m)
{
    struct provider_fault *f = &r->watch->add_fault;
    const uint64_t now_us = r->now.mono_us;
    if (r->error[0] == '\0') {
        m->added = true;
        text_take(arg_find(r->args, "id"), m->id);
        m->unlisted_until_us = now_us + SECONDS_US(LIST_LATE_S);
        *f = r->order.sent_us >= f->last_us ? (struct provider_fault){.count = 0} : *f;
        return;
    }
    if (!error_is(r, "quota", "capacity") && !error_is(r, "denied", "invalid")) {
        doubt_extend(m, now_us + SECONDS_US(ADD_DOUBT_S));
    }
    if (strcmp(r->error, "busy") == 0) {
        m->not_before_us = now_us + SECONDS_US(BUSY_S);
    } else if (r->order.sent_us >= r->watch->changed_us) { /* Otherwise it may be corrected. */
        fault_note(r, f);
    }
}

static void remove_reported(const struct pool_order_report *r, struct machine_watch *m)
{
    if (r->error[0] == '\0') {
        m->removed_us = r->now.mono_us;
        m->removal = (struct provider_fault){.count = 0};
        r->watch->list_due_us = 0;
    } else if (strcmp(r->error, "busy") == 0) {
        m->not_before_us = r->now.mono_us + SECONDS_US(BUSY_S);
    } else {
        fault_note(r, &m->removal);
    }
}

/* A row is "NAME STATE". */
static struct status row_parse(const char *row, struct name *name, bool *alive, struct errmsg *msg)
{
    const size_t size = strcspn(row, " ");
    *alive = strcmp(row + size, " stopped") != 0;
    return name_parse("machine", row, size, name, msg);
}

static struct status list_check(const struct pool_order_report *r, size_t *rows, struct errmsg *msg)
{
    for (size_t i = 0; i < r->args->args_count; i++) {
        struct name name;
        bool alive;
        if (strcmp(r->args->args[i].key, "machine") == 0) {
            TRY(row_parse(r->args->args[i].value, &name, &alive, msg));
            ++*rows;
        }
    }
    return *rows <= 2 * (size_t)POOL_MACHINES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "more than %d machines", 2 * POOL_MACHINES_MAX);
}

/* For how long the longest-serving connected node of the pool has served; -1: none is connected. */
static int64_t connected_ms(const struct pool_order_report *r)
{
    int64_t longest = -1;
    for (const struct catalog_machine *m = r->pool->machines; m != nullptr; m = m->next) {
        const int64_t ms = (int64_t)(core_wall_ms(r->core, r->now) - m->joined_ms);
        if ((m->state == MACHINE_JOINED || m->state == MACHINE_LEAVING) &&
            machine_lost_us(r->core, m) == 0 && ms > longest) {
            longest = ms;
        }
    }
    return longest;
}

static void list_take(const struct pool_order_report *r)
{
    struct pool_watch *w = r->watch;
    for (const struct catalog_machine *m = r->pool->machines; m != nullptr; m = m->next) {
        (void)machine_watch_get(w, m->name);
    }
    for (struct machine_watch *m = w->machines; m != nullptr; m = m->hh.next) {
        m->listed = m->alive = 0;
    }
    for (size_t i = 0; i < r->args->args_count; i++) {
        struct name name;
        bool alive;
        if (strcmp(r->args->args[i].key, "machine") == 0 &&
            status_is_ok(row_parse(r->args->args[i].value, &name, &alive, nullptr))) {
            struct machine_watch *m = machine_watch_get(w, name.text);
            m->listed++;
            m->alive += alive;
            m->unlisted_until_us = 0;
        }
    }
    const uint64_t soon_us = r->order.sent_us + SECONDS_US(LIST_REMOVING_EVERY_S);
    struct machine_watch *m, *next;
    HASH_ITER(hh, w->machines, m, next) {
        m->absent_us = m->alive > 0 ? 0 : m->absent_us != 0 ? m->absent_us : r->order.sent_us;
        if (m->removed_us != 0 && soon_us < w->list_due_us) {
            w->list_due_us = soon_us;
        }
        /* No look forgets the names of a paused pool. */
        if (m->listed == 0 && r->pool->paused &&
            catalog_machine_find(&r->core->catalog, m->name) == nullptr) {
            machine_watch_free(w, m);
        }
    }
    w->listed_us = r->order.sent_us;
    w->list_fault = (struct provider_fault){.count = 0};
}

static void list_reported(struct pool_order_report *r)
{
    struct errmsg msg = {.text = ""};
    size_t rows = 0;
    if (r->error[0] == '\0' && !status_is_ok(list_check(r, &rows, &msg))) {
        r->error = "invalid";
        r->message = msg.text;
    }
    const int64_t served_ms = r->error[0] == '\0' && rows == 0 ? connected_ms(r) : -1;
    const uint64_t took_ms = (r->now.mono_us - r->order.sent_us) / 1000;
    if (served_ms >= 0 && (uint64_t)served_ms < took_ms + LIST_LATE_S * UINT64_C(1000)) {
        r->watch->list_due_us = r->now.mono_us + SECONDS_US(LIST_REMOVING_EVERY_S);
        return;
    }
    if (served_ms >= 0) { /* Other credentials, region or tags would list nothing, too. */
        r->error = "invalid";
        r->message = "the list is empty although nodes are connected, and is ignored";
    }
    if (r->error[0] == '\0') {
        list_take(r);
    } else {
        fault_note(r, &r->watch->list_fault);
        r->watch->list_due_us = 0;
    }
    r->message = "";
}

/* Takes the order back if the report names it. */
static bool order_take(struct pool_order_report *r, struct pool_order *o)
{
    char text[ORDER_TEXT_BYTES];
    if (o->number == 0) {
        return false;
    }
    order_format(r->core, o, text);
    if (strcmp(text, arg_find(r->args, "order")) != 0) {
        return false;
    }
    r->order = *o;
    o->number = 0;
    r->watch->due_us = 0;
    return true;
}

static void report_take(struct pool_order_report *r)
{
    if (order_take(r, &r->watch->list)) {
        list_reported(r);
        return;
    }
    for (struct machine_watch *m = r->watch->machines; m != nullptr; m = m->hh.next) {
        if (order_take(r, &m->order)) {
            (r->order.verb == ORDER_ADD ? add_reported : remove_reported)(r, m);
            return;
        }
    }
}

/* A report of an order that is not out changes nothing: the order was given again. */
void pool_orders_report(struct core *c, struct core_time now, uint64_t peer,
                        const struct message *m)
{
    struct errmsg msg = {.text = ""};
    struct catalog_pool *pool;
    const struct status s = pool_or_fail(&c->catalog, m->admin.name, &pool, &msg);
    if (status_is_ok(s)) {
        report_take(&(struct pool_order_report){.core = c,
                                                .now = now,
                                                .pool = pool,
                                                .watch = pool_watch_get(c, now, pool),
                                                .args = &m->admin,
                                                .error = arg_find(&m->admin, "error"),
                                                .message = arg_find(&m->admin, "message")});
    }
    send_reply(c, peer, m->request, s.code, msg.text);
}
