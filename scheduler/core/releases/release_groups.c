#include "scheduler/core/releases/release_groups.h"

#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_runs.h"

enum { GROWTH_US_MAX = 60000000 }; /* for the canary's instances, before the old side closes */

/* ---- Members ---- */

static void member_add(struct release_group *g, struct function_state *f)
{
    f->release_group = g;
    g->traced = false;
    if (f->canary != nullptr) {
        DL_PREPEND2(g->members, f, member_prev, member_next);
        f->release->bit = UINT64_C(1) << g->joined++ % RELEASE_MEMBERS_MAX;
        g->changed++;
    } else {
        DL_APPEND2(g->members, f, member_prev, member_next);
    }
    f->is_changed_member = f->canary != nullptr;
}

static void member_remove(struct release_group *g, struct function_state *f)
{
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        for (struct attempt *a = i->attempts; a != nullptr; a = a->next) {
            g->open -= a->release.window == g->window && a->release.by != SIDE_BY_PARENT;
            a->release.window = 0;
        }
    }
    DL_DELETE2(g->members, f, member_prev, member_next);
    g->changed -= f->is_changed_member;
    g->traced = false;
    f->release_group = nullptr;
}

void release_group_leave(struct core *c, struct function_state *f)
{
    struct release_group *g = f->release_group;
    if (g == nullptr) {
        return;
    }
    member_remove(g, f);
    if (g->changed == 0) {
        while (g->members != nullptr) {
            member_remove(g, g->members);
        }
        HASH_DEL(c->release_groups, g);
        mem_free(g);
    }
}

static struct release_group *group_new(struct core *c, const struct function_state *first)
{
    struct release_group *g = mem_must(mem_zalloc(1, sizeof *g));
    g->key = release_key(first->canary->revision);
    g->window = ++c->release_windows;
    HASH_ADD(hh, c->release_groups, key, sizeof g->key, g);
    for (struct function_state *f = g->key == first->application ? c->functions : nullptr;
         f != nullptr; f = f->hh.next) {
        if (f->application == g->key && f->canary == nullptr && f->release_group == nullptr) {
            member_add(g, f);
        }
    }
    return g;
}

void release_group_follow(struct core *c, struct function_state *f)
{
    const uint64_t key = f->canary != nullptr ? release_key(f->canary->revision) : f->application;
    struct release_group *g = f->release_group;
    if (g != nullptr && g->key == key && f->is_changed_member == (f->canary != nullptr) &&
        (f->canary == nullptr || f->release->bit != 0)) {
        g->traced = false; /* Its calls may have changed. */
        return;
    }
    release_group_leave(c, f);
    HASH_FIND(hh, c->release_groups, &key, sizeof key, g);
    g = g == nullptr && f->canary != nullptr ? group_new(c, f) : g;
    if (g != nullptr) {
        member_add(g, f);
    }
}

const struct state_release *release_group_record(const struct release_group *g)
{
    return g->members->release->record;
}

bool release_group_splits(const struct release_group *g)
{
    return g != nullptr && release_group_record(g)->steps_count > 0;
}

bool release_group_is_ending(const struct release_group *g)
{
    return g != nullptr && release_group_record(g)->ending != 0;
}

bool release_group_is_promoting(const struct release_group *g)
{
    return g != nullptr && release_group_record(g)->ending == RELEASE_DONE;
}

uint32_t release_group_tests(const struct release_group *g)
{
    return g->changed + (g->members->member_next != nullptr);
}

/* A manifest that is deployed again has its earlier key, and so have its unchanged functions. Those
 * became current before the old revisions that the release replaces, by a deploy or a rollback. */
bool release_group_is_newcomer(const struct function_state *f)
{
    const struct release_group *g = f->release_group;
    const struct catalog_revision *old = g->members->current;
    return f->canary == nullptr && f->current != nullptr && f->current->application == g->key &&
           f->current->deployed_ms > old->deployed_ms && f->current->deployed_ms > old->time_ms &&
           (g->members->canary == nullptr || g->members->canary->revision->order == 0 ||
            f->current->order > old->order);
}

static bool reaches(const struct function_spec *caller, const struct function_state *callee)
{
    return callee->current != nullptr ? nested_reaches(caller, &callee->current->spec)
                                      : nested_names(caller, callee->name);
}

static bool calls_new_code(const struct function_state *f)
{
    const struct function_state *callee =
        f->current == nullptr || !nested_may_call(&f->current->spec) ? nullptr
                                                                     : f->release_group->members;
    while (callee != nullptr && !(callee->runs_new_code && reaches(&f->current->spec, callee))) {
        callee = callee->member_next;
    }
    return callee != nullptr;
}

