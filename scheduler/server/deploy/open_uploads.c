#include "scheduler/server/deploy/open_uploads.h"

#include "common/check.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/server/deploy/chunk_queue.h"
#include "scheduler/server/deploy/upload_tickets.h"

#include <inttypes.h>
#include <string.h>

enum {
    COLLECTION_WAIT_US = 30 * 1000000,
    OVERHEAD_PART = 32, /* of the disk's space goes to partly used blocks and to directories */
};

struct open_upload {
    uint64_t id; /* 0: of a restore */
    struct name user;
    uint64_t peer; /* the latest session */
    struct access_scope space;
    struct core_time began;
    uint64_t deadline_us;
    uint64_t reserved_bytes; /* not sent yet */
    uint64_t reserved_us;
    struct upload_ticket *ticket; /* for reserved_bytes; may be NULL */
    uint64_t wait_until_us;       /* for a collection; 0: it has lacked no space */
    bool ending;                  /* unless its client returns before the deadline */
    bool refused;                 /* a chunk of its latest session did not fit */
    bool uncommitted;             /* it has put chunks that nothing refers to */
    struct open_upload *prev, *next;
};

static void reserved_set(struct server *s, struct open_upload *u, uint64_t bytes)
{
    s->chunk_space.reserved_bytes = s->chunk_space.reserved_bytes - u->reserved_bytes + bytes;
    u->reserved_bytes = bytes;
}

/* ---- Tickets ---- */

/* Does for the bytes that lanes have taken what open_uploads_put does for a reserved chunk. */
static void charged_take(struct server *s, struct open_upload *u, uint64_t bytes)
{
    if (bytes == 0) {
        return;
    }
    const struct core_time now = server_now(s);
    CHECK(bytes <= u->reserved_bytes);
    reserved_set(s, u, u->reserved_bytes - bytes);
    uploads_charge(s->core, now, u->space.text, 0);
    u->uncommitted = true;
    u->deadline_us = now.mono_us + (uint64_t)OPEN_UPLOAD_IDLE_MS * 1000;
}

static void ticket_end(struct server *s, struct open_upload *u)
{
    if (u->ticket != nullptr) {
        charged_take(s, u, upload_ticket_revoke(s->upload_tickets, u->ticket));
        u->ticket = nullptr;
    }
}

static void tickets_settle(struct server *s)
{
    for (struct open_upload *u = s->open_uploads; u != nullptr; u = u->next) {
        if (u->ticket != nullptr) {
            charged_take(s, u, upload_ticket_settle(u->ticket));
        }
    }
}

/* A gateway has no lanes. A builder's lanes are its agent's. */
static bool may_use_lanes(struct server *s, const struct session *from)
{
    if (from == nullptr || from->who.role != ROLE_USER || !core_is_leader(s->core)) {
        return false;
    }
    if (from->carrier != nullptr &&
        (id_is_zero(from->builder) || !builder_sessions_keep(s, from))) {
        return false;
    }
    return gate_may_upload(s->core, server_now(s), from->handle);
}

/* ---- Space ---- */

static uint64_t less(uint64_t from, uint64_t bytes)
{
    return from > bytes ? from - bytes : 0;
}

void chunks_report(struct server *s)
{
    struct chunk_space *space = &s->chunk_space;
    tickets_settle(s);
    const uint64_t disk = chunk_store_disk_available(s->chunks);
    const uint64_t usable = disk - disk / OVERHEAD_PART;
    const uint64_t pending = chunk_queue_bytes(s) + space->reserved_bytes;
    const bool is_estimate = !chunk_store_is_counted(s->chunks);
    space->bytes = chunk_store_bytes(s->chunks);
    space->limit_bytes = s->config->chunk_bytes_max;
    space->disk_is_smaller = usable < less(space->limit_bytes, space->bytes);
    const uint64_t capacity = space->disk_is_smaller ? space->bytes + usable : space->limit_bytes;
    space->available_bytes = less(capacity, space->bytes + pending);
    s->storage.report.chunks_capacity_bytes = capacity;
    uploads_store(s->core, space->bytes + pending, capacity);
    uploads_store_estimated(s->core, is_estimate);
}

