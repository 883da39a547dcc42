#include "agent/warm/standbys.h"

#include "agent/core/keep_plan.h"
#include "common/arena.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/log.h"
#include "common/mem.h"

#include <string.h>
#include <sys/stat.h>

#include <utlist.h>

/* One revision that is in use. */
struct standby_wish {
    struct arena arena;
    struct start start;
    uint32_t count;
    uint64_t used_ms;      /* the last start */
    uint64_t missed_ms;    /* the last one that found none */
    uint32_t made;         /* that nobody has taken */
    uint32_t lost;         /* that ended before somebody took them */
    uint64_t again_ms;     /* none is made before: those before did not last */
    struct keep_plan plan; /* the next start ends it */
    struct standby_wish *prev, *next;
};

struct standbys {
    struct standbys_config config;
    struct standby_wish *wishes; /* the one started last comes first */
    uv_timer_t timer;
    void (*closed)(void *data);
    void *closed_data;
};

static uint64_t now_ms(const struct standbys *t)
{
    return uv_now(t->config.loop);
}

static void wish_end(struct standbys *t, struct standby_wish *w)
{
    instance_table_end_standbys(t->config.instances, &w->start.revision);
    DL_DELETE(t->wishes, w);
    arena_close(&w->arena);
    mem_free(w);
}

static struct standby_wish *wish_find(const struct standbys *t, const struct digest *revision)
{
    struct standby_wish *w;
    DL_FOREACH(t->wishes, w) {
        if (digest_compare(&w->start.revision, revision) == 0) {
            return w;
        }
    }
    return nullptr;
}

static struct standby_wish *wish_new(const struct start *s)
{
    struct standby_wish *w = mem_zalloc(1, sizeof *w);
    struct start bare = *s; /* A standby gets its secrets from the start that takes it. */
    bare.secrets_count = 0;
    if (w != nullptr && !status_is_ok(start_copy(&w->arena, &bare, &w->start))) {
        arena_close(&w->arena);
        mem_free(w);
        return nullptr;
    }
    if (w != nullptr) {
        w->count = 1;
    }
    return w;
}

static bool is_wanted(const struct standby_wish *w, uint64_t now)
{
    return w->plan.given ? keep_plan_holds(&w->plan, now) : now < w->used_ms + STANDBY_IDLE_MS;
}

/* With scaling.idle: auto, a plan comes when the last instance ends, which may be much later. */
static bool may_be_wanted_later(const struct standby_wish *w, uint64_t now)
{
    return w->plan.given ? keep_plan_next_ms(&w->plan, now) != UINT64_MAX
                         : w->start.spec->idle_auto && now < w->used_ms + STANDBY_PLAN_WAIT_MS;
}

/* Cells share their memory with the snapshot until they write to it; one under gVisor has all of it
 * for itself, which can exceed its request. */
static bool has_room(const struct standbys *t, const struct standby_wish *w,
                     uint64_t snapshot_bytes)
{
    const struct function_spec *spec = w->start.spec;
    const bool grown = spec->memory_limit_bytes != 0 && snapshot_bytes > spec->memory_bytes;
    const uint64_t own = !spec_is_gvisors(spec) ? 0 : grown ? snapshot_bytes : spec->memory_bytes;
    return t->config.memory_left(t->config.data) >= STANDBY_MEMORY_LEFT_BYTES + own;
}

/* One more of it; false when none can be had now. */
static bool make(struct standbys *t, const struct standby_wish *w)
{
    struct cell_restore files;
    struct errmsg msg = {};
    if (!has_room(t, w, 0) || !snapshots_share(t->config.snapshots, &w->start.revision, &files)) {
        return false;
    }
    struct stat memory;
    const bool fits =
        fstat(files.memory_fd, &memory) != 0 || has_room(t, w, (uint64_t)memory.st_size);
    struct status s =
        fits ? instance_table_start_standby(t->config.instances, &w->start, &files, &msg)
             : status_of(STATUS_LIMIT);
    cleanup_close(&files.state_fd);
    cleanup_close(&files.memory_fd);
    if (fits && !status_is_ok(s)) {
        LOG_WARN("no standby instance", LOG_STR("function", w->start.spec->name),
                 LOG_STR("why", msg.text));
    }
    return status_is_ok(s);
}

