#include "agent/save/saver.h"

#include "agent/artifact/image_draft.h"
#include "agent/save/save_upload.h"
#include "common/check.h"
#include "common/mem.h"
#include "common/share.h"
#include "proto/saves.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <utlist.h>

constexpr uint64_t REQUEST_MARK = 0x53415645; /* the upper half of the saver's request numbers */

enum {
    /* The first try reserves this much. Larger files make it measure them for the next. */
    FIRST_BYTES = 8 << 20,
    PACK_TRIES_MAX = 4,
    SPACE_TRIES_MAX = 60,
    SPACE_RETRY_MS = 500,
    BUSY_POLL_MS = 20,
    IDLE_POLL_MS = 1000,
    RETRY_MS = 250,
};

/* QUEUED -> RESERVED -> PACKING -> UPLOADING -> ENDED -> REPORTED. PACKING returns to QUEUED for
 * more space. A failure leads to ENDED. A new leader's order returns to UPLOADING. */
enum save_state {
    SAVE_QUEUED,
    SAVE_RESERVED,
    SAVE_PACKING,
    SAVE_UPLOADING,
    SAVE_ENDED,
    SAVE_REPORTED
};

struct save {
    struct saver *saver;
    enum save_state state;
    struct save_order order; /* the latest; borrows the next two members */
    struct digest stack[SAVE_STACK_MAX];
    char user[IMAGE_RUN_TEXT_BYTES_MAX + 1];
    uint64_t peer, ordered_ms, retry_ms;
    struct name function, space;
    unsigned tries, refusals;
    uv_thread_t thread;
    atomic_bool packed;
    struct save_pack pack;
    struct save_upload upload;
    struct save *prev, *next;
};

struct saver {
    struct saver_config config;
    struct save *saves; /* at most one for each instance */
    uint32_t request_last;
    uv_async_t wake;
    uv_timer_t timer;
    void (*closed)(void *data); /* set once the saver is closing */
    void *closed_data;
};

/* ---- Packing ---- */

static bool may_pack(const struct save *v)
{
    struct share_use use = {.own = 1, .total = 1};
    for (const struct save *other = v->saver->saves; other != nullptr; other = other->next) {
        if (other->state == SAVE_RESERVED || other->state == SAVE_PACKING) {
            use.own += strcmp(other->space.text, v->space.text) == 0;
            use.total++;
        }
    }
    return share_fits(use, SAVER_PACKS_MAX) || (use.own == 1 && use.total <= SAVER_THREADS_MAX);
}

/* Space may return soon, such as the disk of the previous build step. */
static struct status space_reserve(struct save *v, uint64_t now_ms)
{
    struct save_pack *p = &v->pack;
    const struct status s = image_draft_reserve(v->saver->config.images, &p->draft,
                                                v->function.text, p->reserved_bytes, &p->msg);
    if (s.code == STATUS_LIMIT && ++v->refusals < SPACE_TRIES_MAX) {
        v->retry_ms = now_ms + SPACE_RETRY_MS;
        return status_ok();
    }
    v->state = SAVE_RESERVED;
    return s;
}

static void pack_run(void *data)
{
    struct save *v = data;
    save_pack_run(&v->pack);
    atomic_store(&v->packed, true);
    (void)uv_async_send(&v->saver->wake);
}

static struct status pack_start(struct save *v)
{
    const struct saver_config *c = &v->saver->config;
    TRY(save_source_open(c->instances, &v->order, &v->pack.source, &v->pack.msg));
    v->pack.folder = image_store_folder(c->images);
    atomic_store(&v->packed, false);
    if (uv_thread_create(&v->thread, pack_run, v) != 0) {
        return status_fail(&v->pack.msg, STATUS_NOMEM, "the node cannot start a thread");
    }
    v->state = SAVE_PACKING;
    return status_ok();
}