static struct status refuse(const struct server *s, uint64_t bytes, struct errmsg *msg)
{
    const struct chunk_space *space = &s->chunk_space;
    return status_fail(
        msg, STATUS_LIMIT,
        "the %s of scheduler %s is too full: the upload needs %" PRIu64 " bytes, and %" PRIu64
        " are available%s; %s",
        space->disk_is_smaller ? "disk" : "chunk store", s->config->id.text, bytes,
        space->available_bytes, space->reserved_bytes > 0 ? " beside other uploads" : "",
        space->disk_is_smaller ? "free disk space or enlarge the disk; see skep alerts"
                               : "delete unused images and functions, or raise limits.chunks");
}

static struct status space_take(struct server *s, const struct open_upload *u,
                                const struct upload *upload, struct errmsg *msg)
{
    chunks_report(s);
    const bool fits = upload->bytes <= s->chunk_space.available_bytes;
    if (!fits && s->chunk_space.disk_is_smaller) {
        return refuse(s, upload->bytes, msg);
    }
    TRY(uploads_admit(s->core, server_now(s), upload, msg));
    if (!fits) {
        uploads_refund(s->core, u->space.text, upload->bytes);
        return refuse(s, upload->bytes, msg);
    }
    return status_ok();
}

static bool space_may_come(const struct server *s, const struct open_upload *u)
{
    bool ending = false;
    for (const struct open_upload *other = s->open_uploads; other != nullptr; other = other->next) {
        ending = ending || (other != u && (other->ending || other->refused));
    }
    return ending || chunk_collector_is_busy(&s->collector);
}

/* An upload is refused only after a collection, unless its client would not ask again. */
static struct status admit(struct server *s, struct open_upload *u, const struct upload *upload,
                           struct errmsg *msg)
{
    const uint64_t now_us = server_now(s).mono_us;
    const bool is_estimate = !chunk_store_is_counted(s->chunks);
    u->space = uploads_namespace(s->core, server_now(s), upload);
    const struct status taken = space_take(s, u, upload, msg);
    if (taken.code != STATUS_LIMIT) {
        return taken;
    }
    if (!core_is_leader(s->core)) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is not the leader");
    }
    if (is_estimate) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "scheduler %s is nearly full, and is still counting its stored chunks "
                           "after a start; try again",
                           s->config->id.text);
    }
    if (u->wait_until_us == 0) {
        u->wait_until_us = now_us + COLLECTION_WAIT_US;
        chunk_collector_request(s);
        uploads_collect(s->core, server_now(s));
    }
    const bool may_come = space_may_come(s, u) ||
                          uploads_make_space(s->core, server_now(s), u->space.text, upload->bytes);
    return u->id != 0 && now_us < u->wait_until_us && may_come ? status_of(STATUS_UNAVAILABLE)
                                                               : taken;
}

static void reserved_release(struct server *s, struct open_upload *u)
{
    ticket_end(s, u);
    uploads_refund(s->core, u->space.text, u->reserved_bytes);
    reserved_set(s, u, 0);
}

/* ---- The table ---- */

static struct open_upload *upload_find(const struct server *s, const struct session *from,
                                       uint64_t id)
{
    struct open_upload *u = s->open_uploads;
    while (u != nullptr && (u->id != id || strcmp(u->user.text, from->who.name.text) != 0)) {
        u = u->next;
    }
    return u;
}

