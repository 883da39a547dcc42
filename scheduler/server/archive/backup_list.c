#include "scheduler/server/archive/backup_list.h"

#include "common/dates.h"
#include "common/mem.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/archive/backups_internal.h"
#include "scheduler/server/base/offload.h"

#include <inttypes.h>
#include <stdio.h>
#include <utlist.h>

enum {
    LISTINGS_MAX = 16,
    LISTING_US = 50 * 1000 * 1000, /* The CLI waits 60 s. */
    ROW_FIELDS = 6,
    TEXT_BYTES = 32
};

struct backup_listing {
    struct server *server;
    uint64_t session, request, asked_us;
    struct config_backup target;
    struct offload offload;
    bool running;
    atomic_bool canceled; /* The request needs no further answer. */
    /* The thread's results. */
    struct target_list list;
    struct status status;
    struct errmsg msg;
    struct backup_listing *prev, *next;
};

static void on_thread(void *data)
{
    struct backup_listing *l = data;
    struct target *t = nullptr;
    const struct status s =
        target_open(&t, &l->target, &l->server->config->cluster, &l->canceled, &l->msg);
    l->status = status_is_ok(s) ? target_list(t, &l->list, &l->msg) : s;
    target_close(t);
}

static void records_send(const struct backup_listing *l, struct session *to)
{
    struct arena a = {};
    struct record *rows = arena_zalloc(&a, l->list.count + 1, sizeof *rows);
    size_t count = 0;
    for (; rows != nullptr && count < l->list.count; count++) {
        const struct target_entry *e = &l->list.items[count];
        struct pair *p = arena_zalloc(&a, ROW_FIELDS, sizeof *p);
        char *texts = arena_alloc(&a, 4 * TEXT_BYTES);
        if (p == nullptr || texts == nullptr) {
            break;
        }
        (void)snprintf(texts, TEXT_BYTES, "%" PRIu64, e->index);
        (void)snprintf(texts + TEXT_BYTES, TEXT_BYTES, "%" PRIu64, e->bytes);
        (void)snprintf(texts + 2 * TEXT_BYTES, TEXT_BYTES, "%" PRIu64, e->time_ms);
        date_format(e->time_ms, texts + 3 * TEXT_BYTES);
        p[0] = (struct pair){.key = "name", .value = e->name};
        p[1] = (struct pair){.key = "time", .value = texts + 3 * TEXT_BYTES};
        p[2] = (struct pair){.key = "time_ms", .value = texts + 2 * TEXT_BYTES, .value_kind = 1};
        p[3] = (struct pair){.key = "index", .value = texts, .value_kind = 1};
        p[4] = (struct pair){.key = "bytes", .value = texts + TEXT_BYTES, .value_kind = 1};
        p[5] = (struct pair){.key = "payloads", .value = e->payloads ? "yes" : "no"};
        rows[count] = (struct record){.fields = p, .fields_count = ROW_FIELDS};
    }
    const struct message m = {
        .type = MESSAGE_RECORDS,
        .request = l->request,
        .records = {.message = "", .leader = "", .rows = rows, .rows_count = count}};
    if (rows == nullptr || count < l->list.count) {
        session_records_fail(l->server, to, l->request, STATUS_NOMEM, "out of memory");
    } else {
        session_send(l->server, to, &m);
    }
    arena_close(&a);
}

/* Cancels the listing, and frees it unless its thread still runs. */
static void listing_end(struct backup_listing *l)
{
    atomic_store(&l->canceled, true);
    if (!l->running) {
        DL_DELETE(l->server->backups->listings, l);
        config_backup_close(&l->target);
        target_list_close(&l->list);
        mem_free(l);
    }
}

/* NULL if nobody waits for the answer. */
static struct session *client_find(struct backup_listing *l)
{
    return atomic_load(&l->canceled) ? nullptr : session_find(l->server, l->session);
}

static void listing_answer(struct backup_listing *l, struct status status, const char *why)
{
    struct session *to = client_find(l);
    if (to != nullptr && backup_settings_are(l->server, &l->target)) {
        schedule_listed(l->server->backups, status_is_ok(status) ? &l->list : nullptr);
    }
    if (to != nullptr && status_is_ok(status)) {
        records_send(l, to);
    } else if (to != nullptr) {
        session_records_fail(l->server, to, l->request, status.code, why);
    }
    listing_end(l);
}

static void on_listed(void *data)
{
    struct backup_listing *l = data;
    struct backups *b = l->server->backups;
    l->running = false;
    listing_answer(l, l->status, l->msg.text);
    backups_ended(b);
}

static void listing_start(struct backup_listing *l)
{
    struct errmsg msg = {.text = ""};
    l->status = status_fail(&l->msg, STATUS_UNAVAILABLE, "cannot start a thread");
    l->offload = (struct offload){.work = on_thread, .done = on_listed, .data = l};
    const struct status s = offload_start(&l->offload, l->server->loop, &msg);
    if (status_is_ok(s)) {
        l->running = true;
        l->server->backups->under_way++;
    } else {
        listing_answer(l, s, msg.text);
    }
}

void backup_listings_tick(struct server *s, uint64_t now_us)
{
    struct backup_listing *l, *next;
    DL_FOREACH_SAFE(s->backups->listings, l, next) {
        if (client_find(l) == nullptr) {
            listing_end(l);
        } else if (now_us >= l->asked_us + LISTING_US) {
            listing_answer(l, status_of(STATUS_TIMEOUT),
                           "the backup target did not respond in time");
        } else if (l->target.to == nullptr) {
            listing_answer(l, status_of(STATUS_NOT_FOUND), BACKUP_SETTINGS_NONE);
        } else if (!l->running && !schedule_delays_list(s->backups, l->asked_us, now_us)) {
            listing_start(l);
        }
    }
}

void backup_listings_stop(struct server *s)
{
    struct backup_listing *l, *next;
    DL_FOREACH_SAFE(s->backups->listings, l, next) {
        listing_end(l);
    }
}

/* Listings that hang on a former target must not block those of the current target. */
static bool is_full(const struct server *s)
{
    size_t count = 0;
    for (const struct backup_listing *l = s->backups->listings; l != nullptr; l = l->next) {
        count += backup_settings_are(s, &l->target);
    }
    return count >= LISTINGS_MAX;
}

void backups_query(struct server *s, struct session *from, const struct message *m)
{
    if (s->closing) {
        return; /* The client repeats the query when the connection closes. */
    }
    if (is_full(s)) {
        session_records_fail(s, from, m->request, STATUS_LIMIT,
                             "too many concurrent requests; try again");
        return;
    }
    const uint64_t now_us = server_now(s).mono_us;
    struct backup_listing *l = mem_must(mem_alloc(sizeof *l));
    *l = (struct backup_listing){
        .server = s, .session = from->handle, .request = m->request, .asked_us = now_us};
    backup_settings_copy(s, &l->target);
    DL_APPEND(s->backups->listings, l);
    schedule_tick(s->backups, now_us);
    backup_listings_tick(s, now_us);
}