static struct status pack_finish(struct save *v)
{
    struct save_pack *p = &v->pack;
    CHECK(uv_thread_join(&v->thread) == 0);
    if (p->needed_bytes <= p->reserved_bytes) {
        TRY(p->status);
        v->state = SAVE_UPLOADING;
        return image_draft_finish(v->saver->config.images, &p->draft, &p->image, &p->msg);
    }
    if (p->needed_bytes > v->order.bytes_max) {
        return status_fail(&p->msg, STATUS_LIMIT,
                           "the files need %" PRIu64
                           " MiB or more, counting the holes of sparse files, and a layer of this "
                           "namespace may have %" PRIu64 " MiB",
                           p->needed_bytes >> 20, v->order.bytes_max >> 20);
    }
    if (++v->tries == PACK_TRIES_MAX) {
        return status_fail(&p->msg, STATUS_CONFLICT,
                           "the files grow too fast; stop the command that writes them");
    }
    /* The instance has been running since the files were measured. */
    p->reserved_bytes = p->needed_bytes * v->tries + FIRST_BYTES;
    v->state = SAVE_QUEUED;
    return status_ok();
}

static struct status pack_step(struct save *v, uint64_t now_ms)
{
    if (v->state == SAVE_PACKING && atomic_load(&v->packed)) {
        TRY(pack_finish(v));
    }
    if (atomic_load(&v->pack.cancel)) {
        return status_ok();
    }
    if (v->state == SAVE_QUEUED && now_ms >= v->retry_ms && may_pack(v)) {
        TRY(space_reserve(v, now_ms));
    }
    const struct saver_config *c = &v->saver->config;
    if (v->state != SAVE_RESERVED || image_draft_must_wait(c->images) ||
        !save_source_has_started(c->instances, v->order.instance)) {
        return status_ok();
    }
    return pack_start(v);
}

/* ---- Uploading ---- */

static void upload_begin(struct save *v, uint32_t stored)
{
    struct saver *s = v->saver;
    buffer_close(&v->upload.chunk);
    v->upload = (struct save_upload){.config = &s->config,
                                     .pack = &v->pack,
                                     .wake = &s->wake,
                                     .peer = v->peer,
                                     .number = v->order.upload,
                                     .request = REQUEST_MARK << 32 | ++s->request_last,
                                     .asked = stored,
                                     .stored = stored};
    v->state = SAVE_UPLOADING;
}

static void upload_step(struct save *v, uint64_t now_ms)
{
    struct save_upload *u = &v->upload;
    if (!u->reading && (u->peer != v->peer || u->number != v->order.upload)) {
        upload_begin(v, 0);
    }
    if (v->state != SAVE_UPLOADING || now_ms < v->retry_ms || !save_upload_step(u)) {
        return;
    }
    v->state = SAVE_ENDED;
    if (u->status.code == STATUS_UNAVAILABLE) {
        v->retry_ms = now_ms + RETRY_MS;
        upload_begin(v, u->stored);
    }
}

static bool report_send(struct save *v)
{
    const bool packed = status_is_ok(v->pack.status);
    const struct status result = packed ? v->upload.status : v->pack.status;
    const struct message m = {
        .type = MESSAGE_SAVE_REPORT,
        .save_report = {.upload = v->order.upload,
                        .code = result.code,
                        .message = packed ? v->upload.msg.text : v->pack.msg.text,
                        .image = &v->pack.image,
                        .image_count = status_is_ok(result) ? 1 : 0,
                        .inventory = bytes_of(v->pack.inventory.data, v->pack.inventory.size)}};
    return v->saver->config.send(v->saver->config.data, v->peer, &m);
}

/* ---- All saves ---- */

static void files_release(struct save *v)
{
    save_pack_close(&v->pack);
    image_draft_discard(v->saver->config.images, &v->pack.draft);
}