static struct status upload_new(struct server *s, const struct session *from, const char *function,
                                struct open_upload **out, struct errmsg *msg)
{
    chunks_report(s);
    const struct core_time now = server_now(s);
    const struct access_scope space =
        uploads_namespace(s->core, now, &(struct upload){from->handle, function, 0});
    struct share_use use = {.own = 1, .total = 1};
    for (const struct open_upload *other = s->open_uploads; other != nullptr; other = other->next) {
        use.own += strcmp(other->space.text, space.text) == 0;
        use.total++;
    }
    const bool fits = share_fits(use, OPEN_UPLOADS_MAX);
    struct open_upload *u = fits ? mem_zalloc(1, sizeof *u) : nullptr;
    if (u == nullptr) {
        return fits ? status_fail(msg, STATUS_NOMEM, "out of memory")
                    : status_fail(msg, STATUS_LIMIT,
                                  "%" PRIu64
                                  " uploads are in progress, which is the limit; try again",
                                  use.own - 1);
    }
    *u = (struct open_upload){.user = from->who.name, .space = space, .began = now};
    DL_APPEND(s->open_uploads, u);
    *out = u;
    return status_ok();
}

/* Finds or opens the upload, and moves its deadline. */
static struct status upload_get(struct server *s, const struct session *from, uint64_t id,
                                const char *function, struct open_upload **out, struct errmsg *msg)
{
    if (id != 0 && !core_is_leader(s->core)) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is not the leader");
    }
    struct open_upload *u = upload_find(s, from, id);
    if (u == nullptr) {
        TRY(upload_new(s, from, function, &u, msg));
    }
    CHECK(u != nullptr);
    const uint64_t idle_ms = id != 0 ? (uint64_t)OPEN_UPLOAD_IDLE_MS : (uint64_t)UPLOADS_GRACE_MS;
    if (u->peer != from->handle) {
        ticket_end(s, u);
    }
    u->id = id;
    u->refused = u->refused && u->peer == from->handle;
    u->peer = from->handle;
    u->ending = false;
    u->deadline_us = server_now(s).mono_us + idle_ms * 1000;
    *out = u;
    return status_ok();
}

static void upload_end_soon(struct open_upload *u, uint64_t now_us)
{
    if (!u->ending) {
        u->ending = true;
        u->deadline_us = now_us + (uint64_t)OPEN_UPLOAD_RECONNECT_MS * 1000;
    }
}

static void upload_end(struct server *s, struct open_upload *u)
{
    reserved_release(s, u);
    if (u->uncommitted) {
        chunk_collector_request(s);
    }
    DL_DELETE(s->open_uploads, u);
    mem_free(u);
}

/* ---- Requests ---- */

struct status open_uploads_query(struct server *s, const struct session *from,
                                 const struct chunk_query *query, struct errmsg *msg)
{
    struct open_upload *u = upload_find(s, from, query->upload);
    chunks_report(s);
    if (query->ends && u != nullptr) {
        upload_end(s, u);
    }
    if (query->ends || (query->upload == 0 && query->digests.size == 0)) {
        return status_ok();
    }
    if (query->reserve_bytes > (query->upload == 0 ? 0 : CONFIG_CHUNK_BYTES_MAX)) {
        return status_fail(msg, STATUS_INVALID,
                           "chunk_query.reserve_bytes: too large, or without an upload");
    }
    TRY(upload_get(s, from, query->upload, query->function, &u, msg));
    if (query->reserve_bytes > 0) {
        reserved_release(s, u);
        TRY(admit(s, u, &(struct upload){from->handle, query->function, query->reserve_bytes},
                  msg));
        reserved_set(s, u, query->reserve_bytes);
        u->reserved_us = server_now(s).mono_us;
        u->wait_until_us = 0;
    }
    return status_ok();
}

struct status open_uploads_put(struct server *s, const struct session *from,
                               const struct chunk_put *put, bool *stores, struct errmsg *msg)
{
    const struct core_time now = server_now(s);
    struct upload upload = {from->handle, put->function, put->data.size};
    struct open_upload *u = nullptr;
    TRY(upload_get(s, from, put->upload, put->function, &u, msg));
    ticket_end(s, u);
    *stores = true;
    u->uncommitted = true;
    uploads_charge(s->core, now, u->space.text, 0);
    if (upload.bytes <= u->reserved_bytes) {
        reserved_set(s, u, u->reserved_bytes - upload.bytes);
        return status_ok();
    }
    reserved_release(s, u);
    if (chunk_store_has(s->chunks, &put->digest)) {
        upload.bytes = chunk_store_bytes_before(s->chunks, &put->digest, uploads_period_ms(now));
        *stores = uploads_renew(s->core, now, &upload);
        return status_ok();
    }
    const struct status admitted = admit(s, u, &upload, msg);
    if (admitted.code == STATUS_LIMIT) {
        u->refused = true;
    }
    return admitted;
}

