#include "scheduler/core/holds/hold_starts.h"

#include "scheduler/core/access/hold_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/hold_options.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/scaling/claims.h"
#include "scheduler/core/scaling/fair_share.h"
#include "scheduler/core/scaling/instance_states.h"

static bool needs_instance(const struct core *c, const struct job *j)
{
    return j->lane != nullptr && !j->has_held && j->index > c->inherited_index;
}

struct job *hold_starts_find_waiting(const struct core *c, struct id128 hold)
{
    struct job *j = jobs_find(&c->catalog.jobs, hold);
    return j != nullptr && needs_instance(c, j) ? j : nullptr;
}

struct revision_state *hold_starts_side(const struct core *c, const struct function_state *f,
                                        const struct job *hold)
{
    struct digest named;
    struct revision_state *s =
        hold_revision_of(c, hold, &named) ? revision_state_find(f, &named) : f->side;
    return s != nullptr && s->revision != nullptr ? s : nullptr;
}

static bool awaits_hold(const struct instance *i)
{
    return i->in_free || (i->counted == INSTANCE_STARTING && instance_is_live(i));
}

/* Marks the holds that have a dedicated instance. Returns how many other instances await a hold. */
static uint32_t covered_mark(const struct core *c, const struct function_state *f, bool mark)
{
    uint32_t plain = 0;
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        struct job *j = awaits_hold(i) ? hold_starts_find_waiting(c, i->dedicated) : nullptr;
        plain += awaits_hold(i) && id_is_zero(i->dedicated);
        if (j != nullptr) {
            j->is_covered = mark;
        }
    }
    return plain;
}

struct hold_instance_search {
    uint32_t plain; /* instances that are not dedicated, and that no hold has counted on yet */
    bool skips_options;
    const struct job *best;
    uint64_t best_load; /* its owner's running work and starting instances */
};

/* The next instance goes to the owner who has the least. */
static void lane_search(const struct core *c, struct core_time now, const struct job_lane *l,
                        struct hold_instance_search *s)
{
    const uint64_t allowed =
        jobs_tenant_allowance(l->key.tenant, l->jobs->function, now.mono_us, 0);
    uint64_t covered = 0;
    for (const struct job *j = l->jobs; j != nullptr && covered < allowed; j = j->next) {
        if (hold_starts_find_waiting(c, j->id) == nullptr) {
            continue;
        }
        if (j->has_options ? j->is_covered : s->plain > 0) {
            s->plain -= !j->has_options;
            covered++;
            continue;
        }
        if (j->has_options && s->skips_options) {
            continue;
        }
        if (s->best == nullptr || j->tenant->running + covered < s->best_load) {
            s->best = j;
            s->best_load = j->tenant->running + covered;
        }
        return;
    }
}

static const struct job *next_find(const struct core *c, struct core_time now,
                                   const struct function_state *f, bool skips_options)
{
    struct hold_instance_search s = {.plain = covered_mark(c, f, true),
                                     .skips_options = skips_options};
    for (uint32_t priority = SPAWN_PRIORITY_MAX; priority > 0 && s.best == nullptr; priority--) {
        for (const struct job_lane *l = f->jobs->lanes[priority]; l != nullptr; l = l->next) {
            lane_search(c, now, l, &s);
        }
    }
    (void)covered_mark(c, f, false);
    return s.best;
}

static const struct job *next_choose(const struct core *c, struct core_time now,
                                     const struct function_state *f)
{
    /* A hold whose options exclude every node must not block the holds without options. */
    const struct job *j = f->dedicates && f->pending_for_good && f->pending_us != 0
                              ? next_find(c, now, f, true)
                              : nullptr;
    return j == nullptr && f->dedicates ? next_find(c, now, f, false) : j;
}

/* A hold that may have had an instance waits only for the report of its node, or for its end. */
static bool any_needs_instance(const struct core *c, const struct function_state *f)
{
    for (uint32_t priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        for (const struct job_lane *l = f->jobs->lanes[priority]; l != nullptr; l = l->next) {
            for (const struct job *j = l->jobs; j != nullptr; j = j->next) {
                if (needs_instance(c, j)) {
                    return true;
                }
            }
        }
    }
    return false;
}

bool hold_starts_choose(struct core *c, struct core_time now, struct function_state *f)
{
    if (f->base != nullptr && !any_needs_instance(c, f)) {
        if (now.mono_us >= f->jobs_pause_us) {
            c->holds_checked = false; /* A hold waits again if the log has refused its end. */
        }
        return false;
    }
    const struct job *j = next_choose(c, now, f);
    if (f->base != nullptr && (j != nullptr ? hold_starts_side(c, f, j) : f->side) != f->next) {
        return false;
    }
    const struct id128 next = j != nullptr && j->has_options ? j->id : (struct id128){};
    if (id_compare(next, f->next_hold) != 0) {
        f->next_hold = next;
        function_group_ask(c, f);
    }
    return j != nullptr || !f->dedicates;
}

static void trim(struct core *c, struct core_time now, struct function_state *f)
{
    uint64_t plain = 0;
    f->dedicates = false;
    for (const struct job *j = f->jobs->lists[JOB_LIST_QUEUED]; j != nullptr; j = j->list_next) {
        plain += !j->has_options && hold_starts_find_waiting(c, j->id) != nullptr;
        f->dedicates = f->dedicates || (j->has_options && !j->has_held);
    }
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (!awaits_hold(i)) {
            continue;
        }
        if (id_is_zero(i->dedicated) && plain > 0) {
            plain--;
        } else if (hold_starts_find_waiting(c, i->dedicated) == nullptr) {
            instance_retire(c, now, i, "its sandbox has ended");
        }
    }
}

void hold_starts_round(struct core *c, struct core_time now, struct function_state *f)
{
    if (f->dedicates) {
        trim(c, now, f);
    }
    if (f->held_canary == nullptr) {
        return;
    }
    const struct job *j = next_choose(c, now, f);
    struct revision_state *next =
        j != nullptr && hold_starts_side(c, f, j) == f->held_canary ? f->held_canary : f->side;
    if (next != f->next) {
        f->next = next;
        claim_forget(c, f);
        function_group_ask(c, f);
        fair_share_follow(c, f);
    }
}

struct job *hold_starts_take(struct core *c, struct core_time now, const struct function_state *f,
                             struct instance **out)
{
    for (struct instance *i = f->free; i != nullptr; i = i->free_next) {
        struct job *j = hold_starts_find_waiting(c, i->dedicated);
        if (j != nullptr && status_is_ok(hold_rights_check(c, j, nullptr)) &&
            jobs_tenant_take(j->tenant, f->jobs, now.mono_us)) {
            jobs_take(&c->catalog.jobs, j);
            *out = i;
            return j;
        }
    }
    return nullptr;
}

struct instance *hold_starts_find_plain(const struct function_state *f)
{
    struct instance *i = f->free;
    while (i != nullptr && !id_is_zero(i->dedicated)) {
        i = i->free_next;
    }
    return i;
}

void hold_starts_ready(struct core *c, const struct instance *i)
{
    struct arena a = {};
    const struct function_spec spec = {.name = i->function->name,
                                       .image = hold_choice_of(c, i->dedicated, &a).options.image};
    if (spec.image != nullptr) {
        node_image_add(c, i->node, &spec);
    }
    arena_close(&a);
}