static void new_code_trace(struct release_group *g)
{
    for (struct function_state *f = g->members; f != nullptr; f = f->member_next) {
        f->runs_new_code = f->canary != nullptr || release_group_is_newcomer(f);
    }
    for (bool grew = true; grew;) {
        grew = false;
        for (struct function_state *f = g->members; f != nullptr; f = f->member_next) {
            if (!f->runs_new_code && calls_new_code(f)) {
                f->runs_new_code = grew = true;
            }
        }
    }
    g->traced = true;
}

bool release_group_is_bystander(const struct function_state *f)
{
    if (!f->release_group->traced) {
        new_code_trace(f->release_group);
    }
    return !f->runs_new_code;
}

static bool calls_member(const struct release_group *g, const struct catalog_revision *r)
{
    for (const struct function_state *f = r == nullptr || !nested_may_call(&r->spec) ? nullptr
                                                                                     : g->members;
         f != nullptr; f = f->member_next) {
        if (reaches(&r->spec, f)) {
            return true;
        }
    }
    return false;
}

bool release_group_ends_gradually(const struct release_group *g, uint32_t state)
{
    const struct state_release *r = release_group_record(g);
    if (r->steps_count == 0 || r->ending == state ||
        (state == RELEASE_BACK && r->state == RELEASE_STARTING && r->ending == 0)) {
        return false;
    }
    for (const struct function_state *f = g->members; f != nullptr; f = f->member_next) {
        if (calls_member(g, f->current) ||
            (f->canary != nullptr && calls_member(g, f->canary->revision))) {
            return true;
        }
    }
    return false;
}

/* ---- A gradual end ---- */

uint64_t release_group_timeout_ms(const struct release_group *g)
{
    uint64_t longest = 0;
    for (const struct function_state *f = g->members; f != nullptr; f = f->member_next) {
        for (const struct revision_state *s = f->sides; s != nullptr; s = s->next) {
            const uint64_t ms = s->revision == nullptr ? 0 : s->revision->spec.timeout_ms;
            longest = ms > longest ? ms : longest;
        }
    }
    return longest;
}

uint64_t release_group_left_ms(struct core_time now, const struct release_group *g)
{
    const uint64_t max_ms = RELEASE_PATIENCE_S * UINT64_C(1000) + release_group_timeout_ms(g);
    const uint64_t used_ms = (now.mono_us - g->step_us) / 1000;
    return used_ms < max_ms ? max_ms - used_ms : 0;
}

/* Of an attempt that a former leader has started on a function that has not changed, only its agent
 * knows the side. */
static bool runs_loser(const struct release_group *g, const struct instance *i, bool canary)
{
    const struct function_state *f = i->function;
    if (f->canary != nullptr) {
        return (i->side == f->canary) == canary && i->inflight + i->foreign > 0;
    }
    for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        const struct release_tag tag = a->release.tag;
        if (!a->stream.lasts && (tag.release != g->key || tag.canary == canary)) {
            return true;
        }
    }
    return i->foreign > i->connections + i->background;
}

static bool has_losers(const struct release_group *g, const struct function_state *f, bool canary)
{
    if (f->jobs->tagged[canary] > 0 ||
        (f->canary != nullptr &&
         ((canary ? f->canary : f->side)->pinned_count > 0 || f->release->following[canary] > 0))) {
        return true;
    }
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (runs_loser(g, i, canary)) {
            return true;
        }
    }
    return false;
}

bool release_group_settle(struct core_time now, struct release_group *g)
{
    const bool promotes = release_group_is_promoting(g);
    bool ready = true, grown = true, broken = false, losers = false;
    for (const struct function_state *f = g->members; f != nullptr; f = f->member_next) {
        if (f->canary != nullptr) {
            ready = ready && f->canary->ready > 0;
            grown = grown && f->release->is_grown;
            broken = broken || (f->canary->ready == 0 &&
                                f->release->failed_starts >= RELEASE_FAILED_STARTS_MAX);
        }
        losers = losers || has_losers(g, f, !promotes);
    }
    g->old_is_closed = promotes && ready &&
                       (g->old_is_closed || grown || now.mono_us - g->step_us >= GROWTH_US_MAX);
    return release_group_left_ms(now, g) == 0 ||
           (promotes ? g->old_is_closed && !losers : broken || !losers);
}

bool release_group_ends_sessions(struct core_time now, const struct instance *i)
{
    const struct function_state *f = i->function;
    const struct release_group *g = f->release_group;
    if (f->canary == nullptr || !release_group_is_ending(g)) {
        return false;
    }
    const bool promotes = release_group_is_promoting(g);
    return promotes != (i->side == f->canary) &&
           (g->proposed != 0 ||
            now.mono_us - g->step_us >= (promotes ? i->timeout_us : i->stream_grace_us));
}