bool open_uploads_ticket(struct server *s, const struct session *from, uint64_t id,
                         struct digest *out)
{
    struct open_upload *u = upload_find(s, from, id);
    if (u == nullptr || u->reserved_bytes == 0 || !may_use_lanes(s, from)) {
        return false;
    }
    if (u->ticket == nullptr) {
        u->ticket = upload_ticket_issue(s->upload_tickets, link_peer(from->link), &u->space,
                                        u->reserved_bytes);
    }
    if (u->ticket != nullptr) {
        *out = *upload_ticket_number(u->ticket);
    }
    return u->ticket != nullptr;
}

void open_uploads_job_ended(struct server *s, const struct deploy_job *job, bool committed)
{
    struct open_upload *only = nullptr;
    size_t count = 0;
    tickets_settle(s);
    for (struct open_upload *u = s->open_uploads; u != nullptr; u = u->next) {
        if (u->peer == job->client && u->id == 0) {
            upload_end_soon(u, server_now(s).mono_us);
        }
        only = u->peer == job->client ? u : only;
        count += u->peer == job->client;
    }
    /* The job does not say which upload it completes. In doubt, a collection finds out. */
    if (committed && count == 1 && !job->is_layer) {
        only->uncommitted = false;
    }
}

void open_uploads_end(struct server *s, uint64_t peer, uint64_t id, bool committed)
{
    const struct session *from = id != 0 ? session_find(s, peer) : nullptr;
    struct open_upload *u = from != nullptr ? upload_find(s, from, id) : nullptr;
    if (u != nullptr) {
        ticket_end(s, u);
        u->uncommitted = u->uncommitted && !committed;
        upload_end(s, u);
    }
}

void open_uploads_oldest(const struct server *s, struct core_time *oldest)
{
    for (const struct open_upload *u = s->open_uploads; u != nullptr; u = u->next) {
        *oldest = chunk_collector_earlier(*oldest, u->began);
    }
}

/* A client is silent while its image is verified and replicated. */
static bool has_job(const struct server *s, const struct open_upload *u)
{
    const struct deploy_job *job = s->deploys;
    while (job != nullptr && job->client != u->peer) {
        job = job->hh.next;
    }
    return job != nullptr;
}

/* A restore would not notice that its chunks were removed while it reconnected. */
static bool may_be_restore(const struct server *s, const struct open_upload *u)
{
    return u->id == 0 && u->uncommitted && core_catalog(s->core)->functions == nullptr;
}

void open_uploads_tick(struct server *s, uint64_t now_us)
{
    struct open_upload *u, *next;
    DL_FOREACH_SAFE(s->open_uploads, u, next) {
        if (u->ticket != nullptr && !may_use_lanes(s, session_find(s, u->peer))) {
            ticket_end(s, u);
        }
        const bool disconnected = session_find(s, u->peer) == nullptr;
        if (u->refused || (disconnected && !may_be_restore(s, u))) {
            upload_end_soon(u, now_us);
        }
        /* The namespace's count may forget a reservation of that age. */
        if (u->space.text[0] != '\0' &&
            now_us > u->reserved_us + (uint64_t)UPLOADS_GRACE_MS * 1000) {
            reserved_release(s, u);
        }
        if (now_us >= u->deadline_us && !has_job(s, u)) {
            upload_end(s, u);
        }
    }
}

void open_uploads_close(struct server *s)
{
    while (s->open_uploads != nullptr) {
        struct open_upload *u = s->open_uploads;
        if (u->ticket != nullptr) {
            (void)upload_ticket_revoke(s->upload_tickets, u->ticket);
        }
        DL_DELETE(s->open_uploads, u);
        mem_free(u);
    }
}
