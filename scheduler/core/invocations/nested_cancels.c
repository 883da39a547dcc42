#include "scheduler/core/invocations/nested_cancels.h"

#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/state/jobs/jobs_family.h"

#include <stdio.h>
#include <string.h>

#define REASON "its parent was canceled or timed out"

enum {
    BATCH_MAX = 256,
    /* An ended call leaves no record, so it is remembered while a spawn may still be committed. */
    CALL_KEPT_US = 30000000,
    CALLS_KEPT_MAX = 10000,
};

/* A parent whose children are to be canceled. */
struct nested_cancel {
    struct id128 parent;
    uint64_t until_us;
    UT_hash_handle hh;
};

static void cancel_add(struct core *c, struct id128 parent, uint64_t until_us)
{
    struct nested *n = nested_get(c);
    struct nested_cancel *k;
    HASH_FIND(hh, n->cancels, &parent, sizeof parent, k);
    if (k == nullptr) {
        k = mem_must(mem_alloc(sizeof *k));
        *k = (struct nested_cancel){.parent = parent, .until_us = until_us};
        HASH_ADD(hh, n->cancels, parent, sizeof k->parent, k);
    }
}

static void cancel_free(struct core *c, struct nested_cancel *k)
{
    HASH_DEL(c->nested->cancels, k);
    mem_free(k);
}

static bool was_stopped(const struct core *c, const struct job *j)
{
    if (j->state != INVOCATION_DEAD) {
        return j->state == INVOCATION_CANCELED;
    }
    struct arena a = {};
    struct state_job s;
    jobs_content(&c->catalog.jobs, j, &a, &s);
    arena_close(&a);
    return s.code == STATUS_TIMEOUT;
}

static void family_look(struct core *c, const struct job_family *f)
{
    const struct job *parent =
        f == nullptr || f->attached == nullptr ? nullptr : jobs_find(&c->catalog.jobs, f->parent);
    if (parent != nullptr && was_stopped(c, parent)) {
        cancel_add(c, f->parent, 0);
    }
}

void nested_cancels_job(struct core *c, const struct job *j)
{
    if (c->leader && c->catalog.jobs.families != nullptr) {
        const bool spawned = j->state == INVOCATION_QUEUED && j->child != nullptr;
        family_look(c, spawned ? j->child->family : job_family_find(&c->catalog.jobs, j->id));
    }
}

void nested_cancels_call(struct core *c, struct core_time now, uint64_t peer,
                         const struct result *r)
{
    const struct instance *i = instance_find(c, r->instance);
    if (i == nullptr || i->node->peer != peer ||
        jobs_find(&c->catalog.jobs, r->invocation) != nullptr) {
        return;
    }
    const struct catalog_revision *current =
        instance_is_live(i) ? i->side->revision : i->function->current;
    const bool may_spawn = current != nullptr && nested_may_call(&current->spec) &&
                           HASH_COUNT(nested_get(c)->cancels) < CALLS_KEPT_MAX;
    if (may_spawn || job_family_find(&c->catalog.jobs, r->invocation) != nullptr) {
        cancel_add(c, r->invocation, now.mono_us + CALL_KEPT_US);
    }
}

void nested_cancels_register(struct core *c, struct core_time now, const struct node_register *r)
{
    for (size_t i = 0; i < r->stopped_calls_count; i++) {
        const struct id128 call = r->stopped_calls[i].invocation;
        if (jobs_find(&c->catalog.jobs, call) == nullptr &&
            job_family_find(&c->catalog.jobs, call) != nullptr) {
            cancel_add(c, call, now.mono_us + CALL_KEPT_US);
        }
    }
}

void nested_cancels_begin(struct core *c)
{
    const struct job_families *all = c->catalog.jobs.families;
    for (const struct job_family *f = all == nullptr ? nullptr : all->all; f != nullptr;
         f = f->hh.next) {
        family_look(c, f);
    }
}

/* A cancel that was not committed is proposed again with the next batch. */
static void cancel_done(void *data, struct status, const char *, uint64_t)
{
    struct core *c = data;
    c->nested->cancels_pending--;
}

/* Each parent that was looked at goes to the end, so that all have their turn. */
static size_t batch_fill(struct core *c, struct core_time now, struct id128 out[BATCH_MAX])
{
    struct nested *n = c->nested;
    size_t count = 0, looks = HASH_COUNT(n->cancels);
    for (looks = looks < BATCH_MAX ? looks : BATCH_MAX; looks > 0 && count < BATCH_MAX; looks--) {
        struct nested_cancel *k = n->cancels;
        const struct job_family *f = job_family_find(&c->catalog.jobs, k->parent);
        const struct job *parent = jobs_find(&c->catalog.jobs, k->parent);
        const struct job_child *child = f == nullptr ? nullptr : f->attached;
        if ((parent != nullptr && !was_stopped(c, parent)) || /* It was redriven. */
            (child == nullptr && now.mono_us >= k->until_us)) {
            cancel_free(c, k);
            continue;
        }
        for (; child != nullptr && count < BATCH_MAX; child = child->next) {
            out[count++] = child->job->id;
        }
        HASH_DEL(n->cancels, k);
        HASH_ADD(hh, n->cancels, parent, sizeof k->parent, k);
    }
    return count;
}

void nested_cancels_tick(struct core *c, struct core_time now)
{
    struct id128 batch[BATCH_MAX];
    const size_t count = c->nested->cancels_pending == 0 ? batch_fill(c, now, batch) : 0;
    for (size_t i = 0; i < count; i++) {
        const struct command cmd = {
            .type = COMMAND_INVOCATION_CANCEL,
            .by = "",
            .command_invocation_cancel = {.invocation = batch[i], .reason = REASON}};
        c->nested->cancels_pending++;
        core_submit_end(c, now, &cmd, cancel_done, c);
    }
}

void nested_cancels_clear(struct core *c)
{
    while (c->nested != nullptr && c->nested->cancels != nullptr) {
        cancel_free(c, c->nested->cancels);
    }
}

bool nested_canceled_with_parent(const struct core *c, const struct job *j)
{
    if (j->state != INVOCATION_CANCELED) {
        return false;
    }
    struct arena a = {};
    struct state_job s;
    jobs_content(&c->catalog.jobs, j, &a, &s);
    const bool with_parent = strstr(s.message, REASON) != nullptr;
    arena_close(&a);
    return with_parent;
}
