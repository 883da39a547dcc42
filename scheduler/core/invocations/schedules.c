/* Functions' schedules: once a second the leader looks which times have come and proposes a spawn
 * for each; the state machine accepts each time of a schedule once.
 *
 * After an outage the latest missed time is made up for, and up to catch_up earlier ones; the
 * others are left out, so that nobody gets a wave. A hold (the setting work.hold) is an outage in
 * this, and so is a full queue.
 *
 * A run that a user requests is an extra time of its schedule, so `overlap` holds for it too. */
#include "scheduler/core/invocations/schedules.h"

#include "common/share.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/memory_room.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/schedule_times.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

/* LOOK_MS: so long ago a time may have come without anybody having looked. */
enum { MISSED_MAX = 20000, PENDING_MAX = 256, LOOK_MS = 2000, KEY_BYTES = NAME_BYTES_MAX + 24 };

static void fired(void *data, struct status s, const char *, uint64_t)
{
    struct core *c = data;
    c->stats.schedules_fired += status_is_ok(s);
    c->schedules_pending--;
}

static bool runs_alone(const struct schedule_spec *k)
{
    return k->overlap[0] != '\0' && strcmp(k->overlap, "queue") != 0;
}

/* By which the next time finds what this one spawned; empty where it does not ask. */
static void key_write(const struct schedule_spec *k, uint64_t at_ms, char out[KEY_BYTES])
{
    out[0] = '\0';
    if (runs_alone(k)) {
        (void)snprintf(out, KEY_BYTES, "%s@%llu", k->name, (unsigned long long)at_ms);
    }
}

/* The command has no invocation yet, and borrows `key`. */
static struct command spawn_make(const struct core *c, struct core_time now, const char *function,
                                 const struct schedule_spec *k, uint64_t at_ms, char key[KEY_BYTES])
{
    key_write(k, at_ms, key);
    return (struct command){
        .type = COMMAND_SPAWN,
        .by = "",
        .command_spawn = {.function = function,
                          .tenant = JOB_SCHEDULES_TENANT,
                          .key = key,
                          .payload = k->payload,
                          .payload_bytes = k->payload.size,
                          .priority = SPAWN_PRIORITY_DEFAULT,
                          .deadline_at_ms = clock_latest_ms(c, now) + SPAWN_TTL_MS_DEFAULT,
                          .ttl_ms = SPAWN_TTL_MS_DEFAULT,
                          .schedule = k->name,
                          .schedule_at_ms = at_ms}};
}

/* False: a bound refuses the spawn, and the time stays due. */
static bool fire(struct core *c, struct core_time now, const struct catalog_function *f,
                 const struct schedule_spec *k, uint64_t at_ms)
{
    char key[KEY_BYTES];
    struct command cmd = spawn_make(c, now, f->name, k, at_ms, key);
    struct errmsg msg;
    if (!status_is_ok(
            work_bounds_spawn(c, now, &cmd.command_spawn, &(struct core_storing){}, &msg))) {
        return false;
    }
    cmd.command_spawn.invocation = core_new_id(c, now);
    c->schedules_pending++;
    core_submit(c, now, &cmd, fired, c);
    return true;
}

/* The times after `since` that have come, the latest last; at most max + 1 of them are kept. */
static size_t times_due(const struct schedule_times *t, uint64_t since_ms, uint64_t wall_ms,
                        size_t keep, uint64_t out[MANIFEST_CATCH_UP_MAX + 1])
{
    size_t count = 0;
    uint64_t at = since_ms;
    for (int i = 0; i < MISSED_MAX; i++) {
        at = schedule_times_next(t, at);
        if (at == 0 || at > wall_ms) {
            break;
        }
        if (count == keep) {
            memmove(out, out + 1, (keep - 1) * sizeof *out);
            count--;
        }
        out[count++] = at;
    }
    return count;
}

