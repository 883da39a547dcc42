/* Runs the reads and writes of snapshots on the thread pool, and applies their results to the table
 * on the loop. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/disk/removal_queue.h"
#include "agent/snapshot/snapshot_work.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/log.h"

#include <fcntl.h>
#include <stdio.h>

static void on_work(uv_work_t *work)
{
    snapshot_work_run(work->data);
}

static void on_work_done(uv_work_t *work, int status);

struct status snapshots_work_start(struct snapshots_entry *e, const struct snapshot_work *how)
{
    struct snapshot_work *w = mem_alloc(sizeof *w);
    if (w == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *w = *how;
    w->work.data = w;
    w->data = e;
    w->store = e->table->store;
    w->cancel = &e->table->cancel;
    w->status = status_ok();
    if (w->kind == WORK_DELETE) {
        removal_queue_add(e->table->config.loop, &w->work, nullptr, on_work, on_work_done);
    } else {
        CHECK(uv_queue_work(e->table->config.loop, &w->work, on_work, on_work_done) == 0);
    }
    e->works++;
    e->table->works++;
    return status_ok();
}

bool snapshots_open_begin(struct snapshots_entry *e)
{
    const struct snapshot_work w = {
        .kind = WORK_GET, .name = e->name, .key = e->key, .files = {-1, -1}};
    e->opening =
        e->opening || (e->table->store != nullptr && status_is_ok(snapshots_work_start(e, &w)));
    return e->opening;
}

void snapshots_disk_forget(struct snapshots_entry *e, const struct digest *name)
{
    if (e->table->store == nullptr || digest_is_zero(name)) {
        return;
    }
    const struct snapshot_work w = {.kind = WORK_DELETE, .name = *name, .files = {-1, -1}};
    (void)!status_is_ok(snapshots_work_start(e, &w)); /* the store's own limit removes it later */
}

void snapshots_disk_put(struct snapshots_entry *e)
{
    const struct snapshots *t = e->table;
    struct snapshot_work put = {.kind = WORK_PUT,
                                .key = e->key,
                                .runners = t->config.runners,
                                .root = t->config.root,
                                .files = {-1, -1}};
    put.facts.function = e->function;
    (void)snprintf(put.facts.node.text, sizeof put.facts.node.text, "%s", t->config.node);
    if (t->store != nullptr && status_is_ok(snapshots_files_share(e, &put.files)) &&
        !status_is_ok(snapshots_work_start(e, &put))) {
        cleanup_close(&put.files.state_fd);
        cleanup_close(&put.files.memory_fd);
    }
}

void snapshots_served(struct snapshots *t, const struct digest *revision, int pid, uint64_t age_ms)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    char path[32];
    /* One that is still being written to the disk: the next instance will tell. */
    bool stored = t->store == nullptr || (e != nullptr && !digest_is_zero(&e->name));
    if (!stored || e == nullptr || e->touched || e->state != SNAPSHOT_OFFERED ||
        !entry_is_open(e) ||
        snapshots_now_ms() - age_ms < e->made_ms) { /* It came from the one before. */
        return;
    }
    (void)snprintf(path, sizeof path, "/proc/%d/pagemap", pid);
    struct snapshot_work w = {.kind = WORK_TOUCHED,
                              .name = e->name,
                              .files = {-1, -1},
                              .made_ms = e->made_ms,
                              .pagemap = open(path, O_RDONLY | O_CLOEXEC)};
    e->touched = w.pagemap >= 0 && status_is_ok(snapshots_files_share(e, &w.files)) &&
                 status_is_ok(snapshots_work_start(e, &w));
    if (!e->touched) {
        cleanup_close(&w.pagemap);
        cleanup_close(&w.files.state_fd);
        cleanup_close(&w.files.memory_fd);
    }
}

static void stored_look(struct snapshots_entry *e)
{
    struct snapshot_info info;
    if (status_is_ok(snapshot_store_find(e->table->store, &e->name, &info))) {
        e->stored_bytes = info.stored_bytes;
    }
}

