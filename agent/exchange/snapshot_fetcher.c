#include "agent/exchange/snapshot_fetcher.h"

#include "agent/exchange/snapshot_pull.h"
#include "common/arena.h"
#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <stdio.h>

#include <utlist.h>

/* One snapshot that is wanted. */
struct wanted {
    struct arena arena;
    struct start start;
    struct digest name;
    bool missed; /* somebody would have made one here */
    struct wanted *prev, *next;
};

struct snapshot_fetcher {
    struct snapshots *snapshots;
    struct lanes *lanes;
    struct snapshot_fetcher_env env;
    struct wanted *wanted; /* the first is under way */
    size_t wanted_count;
    uint64_t begun_ms;
    uv_async_t ended; /* sent once for each pull */
    bool has_thread;
    uv_thread_t thread;
    /* These belong to the thread until it is joined. */
    struct snapshot_pull pull;
    struct status status;
    struct errmsg msg;
    atomic_bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

static void wanted_free(struct wanted *k)
{
    arena_close(&k->arena);
    mem_free(k);
}

static void on_closed(uv_handle_t *handle)
{
    struct snapshot_fetcher *f = handle->data;
    void (*closed)(void *data) = f->closed;
    void *data = f->closed_data;
    struct wanted *k;
    struct wanted *next;
    DL_FOREACH_SAFE(f->wanted, k, next) {
        DL_DELETE(f->wanted, k);
        wanted_free(k);
    }
    lanes_release(f->lanes);
    mem_free(f);
    closed(data);
}

/* ---- One pull after the other ---- */

static void pull_run(void *data)
{
    struct snapshot_fetcher *f = data;
    f->status = snapshot_pull(&f->pull, &f->msg);
    (void)uv_async_send(&f->ended);
}

static void pull_start(struct snapshot_fetcher *f)
{
    CHECK(f->wanted != nullptr && !f->has_thread);
    f->begun_ms = uv_now(f->ended.loop);
    f->pull = (struct snapshot_pull){.lanes = f->lanes,
                                     .store = snapshots_store(f->snapshots),
                                     .start = &f->wanted->start,
                                     .name = f->wanted->name,
                                     .canceled = &f->closing};
    f->has_thread = uv_thread_create(&f->thread, pull_run, f) == 0;
    if (!f->has_thread) {
        f->status = status_fail(&f->msg, STATUS_NOMEM, "the node cannot start a thread");
        (void)uv_async_send(&f->ended);
    }
}

/* Returns whether the snapshot can be used here. */
static bool pull_report(struct snapshot_fetcher *f, const struct wanted *k)
{
    if (!status_is_ok(f->status)) {
        char why[SNAPSHOT_TEXT_BYTES];
        (void)snprintf(why, sizeof why, "it could not be fetched: %.200s", f->msg.text);
        snapshots_not_fetched(f->snapshots, &k->start.revision, why);
        return false;
    }
    LOG_INFO("snapshot fetched", LOG_STR("function", k->start.spec->name),
             LOG_STR("node", f->pull.source->key), LOG_UINT("bytes", f->pull.bytes),
             LOG_UINT("ms", uv_now(f->ended.loop) - f->begun_ms));
    return snapshots_fetched(f->snapshots, &k->start.revision, &k->name);
}

static void on_ended(uv_async_t *async)
{
    struct snapshot_fetcher *f = async->data;
    if (f->has_thread) {
        CHECK(uv_thread_join(&f->thread) == 0);
        f->has_thread = false;
    }
    if (atomic_load(&f->closing)) {
        uv_close((uv_handle_t *)&f->ended, on_closed);
        return;
    }
    struct wanted *k = f->wanted;
    const bool here = pull_report(f, k);
    DL_DELETE(f->wanted, k);
    f->wanted_count--;
    if (f->wanted != nullptr) {
        pull_start(f);
    }
    if (!here && k->missed) {
        f->env.missed(f->env.data, &k->start);
    }
    wanted_free(k);
}

/* ---- What this node wants ---- */

void snapshot_fetcher_consider(struct snapshot_fetcher *f, const struct start *s)
{
    struct errmsg msg = {""};
    if (atomic_load(&f->closing) || s->sources_count == 0 ||
        f->wanted_count == SNAPSHOT_FETCHER_WANTED_MAX ||
        !snapshots_missing(f->snapshots, &s->revision)) {
        return;
    }
    struct wanted *k = mem_zalloc(1, sizeof *k);
    if (k == nullptr) {
        return; /* the next start asks again */
    }
    if (!status_is_ok(start_copy(&k->arena, s, &k->start)) ||
        !status_is_ok(snapshots_name(f->snapshots, s, &k->name, &msg)) ||
        !status_is_ok(snapshots_making(f->snapshots, s, "it is being fetched from another node"))) {
        wanted_free(k);
        return;
    }
    DL_APPEND(f->wanted, k);
    f->wanted_count++;
    if (f->wanted == k) {
        pull_start(f);
    }
}

bool snapshot_fetcher_expects(struct snapshot_fetcher *f, const struct digest *revision)
{
    struct wanted *k;
    DL_FOREACH(f->wanted, k) {
        if (digest_compare(&k->start.revision, revision) == 0) {
            k->missed = true;
            return true;
        }
    }
    return false;
}

/* ---- Opening and closing ---- */

struct status snapshot_fetcher_open(struct snapshot_fetcher **out, uv_loop_t *loop,
                                    struct snapshots *snapshots, struct link_hub *hub,
                                    const struct snapshot_fetcher_env *env)
{
    struct snapshot_fetcher *f = mem_zalloc(1, sizeof *f);
    if (f == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    f->snapshots = snapshots;
    f->lanes = link_hub_lanes(hub);
    f->env = *env;
    CHECK(uv_async_init(loop, &f->ended, on_ended) == 0);
    f->ended.data = f;
    *out = f;
    return status_ok();
}

void snapshot_fetcher_close(struct snapshot_fetcher *f, void (*closed)(void *data), void *data)
{
    atomic_store(&f->closing, true);
    f->closed = closed;
    f->closed_data = data;
    if (!f->has_thread) {
        uv_close((uv_handle_t *)&f->ended, on_closed);
    }
}
