#include "common/log.h"
#include "common/mem.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/archive/backup_fetch.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/archive/backups_internal.h"
#include "scheduler/state/catalog_restore.h"

#include <inttypes.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <string.h>

enum read_state {
    READ_WAITING, /* for the state to be free to pin */
    READ_MAKING,  /* or fetching */
    READ_ENDED,   /* The last piece, or the failure, waits for its request. */
    READ_OVER,    /* nobody wants it: what is under way frees it */
};

/* A user's backup: WAITING -> MAKING -> ENDED -> gone; MAKING -> OVER -> gone. */
struct backup_read {
    struct backups *b;
    uint64_t session, request;
    enum read_state state;
    struct making *making;
    struct fetching *fetching;
    bool asked; /* `request` has no answer yet. */
    bool without_images;
    uint64_t offset, used_us;
    struct status status; /* in READ_ENDED, with msg */
    struct errmsg msg;
    struct backup_stream stream;
    struct backup_read *prev, *next;
};

/* ---- Answers ---- */

static void fail(struct server *s, uint64_t session, uint64_t request, enum status_code code,
                 const char *text)
{
    struct session *to = session_find(s, session);
    if (to == nullptr || request == 0) {
        return;
    }
    const struct message m = {
        .type = MESSAGE_BACKUP_DATA,
        .request = request,
        .backup_data = {.code = code,
                        .message = text,
                        .leader = code == STATUS_NOT_LEADER ? members_leader_address(s) : ""}};
    session_send(s, to, &m);
}

static void read_free(struct backup_read *r)
{
    struct backups *b = r->b;
    DL_DELETE(b->reads, r);
    b->reads_count--;
    backup_stream_close(&r->stream);
    mem_free(r);
}

/* Nobody wants it any more. */
static void read_drop(struct backup_read *r)
{
    if (r->state == READ_MAKING) {
        backup_stream_cancel(&r->stream);
        if (r->making != nullptr) {
            making_cancel(r->making);
        } else if (r->fetching != nullptr) {
            fetching_cancel(r->fetching);
        }
        r->state = READ_OVER;
    } else if (r->state != READ_OVER) {
        read_free(r);
    }
}

void backups_ended(struct backups *b)
{
    CHECK(b->under_way > 0);
    if (--b->under_way == 0 && b->stopped != nullptr) {
        b->stopped(b->server);
    }
}

/* ---- Sending ---- */

/* Answers the open request if a piece is ready. The total is known only with the last piece. */
static void send_piece(void *data)
{
    struct backup_read *r = data;
    struct server *s = r->b->server;
    struct session *to = session_find(s, r->session);
    const bool end = r->state == READ_ENDED;
    if (!r->asked || to == nullptr || r->state == READ_OVER ||
        !(end || atomic_load(&r->stream.full))) {
        return;
    }
    const size_t size = status_is_ok(r->status) ? r->stream.size : 0;
    const struct message m = {.type = MESSAGE_BACKUP_DATA,
                              .request = r->request,
                              .backup_data = {.code = r->status.code,
                                              .message = r->msg.text,
                                              .leader = "",
                                              .offset = r->offset,
                                              .total = end ? r->offset + size : 0,
                                              .data = bytes_of(r->stream.piece, size),
                                              .end = end}};
    r->asked = false;
    r->offset += size;
    r->used_us = server_now(s).mono_us;
    session_send(s, to, &m);
    if (end) {
        read_free(r);
    } else {
        backup_stream_release(&r->stream);
    }
}

/* The file was made or fetched, or that has failed. */
static void on_file(void *data, const struct made_backup *made)
{
    struct backup_read *r = data;
    struct backups *b = r->b;
    if (r->fetching != nullptr && made->status.code == STATUS_CORRUPT) {
        schedule_suspect_damage(b);
    }
    r->making = nullptr;
    r->fetching = nullptr;
    if (r->state == READ_OVER) {
        read_free(r);
    } else {
        r->state = READ_ENDED;
        r->status = made->status;
        (void)snprintf(r->msg.text, sizeof r->msg.text, "%s", made->why);
        send_piece(r);
    }
    backups_ended(b);
}

static void on_made(void *data, const struct made_backup *made)
{
    struct backup_read *r = data;
    if (status_is_ok(made->status)) {
        r->b->made++;
        LOG_INFO("backup made", LOG_UINT("bytes", made->bytes), LOG_UINT("index", made->index),
                 LOG_UINT("payloads", made->totals.payloads),
                 LOG_UINT("chunks", made->totals.chunks));
    } else if (made->status.code != STATUS_CANCELED) {
        r->b->failed++;
        LOG_WARN("backup failed", LOG_STR("code", status_name(made->status.code)),
                 LOG_STR("why", made->why));
    }
    on_file(r, made);
}