/* May free the save. */
static void save_step(struct saver *s, struct save *v)
{
    const uint64_t now_ms = uv_now(s->config.loop);
    if (s->closed != nullptr || now_ms > v->ordered_ms + SAVE_ABANDONED_MS ||
        save_source_function(s->config.instances, v->order.instance) == nullptr) {
        atomic_store(&v->pack.cancel, true);
    }
    const struct status packing = pack_step(v, now_ms);
    if (!status_is_ok(packing)) {
        v->pack.status = packing;
        v->state = SAVE_ENDED;
        files_release(v);
    }
    if (!atomic_load(&v->pack.cancel)) {
        if (v->state >= SAVE_UPLOADING && status_is_ok(v->pack.status)) {
            upload_step(v, now_ms);
        }
        v->state = v->state == SAVE_ENDED && report_send(v) ? SAVE_REPORTED : v->state;
    } else if (v->state != SAVE_PACKING && !v->upload.reading) {
        files_release(v);
        buffer_close(&v->upload.chunk);
        DL_DELETE(s->saves, v);
        mem_free(v);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct saver *s = handle->data;
    if (handle != (uv_handle_t *)&s->timer) {
        uv_close((uv_handle_t *)&s->timer, on_closed);
        return;
    }
    s->closed(s->closed_data);
    mem_free(s);
}

static void on_timer(uv_timer_t *timer);

static void saves_step(struct saver *s)
{
    struct save *v, *next;
    uint64_t poll_ms = IDLE_POLL_MS;
    DL_FOREACH_SAFE(s->saves, v, next) {
        save_step(s, v);
    }
    DL_FOREACH(s->saves, v) {
        poll_ms = v->state != SAVE_REPORTED ? BUSY_POLL_MS : poll_ms;
    }
    (void)(s->saves != nullptr ? uv_timer_start(&s->timer, on_timer, poll_ms, 0)
                               : uv_timer_stop(&s->timer));
    if (s->saves == nullptr && s->closed != nullptr) {
        uv_close((uv_handle_t *)&s->wake, on_closed);
    }
}

static void on_timer(uv_timer_t *timer)
{
    saves_step(timer->data);
}

static void on_wake(uv_async_t *wake)
{
    saves_step(wake->data);
}

static struct save *save_find(const struct saver *s, struct id128 instance)
{
    struct save *v = s->saves;
    while (v != nullptr && id_compare(v->order.instance, instance) != 0) {
        v = v->next;
    }
    return v;
}

static struct save *save_new(struct saver *s, const struct save_order *order)
{
    const char *function = save_source_function(s->config.instances, order->instance);
    struct save *v = function != nullptr && order->stack.size <= sizeof v->stack
                         ? mem_zalloc(1, sizeof *v)
                         : nullptr;
    if (v == nullptr) {
        return nullptr;
    }
    *v = (struct save){.saver = s,
                       .order = *order,
                       .pack = {.order = &v->order, .reserved_bytes = FIRST_BYTES, .fd = -1}};
    if (order->stack.size > 0) {
        v->order.stack.data = memcpy(v->stack, order->stack.data, order->stack.size);
    }
    (void)snprintf(v->user, sizeof v->user, "%s", order->user);
    v->order.user = v->user;
    (void)snprintf(v->function.text, sizeof v->function.text, "%s", function);
    qname_namespace(function, &v->space);
    DL_APPEND(s->saves, v);
    return v;
}

void saver_order(struct saver *s, uint64_t peer, const struct save_order *order)
{
    struct save *v = save_find(s, order->instance);
    if (v != nullptr && digest_compare(&v->order.id, &order->id) != 0) {
        atomic_store(&v->pack.cancel, true);
        save_step(s, v);
        v = save_find(s, order->instance);
    }
    v = v == nullptr && order->upload != 0 ? save_new(s, order) : v;
    if (v != nullptr) {
        v->ordered_ms = uv_now(s->config.loop);
    }
    if (v != nullptr && order->upload != 0) {
        v->peer = peer;
        v->order.upload = order->upload;
        v->state =
            v->state == SAVE_REPORTED && !status_is_ok(v->pack.status) ? SAVE_ENDED : v->state;
    }
    saves_step(s);
}

bool saver_answer(struct saver *s, uint64_t peer, const struct message *m)
{
    if (m->request >> 32 != REQUEST_MARK ||
        (m->type != MESSAGE_REPLY && m->type != MESSAGE_CHUNK_MISSING)) {
        return false;
    }
    for (struct save *v = s->saves; v != nullptr; v = v->next) {
        if (v->upload.request == m->request && v->upload.peer == peer) {
            save_upload_answer(&v->upload, m);
        }
    }
    saves_step(s);
    return true;
}

struct status saver_open(struct saver **out, const struct saver_config *config)
{
    struct saver *s = mem_zalloc(1, sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    s->config = *config;
    CHECK(uv_async_init(config->loop, &s->wake, on_wake) == 0);
    CHECK(uv_timer_init(config->loop, &s->timer) == 0);
    s->wake.data = s->timer.data = s;
    *out = s;
    return status_ok();
}

void saver_close(struct saver *s, void (*closed)(void *data), void *data)
{
    s->closed = closed;
    s->closed_data = data;
    saves_step(s);
}