/* It is on the disk. */
static void stored(struct snapshots_entry *e, const struct digest *name)
{
    if (e->state != SNAPSHOT_OFFERED) {
        snapshots_disk_forget(e, name);
        return;
    }
    if (digest_compare(&e->name, name) != 0) {
        snapshots_disk_forget(e, &e->name);
    }
    e->name = *name;
    stored_look(e);
    e->table->changed = true;
}

void snapshots_only_in_memory(struct snapshots_entry *e, const char *reason)
{
    char why[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(why, sizeof why, "its %llu MiB are only in memory: %.190s",
                   (unsigned long long)e->memory_bytes >> 20, reason);
    snapshots_state_set(e, SNAPSHOT_OFFERED, why);
}

static void put_done(struct snapshots_entry *e, struct snapshot_work *w)
{
    cleanup_close(&w->files.state_fd);
    cleanup_close(&w->files.memory_fd);
    if (status_is_ok(w->status)) {
        stored(e, &w->name);
    } else {
        LOG_WARN("a snapshot is not on the disk", LOG_STR("function", e->function.text),
                 LOG_STR("why", w->msg.text));
    }
    if (w->status.code == STATUS_LIMIT && e->state == SNAPSHOT_OFFERED) {
        snapshots_only_in_memory(e, w->msg.text);
    }
    if (w->status.code == STATUS_CONFLICT) {
        snapshots_stale(e->table, &e->revision, w->msg.text);
        e->table->look_ms = 0;
    }
    snapshots_trim(e->table, nullptr); /* It had to stay open until now. */
}

static void get_done(struct snapshots_entry *e, struct snapshot_work *w)
{
    e->opening = false;
    if (status_is_ok(w->status) && e->state == SNAPSHOT_OFFERED && !entry_is_open(e)) {
        snapshots_files_take(e, w->files);
        e->touched = w->touched;
        e->table->changed = true;
        snapshots_trim(e->table, e);
    } else if (status_is_ok(w->status)) {
        cleanup_close(&w->files.state_fd);
        cleanup_close(&w->files.memory_fd);
    } else if (e->state == SNAPSHOT_OFFERED && !e->table->closing) {
        LOG_WARN("a snapshot cannot be opened", LOG_STR("function", e->function.text),
                 LOG_STR("why", w->msg.text));
        /* Only damage speaks against the snapshot itself. */
        if (w->status.code == STATUS_NOMEM || w->status.code == STATUS_LIMIT) {
            e->refused_ms = snapshots_now_ms();
        } else if (w->status.code == STATUS_NOT_FOUND) {
            e->name = (struct digest){};
            snapshots_state_set(e, 0, "it was evicted from the disk by other snapshots");
        } else {
            snapshots_failed(e->table, &e->revision, w->msg.text);
        }
    }
    snapshots_tell_waits(e);
}

/* Those that start from now on have it. */
static void touched_done(struct snapshots_entry *e, struct snapshot_work *w)
{
    if (status_is_ok(w->status) && entry_is_open(e) && e->made_ms == w->made_ms) {
        int before = e->files.state_fd;
        e->files.state_fd = w->files.state_fd;
        w->files.state_fd = before;
    } else {
        e->touched = false;
    }
    cleanup_close(&w->files.state_fd);
    cleanup_close(&w->files.memory_fd);
}

static void on_work_done(uv_work_t *work, int status)
{
    struct snapshot_work *w = work->data;
    struct snapshots_entry *e = w->data;
    struct snapshots *t = e->table;
    CHECK(status == 0);
    e->works--;
    t->works--;
    if (t->closing) {
        cleanup_close(&w->files.state_fd);
        cleanup_close(&w->files.memory_fd);
    } else if (w->kind == WORK_PUT) {
        put_done(e, w);
    } else if (w->kind == WORK_GET) {
        get_done(e, w);
    } else if (w->kind == WORK_TOUCHED) {
        touched_done(e, w);
    } else if (w->kind == WORK_VERIFY && w->status.code == STATUS_CORRUPT) {
        snapshots_failed(t, &e->revision, w->msg.text);
    }
    if (!t->closing && w->done != nullptr) {
        w->done(w->done_data, w->status, w->msg.text);
    }
    mem_free(w);
    if (t->closing && t->works == 0) {
        snapshots_free(t);
    }
}