/* Does another revision that is kept have other times for it? */
static bool was_moved(const struct catalog_function *f, const struct schedule_spec *k)
{
    const struct catalog_revision *r;
    DL_FOREACH(f->revisions, r) {
        for (size_t i = 0; i < r->spec.schedules_count; i++) {
            const struct schedule_spec *other = &r->spec.schedules[i];
            if (strcmp(other->name, k->name) == 0 &&
                (strcmp(other->cron, k->cron) != 0 || strcmp(other->zone_rule, k->zone_rule) != 0 ||
                 strcmp(other->zone_exceptions, k->zone_exceptions) != 0)) {
                return true;
            }
        }
    }
    return false;
}

uint64_t durable_schedule_since(const struct core *c, const struct catalog_function *f,
                                const struct schedule_spec *k)
{
    const struct catalog_revision *r = catalog_current(f);
    uint64_t last = jobs_last_fired(&c->catalog.jobs, f->name, k->name);
    if (last == 0 || !was_moved(f, k)) {
        return last == 0 ? r->time_ms : last;
    }
    const struct function_state *soft = function_state_find(c, f->name);
    uint64_t used_ms = f->index == r->index || soft == nullptr ? r->time_ms : soft->used_ms;
    return used_ms > last + LOOK_MS ? used_ms - LOOK_MS : last;
}

/* When what the last time spawned ended: 0 without one, or when it is forgotten; UINT64_MAX while
 * it waits or runs. */
static uint64_t last_ended_ms(const struct core *c, const struct catalog_function *f,
                              const struct schedule_spec *k, const struct job **last)
{
    char key[KEY_BYTES];
    key_write(k, jobs_last_fired(&c->catalog.jobs, f->name, k->name), key);
    const struct command_spawn s = {
        .function = f->name, .tenant = JOB_SCHEDULES_TENANT, .key = key};
    const struct job *j = jobs_spawned_before(&c->catalog.jobs, &s);
    *last = j;
    if (j == nullptr || j->state == INVOCATION_QUEUED) {
        return j == nullptr ? 0 : UINT64_MAX;
    }
    struct arena a = {};
    struct state_job content;
    jobs_content(&c->catalog.jobs, j, &a, &content);
    arena_close(&a);
    return content.ended_ms;
}

static void on_canceled(void *data, struct status, const char *, uint64_t)
{
    struct core *c = data;
    c->schedules_pending--;
}