static void read_fetch(struct backup_read *r, const char *name)
{
    struct errmsg msg = {.text = ""};
    struct status s = fetching_start(r->b->server, name, &r->stream, on_file, &r->fetching, &msg);
    if (status_is_ok(s)) {
        r->state = READ_MAKING;
        r->b->under_way++;
    } else {
        fail(r->b->server, r->session, r->request, s.code, msg.text);
        read_free(r);
    }
}

/* Begins to make it, or lets it wait. */
static void read_begin(struct backup_read *r, uint64_t now_us)
{
    struct backups *b = r->b;
    struct errmsg msg = {.text = ""};
    const struct making_order order = {.stream = &r->stream,
                                       .without_images = r->without_images,
                                       .actor = {.time_ms = server_now(b->server).unix_ms}};
    struct status s = making_start(b->server, &order, on_made, r, &r->making, &msg);
    if (status_is_ok(s)) {
        r->state = READ_MAKING;
        b->under_way++;
    } else if (s.code != STATUS_UNAVAILABLE ||
               now_us - r->used_us > (uint64_t)BACKUP_PIN_MS * 1000) {
        b->failed++;
        fail(b->server, r->session, r->request, s.code, msg.text);
        read_free(r);
    }
}

static struct backup_read *read_find(const struct backups *b, uint64_t session)
{
    struct backup_read *r = b->reads;
    while (r != nullptr && (r->session != session || r->state == READ_OVER)) {
        r = r->next;
    }
    return r;
}

static void answer_get(struct backups *b, struct session *from, const struct message *m)
{
    struct server *s = b->server;
    struct backup_read *r = read_find(b, from->handle);
    if (m->backup_get.offset > 0) {
        if (r == nullptr || r->asked || m->backup_get.offset != r->offset) {
            fail(s, from->handle, m->request, STATUS_CONFLICT,
                 "no backup is being read over this connection; restart the backup");
            return;
        }
        r->request = m->request;
        r->asked = true;
        send_piece(r);
        return;
    }
    if (!m->backup_get.stale && !core_is_leader(s->core)) {
        fail(s, from->handle, m->request, STATUS_NOT_LEADER, "this scheduler is not the leader");
        return;
    }
    if (r != nullptr && !r->asked) {
        read_drop(r); /* It is begun anew. */
    } else if (r != nullptr) {
        fail(s, from->handle, m->request, STATUS_CONFLICT,
             "a backup is already in progress on this connection");
        return;
    }
    if (b->reads_count >= BACKUPS_MAX) {
        fail(s, from->handle, m->request, STATUS_LIMIT,
             "other backups are being read; try again in a minute");
        return;
    }
    r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        fail(s, from->handle, m->request, STATUS_NOMEM, "out of memory");
        return;
    }
    r->b = b;
    r->session = from->handle;
    r->request = m->request;
    r->asked = true;
    r->without_images = m->backup_get.without_images;
    r->used_us = server_now(s).mono_us;
    backup_stream_init(&r->stream, send_piece, r);
    DL_APPEND(b->reads, r);
    b->reads_count++;
    if (!core_is_leader(s->core) && gate_enforces(s->core)) {
        audit_files_owe(s, from);
    }
    if (m->backup_get.name[0] != '\0') {
        read_fetch(r, m->backup_get.name);
    } else {
        read_begin(r, r->used_us);
    }
}

/* ---- Restoring ---- */

struct restoring {
    struct server *server;
    uint64_t session, request;
};

static void on_restored(void *data, struct status status, const char *message, uint64_t index)
{
    struct restoring *r = data;
    char text[ERRMSG_BYTES_MAX];
    if (status.code == STATUS_CONFLICT || status.code == STATUS_UNSUPPORTED) {
        /* The usual cause is a context that still selects the old cluster. */
        (void)snprintf(text, sizeof text, "cannot restore into cluster %s (scheduler %s at %s): %s",
                       r->server->config->cluster.text, r->server->config->id.text,
                       r->server->advertised.text, message);
        message = text;
    }
    session_reply_detail(r->server, r->session, r->request, status, message, index,
                         bytes_of(nullptr, 0));
    mem_free(r);
}

/* The certificates that a backup's revocations must not lock out. */
struct certificates {
    struct pair items[1 + CATALOG_SCHEDULERS_MAX];
    char names[1 + CATALOG_SCHEDULERS_MAX][2 * NAME_BYTES_MAX];
    size_t count;
};

static void certificate_add(struct certificates *l, const struct identity *id)
{
    char *name = l->names[l->count];
    (void)snprintf(name, sizeof l->names[0], "%s/%s", role_name(id->role), id->name.text);
    l->items[l->count++] = (struct pair){.key = name, .value = id->serial};
}

static void certificates_list(struct server *s, const struct session *from, struct certificates *l)
{
    certificate_add(l, &from->who);
    for (const struct catalog_setting *k = core_catalog(s->core)->schedulers; k != nullptr;
         k = k->hh.next) {
        const struct session *peer = members_session(s, member_id_of(k->key), false);
        if (strcmp(k->key, s->config->id.text) == 0) {
            certificate_add(l, link_hub_own(s->hub));
        } else if (peer != nullptr) {
            certificate_add(l, link_peer(peer->link));
        }
    }
}