/* Makes at most one, so that starts come between. */
static bool refill(struct standbys *t)
{
    struct standby_wish *w;
    if (instance_table_standbys(t->config.instances, nullptr) >= STANDBYS_MAX) {
        return false;
    }
    DL_FOREACH(t->wishes, w) {
        if (!is_wanted(w, now_ms(t))) {
            continue;
        }
        size_t alive = instance_table_standbys(t->config.instances, &w->start.revision);
        if (alive >= w->count || now_ms(t) < w->again_ms) {
            continue;
        }
        if (w->made > alive) {
            w->made = (uint32_t)alive;
            w->lost += w->lost < STANDBY_DOUBLINGS_MAX;
            w->again_ms = now_ms(t) + ((uint64_t)STANDBY_LOOK_MS << w->lost);
            continue;
        }
        if (make(t, w)) {
            w->made++;
            return true;
        }
    }
    return false;
}

static void trim(struct standbys *t)
{
    struct standby_wish *w;
    struct standby_wish *next;
    uint64_t now = now_ms(t);
    bool short_of_memory = t->config.memory_left(t->config.data) < STANDBY_MEMORY_LEFT_BYTES;
    DL_FOREACH_SAFE(t->wishes, w, next) {
        if (short_of_memory || (!is_wanted(w, now) && !may_be_wanted_later(w, now))) {
            wish_end(t, w);
        } else if (!is_wanted(w, now) && w->made > 0) {
            instance_table_end_standbys(t->config.instances, &w->start.revision);
            w->made = 0;
        } else if (w->count > 1 && now >= w->missed_ms + STANDBY_IDLE_MS) {
            w->count--;
        }
    }
}

/* Inside a window, the snapshot may be opened at any moment. */
static uint64_t look_in_ms(const struct standbys *t)
{
    const uint64_t now = now_ms(t);
    uint64_t next_ms = now + STANDBY_LOOK_MS;
    for (const struct standby_wish *w = t->wishes; w != nullptr; w = w->next) {
        const uint64_t edge_ms = w->made == 0 && keep_plan_holds(&w->plan, now)
                                     ? now + STANDBY_PLANNED_LOOK_MS
                                     : keep_plan_next_ms(&w->plan, now);
        next_ms = edge_ms < next_ms ? edge_ms : next_ms;
    }
    return next_ms - now;
}

static void on_timer(uv_timer_t *timer)
{
    struct standbys *t = timer->data;
    trim(t);
    bool more = refill(t);
    if (t->wishes != nullptr) {
        (void)uv_timer_start(&t->timer, on_timer, more ? STANDBY_DELAY_MS : look_in_ms(t), 0);
    }
}

void standbys_look(struct standbys *t)
{
    (void)uv_timer_start(&t->timer, on_timer, STANDBY_DELAY_MS, 0);
}

bool standbys_take(struct standbys *t, const struct start *s)
{
    struct standby_wish *w = wish_find(t, &s->revision);
    if (w == nullptr || !instance_table_take_standby(t->config.instances, s)) {
        return false;
    }
    w->made -= w->made > 0; /* It may be of a wish before this one. */
    w->lost = 0;
    return true;
}

void standbys_started(struct standbys *t, const struct start *s, bool missed)
{
    struct standby_wish *w = wish_find(t, &s->revision);
    if (w == nullptr) {
        w = wish_new(s);
        if (w == nullptr) {
            return; /* the next start asks again */
        }
    } else {
        DL_DELETE(t->wishes, w);
        if (missed && w->count < t->config.each_max && !spec_is_gvisors(s->spec)) {
            w->count++;
        }
    }
    DL_PREPEND(t->wishes, w);
    w->start.journal = s->journal;
    w->plan = (struct keep_plan){.given = false};
    w->used_ms = now_ms(t);
    w->missed_ms = missed ? w->used_ms : w->missed_ms;
    standbys_look(t);
}

void standbys_keep(struct standbys *t, const struct snapshot_keep *m)
{
    struct standby_wish *w = wish_find(t, &m->revision);
    if (w != nullptr) {
        w->plan = keep_plan_of(m->standby, m->standby_count, now_ms(t));
        standbys_look(t);
    }
}

struct status standbys_open(struct standbys **out, const struct standbys_config *config)
{
    struct standbys *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    t->config = *config;
    CHECK(uv_timer_init(config->loop, &t->timer) == 0);
    t->timer.data = t;
    *out = t;
    return status_ok();
}

static void on_closed(uv_handle_t *handle)
{
    struct standbys *t = handle->data;
    void (*closed)(void *data) = t->closed;
    void *data = t->closed_data;
    mem_free(t);
    closed(data);
}

void standbys_close(struct standbys *t, void (*closed)(void *data), void *data)
{
    while (t->wishes != nullptr) {
        wish_end(t, t->wishes);
    }
    t->closed = closed;
    t->closed_data = data;
    uv_close((uv_handle_t *)&t->timer, on_closed);
}