/* Does an instance still work on what nobody waits for any more? */
static bool still_runs(const struct core *c, const struct catalog_function *f, const struct job *j)
{
    const struct function_state *soft = function_state_find(c, f->name);
    const struct instance *i;
    const struct foreign *n;
    if (soft == nullptr || j == nullptr) {
        return false;
    }
    DL_FOREACH(soft->instances, i) {
        DL_FOREACH(i->foreigners, n) {
            if (id_compare(n->invocation, j->id) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* One time of a schedule that runs once at a time: of those that were missed the latest alone. What
 * is replaced ends first; the time comes at a later look. */
static void fire_alone(struct core *c, struct core_time now, const struct catalog_function *f,
                       const struct schedule_spec *k, uint64_t at_ms)
{
    const struct job *last;
    uint64_t ended_ms = last_ended_ms(c, f, k, &last);
    if (ended_ms == UINT64_MAX) {
        const struct command cancel = {
            .type = COMMAND_INVOCATION_CANCEL,
            .by = "",
            .command_invocation_cancel = {.invocation = last->id,
                                          .reason = "the schedule's next run is due"}};
        c->schedules_pending++;
        core_submit(c, now, &cancel, on_canceled, c);
    } else if (!still_runs(c, f, last)) {
        (void)fire(c, now, f, k, at_ms);
    }
}

/* Writes the times that should fire now, the latest last, and returns how many. */
static size_t times_to_fire(const struct core *c, struct core_time now,
                            const struct catalog_function *f, const struct schedule_spec *k,
                            uint64_t due[MANIFEST_CATCH_UP_MAX + 1])
{
    struct schedule_times times;
    if (!schedule_times_read(k, &times)) {
        return 0;
    }
    uint64_t since = durable_schedule_since(c, f, k);
    if (strcmp(k->overlap, "skip") == 0) {
        const struct job *last;
        uint64_t ended_ms = last_ended_ms(c, f, k, &last);
        if (ended_ms == UINT64_MAX) {
            return 0;
        }
        since = ended_ms > since ? ended_ms - 1 : since; /* Skipped, whoever leads. */
    }
    size_t keep = 1 + (k->catch_up < MANIFEST_CATCH_UP_MAX ? k->catch_up : MANIFEST_CATCH_UP_MAX);
    return times_due(&times, since, durable_wall_ms(c, now), keep, due);
}

static void look(struct core *c, struct core_time now, const struct catalog_function *f,
                 const struct schedule_spec *k, uint32_t pending_max)
{
    uint64_t due[MANIFEST_CATCH_UP_MAX + 1];
    const size_t count = times_to_fire(c, now, f, k, due);
    if (runs_alone(k) && count > 0) {
        fire_alone(c, now, f, k, due[count - 1]);
        return;
    }
    for (size_t i = 0; i < count && c->schedules_pending < pending_max; i++) {
        if (!fire(c, now, f, k, due[i])) {
            return;
        }
    }
}

/* Returns how far schedules_pending may rise for the next namespace. */
static uint32_t pending_max_next(const struct core *c)
{
    uint32_t max = PENDING_MAX, before = c->schedules_pending;
    while (namespaces_are_shared(c) && max > before + 1 &&
           !share_fits_within((struct share_use){max - before, max}, PENDING_MAX)) {
        max--;
    }
    return max;
}

/* Begins behind the function that was served last, so that no function waits for ever. */
static void namespace_serve(struct core *c, struct core_time now, struct namespace_state *n)
{
    uint32_t pending_max = pending_max_next(c);
    struct function_state *first = n->schedules_next != nullptr ? n->schedules_next : n->functions;
    n->schedules_next = nullptr;
    for (struct function_state *f = first; f != nullptr;) {
        const bool looks = f->current != nullptr && !f->schedule_proposed;
        for (size_t i = 0; looks && i < f->current->spec.schedules_count; i++) {
            look(c, now, catalog_function_find(&c->catalog, f->name),
                 &f->current->spec.schedules[i], pending_max);
        }
        f = f->space_next != nullptr ? f->space_next : n->functions;
        if (c->schedules_pending >= pending_max) {
            n->schedules_next = f;
            return;
        }
        f = f == first ? nullptr : f;
    }
}

void durable_schedules(struct core *c, struct core_time now)
{
    if (durable_hold(c) != nullptr) {
        return;
    }
    if (c->schedules_pending > 0 || !memory_has_room(c, SPAWN_INLINE_BYTES_MAX)) {
        return; /* What is on its way is not in the table yet. */
    }
    struct namespace_state *n;
    HASH_FIND_STR(c->namespaces, c->schedules_next, n);
    c->schedules_next[0] = '\0';
    n = n != nullptr ? n : c->namespaces;
    for (unsigned left = HASH_COUNT(c->namespaces); left > 0; left--) {
        namespace_serve(c, now, n);
        n = n->hh.next != nullptr ? n->hh.next : c->namespaces;
        if (c->schedules_pending >= PENDING_MAX) {
            memcpy(c->schedules_next, n->name.text, sizeof c->schedules_next);
            return;
        }
    }
}

/* ---- Runs on request ---- */

struct requested_run {
    struct core *core;
    uint64_t peer, request;
    struct name function;
};

static void run_done(void *data, struct status s, const char *message, uint64_t index)
{
    struct requested_run *r = data;
    struct function_state *f = function_state_find(r->core, r->function.text);
    char id[ID_STRING_BYTES];
    if (f != nullptr) {
        f->schedule_proposed = false;
    }
    if (status_is_ok(s)) {
        id_format(core_applied_invocation(r->core, index), INVOCATION_PREFIX, id);
        message = id;
    }
    send_reply(r->core, r->peer, r->request, s.code, message);
    mem_free(r);
}

/* name "": the function's only schedule. NULL: the message says why there is none. */
static const struct schedule_spec *schedule_find(const struct function_spec *spec, const char *name,
                                                 struct status *s, struct errmsg *msg)
{
    for (size_t i = 0; i < spec->schedules_count; i++) {
        if (name[0] == '\0' ? spec->schedules_count == 1
                            : strcmp(spec->schedules[i].name, name) == 0) {
            return &spec->schedules[i];
        }
    }
    const bool several = name[0] == '\0' && spec->schedules_count > 1;
    *s = status_fail(msg, several ? STATUS_INVALID : STATUS_NOT_FOUND,
                     "%s has %s; see skep schedule list %s", spec->name,
                     several           ? "several schedules, so name one"
                     : name[0] == '\0' ? "no schedule"
                                       : "no such schedule",
                     spec->name);
    return nullptr;
}

/* The run becomes the schedule's last time, which would drop an earlier time that is still due. */
static struct status run_check(const struct core *c, struct core_time now,
                               const struct function_state *soft, const struct schedule_spec *k,
                               struct errmsg *msg)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, soft->name);
    uint64_t due[MANIFEST_CATCH_UP_MAX + 1];
    const struct job *last;
    if (durable_hold(c) != nullptr) {
        char held[REASON_BYTES_MAX];
        durable_hold_text(c, held);
        return status_fail(msg, STATUS_CONFLICT, "%s", held);
    }
    if (runs_alone(k) && (last_ended_ms(c, f, k, &last) == UINT64_MAX || still_runs(c, f, last))) {
        char id[ID_STRING_BYTES];
        id_format(last->id, INVOCATION_PREFIX, id);
        return status_fail(msg, STATUS_CONFLICT,
                           "schedule %s has overlap: %s, and its run %s has not finished; wait for "
                           "it, or cancel it",
                           k->name, k->overlap, id);
    }
    if (soft->schedule_proposed || times_to_fire(c, now, f, k, due) > 0 ||
        durable_wall_ms(c, now) <= jobs_last_fired(&c->catalog.jobs, f->name, k->name)) {
        return status_fail(msg, STATUS_CONFLICT, "a run of %s is due or just starting; try again",
                           f->name);
    }
    return status_ok();
}

static struct status run_propose(struct core *c, struct core_time now, const struct peer *p,
                                 const struct message *m, struct errmsg *msg)
{
    struct function_state *f = function_state_find(c, m->admin.name);
    if (f == nullptr || f->current == nullptr) {
        return function_unknown(c, m->admin.name, SEE_FUNCTION_LIST, msg);
    }
    struct status s = status_ok();
    const struct schedule_spec *k =
        schedule_find(&f->current->spec, arg_find(&m->admin, "schedule"), &s, msg);
    if (k == nullptr) {
        return s;
    }
    TRY(run_check(c, now, f, k, msg));
    char key[KEY_BYTES];
    struct command cmd = spawn_make(c, now, f->name, k, durable_wall_ms(c, now), key);
    TRY(work_bounds_spawn(c, now, &cmd.command_spawn, &(struct core_storing){}, msg));
    struct requested_run *r = mem_alloc(sizeof *r);
    if (r == nullptr) {
        return status_fail(msg, STATUS_LIMIT, "the scheduler is out of memory");
    }
    *r = (struct requested_run){.core = c, .peer = p->handle, .request = m->request};
    (void)snprintf(r->function.text, sizeof r->function.text, "%s", f->name);
    cmd.command_spawn.invocation = core_new_id(c, now);
    f->schedule_proposed = true;
    core_submit_work(c, now, &cmd, p->who.name.text, run_done, r);
    return status_ok();
}

/* The reply's message is the invocation's ID. */
void schedules_run(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    const struct peer *p = peer_find(c, peer);
    if (p == nullptr || c->refuses_work) {
        send_not_leader(c, peer, m);
        return;
    }
    struct errmsg msg = {.text = ""};
    const struct status s = run_propose(c, now, p, m, &msg);
    if (!status_is_ok(s)) {
        send_reply(c, peer, m->request, s.code, msg.text);
    }
}