static void take_piece(struct backups *b, struct session *from, const struct message *m)
{
    struct server *s = b->server;
    const struct backup_data *d = &m->backup_data;
    if (!core_is_leader(s->core)) {
        session_reply(s, from, m->request, STATUS_NOT_LEADER, "this scheduler is not the leader");
        return;
    }
    if (d->offset == 0) {
        b->restore_session = from->handle;
        CHECK(RAND_bytes((unsigned char *)&b->restore, sizeof b->restore) == 1);
    } else if (b->restore_session != from->handle) {
        session_reply(s, from, m->request, STATUS_CONFLICT,
                      "another restore has started; restart this restore");
        return;
    }
    struct certificates certificates = {.count = 0};
    if (d->restore_kind == RESTORE_SAME_CA) {
        certificates_list(s, from, &certificates);
    }
    const struct command_restore piece = {.restore = b->restore,
                                          .offset = d->offset,
                                          .total = d->total,
                                          .data = d->data,
                                          .hold = d->hold,
                                          .kind = d->restore_kind,
                                          .certificates = certificates.items,
                                          .certificates_count = certificates.count};
    struct errmsg msg = {.text = ""};
    struct status judged = core_restore_judge(s->core, &piece, &msg);
    if (!status_is_ok(judged)) {
        session_reply(s, from, m->request, judged.code, msg.text);
        return;
    }
    struct restoring *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        session_reply(s, from, m->request, STATUS_NOMEM, "out of memory");
        return;
    }
    *r = (struct restoring){.server = s, .session = from->handle, .request = m->request};
    char by[2 * NAME_BYTES_MAX];
    session_who(from, by);
    const struct command cmd = {.type = COMMAND_RESTORE, .by = by, .command_restore = piece};
    core_submit(s->core, server_now(s), &cmd, on_restored, r);
}

/* ---- The front end's calls ---- */

void backups_receive(struct server *s, struct session *from, const struct message *m)
{
    if (m->type == MESSAGE_BACKUP_GET) {
        answer_get(s->backups, from, m);
    } else {
        take_piece(s->backups, from, m);
    }
}

void backups_session_closed(struct server *s, uint64_t handle)
{
    struct backup_read *r, *next;
    DL_FOREACH_SAFE(s->backups->reads, r, next) {
        if (r->session == handle) {
            read_drop(r);
        }
    }
}

/* skep dev names its cluster dev, and listens on loopback. */
static bool is_production(const struct scheduler_config *c)
{
    return strcmp(c->cluster.text, "dev") != 0 || strncmp(c->listen, "127.", strlen("127.")) != 0;
}

static void report(struct server *s)
{
    struct backups *b = s->backups;
    struct core_time now = server_now(s);
    struct backup_report r;
    schedule_report(b, &r);
    r.production = is_production(s->config);
    memcpy(r.old_versions, b->versions.problem, sizeof r.old_versions);
    core_backups_report(s->core, now, &r);
    const struct backup_times t =
        core_is_leader(s->core) ? core_backup_times(s->core, now) : (struct backup_times){};
    b->last_s = t.last_ms / 1000;
    b->deadline_s = t.deadline_ms / 1000;
}

void backups_tick(struct server *s, uint64_t now_us)
{
    struct backup_read *r, *next;
    DL_FOREACH_SAFE(s->backups->reads, r, next) {
        if (r->state == READ_WAITING) {
            read_begin(r, now_us);
        } else if (!r->asked && now_us - r->used_us > (uint64_t)BACKUP_IDLE_MS * 1000) {
            read_drop(r);
        }
    }
    backup_settings_tick(s, now_us);
    schedule_tick(s->backups, now_us);
    backup_listings_tick(s, now_us);
    backup_probes_tick(s, now_us);
    backup_versions_tick(s, now_us);
    report(s);
}

struct status backups_open(struct server *s, struct errmsg *msg)
{
    s->backups = mem_zalloc(1, sizeof *s->backups);
    if (s->backups == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    s->backups->server = s;
    return schedule_open(s->backups, msg);
}

void backups_stop(struct server *s, void (*stopped)(struct server *s))
{
    struct backups *b = s->backups;
    struct backup_read *r, *next;
    DL_FOREACH_SAFE(b->reads, r, next) {
        read_drop(r);
    }
    schedule_stop(b);
    backup_listings_stop(s);
    backup_probes_tick(s, UINT64_MAX);
    backup_versions_stop(s);
    if (b->under_way == 0) {
        stopped(s);
    } else {
        b->stopped = stopped;
    }
}

void backups_close(struct server *s)
{
    if (s->backups != nullptr) {
        schedule_close(s->backups);
        backup_versions_close(s);
        mem_free(s->backups);
        s->backups = nullptr;
    }
}
