#include "scheduler/core/invocations/removed_work.h"

#include "common/buffer.h"
#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/state/former_holders.h"
#include "scheduler/state/jobs/jobs_family.h"

#include <string.h>

#define USER_PREFIX "user/"

enum { SEARCH_AGAIN_US = 2000000 }; /* after a cancel that was not committed */

/* A name that a removed user has held, or an API token of such a user. */
struct removed_tenant {
    uint64_t turn;
    char name[NAME_BYTES_MAX + 1];
    UT_hash_handle hh;
};

struct removed_work {
    struct removed_tenant *tenants; /* as of the last search */
    struct buffer found;            /* the IDs of the jobs to cancel */
    uint64_t search_us;             /* UINT64_MAX: no search is due */
    uint32_t pending;
};

/* A removal revokes the name and resets it. A mere revocation, as of a lost laptop, does not. */
static bool is_removed(const struct catalog *k, const char *name)
{
    const struct catalog_revoked *r = catalog_revoked_find(k, role_name(ROLE_USER), name);
    const struct access_user *u = access_user_find(&k->access, name);
    return r != nullptr && r->kept[0] == '\0' && u != nullptr && u->since_ms >= r->time_ms;
}

static void tenants_clear(struct removed_work *w)
{
    struct removed_tenant *t, *next;
    HASH_ITER(hh, w->tenants, t, next) {
        HASH_DEL(w->tenants, t);
        mem_free(t);
    }
}

static const struct removed_tenant *tenant_find(const struct removed_work *w, uint64_t turn)
{
    const struct removed_tenant *t;
    HASH_FIND(hh, w->tenants, &turn, sizeof turn, t);
    return t;
}

static void tenant_add(struct removed_work *w, const char name[NAME_BYTES_MAX + 1])
{
    const uint64_t turn = ancestors_turn_key(name);
    if (tenant_find(w, turn) == nullptr) {
        struct removed_tenant *t = mem_must(mem_zalloc(1, sizeof *t));
        t->turn = turn;
        memcpy(t->name, name, sizeof t->name);
        HASH_ADD(hh, w->tenants, turn, sizeof t->turn, t);
    }
}

static void tenants_collect(const struct catalog *k, struct removed_work *w)
{
    tenants_clear(w);
    for (const struct catalog_revoked *r = k->revoked; r != nullptr; r = r->hh.next) {
        const bool is_user = strncmp(r->what, USER_PREFIX, strlen(USER_PREFIX)) == 0;
        const char *name = r->what + strlen(USER_PREFIX);
        if (is_user && is_removed(k, name)) {
            tenant_add(w, access_user_find(&k->access, name)->name);
        }
    }
    for (const struct former_holder *h = k->access.former_holders; h != nullptr; h = h->hh.next) {
        if (h->removed) {
            tenant_add(w, h->tenant);
        }
    }
}

/* When the job's root was spawned, as far as the jobs above it are still stored. */
static uint64_t root_created_ms(const struct job_table *jobs, const struct job *j)
{
    for (unsigned n = 0; n < NESTED_DEPTH_MAX && j->child != nullptr; n++) {
        const struct job *parent = jobs_find(jobs, j->child->family->parent);
        if (parent == nullptr) {
            break;
        }
        j = parent;
    }
    return j->created_ms;
}

/* The name may have gone to a newcomer, whose jobs stay. */
static void job_check(const struct catalog *k, struct removed_work *w, const struct job *j)
{
    const uint64_t turn =
        j->child != nullptr ? j->child->turn : ancestors_turn_key(j->tenant->name);
    const struct removed_tenant *t = tenant_find(w, turn);
    if (t == nullptr) {
        return;
    }
    if (is_removed(k, t->name) ||
        former_holder_is_removed(&k->access, t->name, root_created_ms(&k->jobs, j))) {
        const struct status added = buffer_append(&w->found, &j->id, sizeof j->id);
        (void)mem_must(status_is_ok(added) ? w : nullptr);
    }
}

static void search(const struct catalog *k, struct removed_work *w)
{
    w->search_us = UINT64_MAX;
    buffer_close(&w->found);
    tenants_collect(k, w);
    for (const struct job_function *f = w->tenants != nullptr ? k->jobs.functions : nullptr;
         f != nullptr; f = jobs_function_next(f)) {
        for (const struct job *j = f->hold == HOLD_NONE ? f->lists[JOB_LIST_QUEUED] : nullptr;
             j != nullptr; j = j->list_next) {
            job_check(k, w, j);
        }
    }
}

void removed_work_search(struct core *c)
{
    if (!c->leader || c->catalog.revoked == nullptr) {
        return;
    }
    if (c->removed == nullptr) {
        c->removed = mem_must(mem_zalloc(1, sizeof *c->removed));
    }
    c->removed->search_us = 0;
}

void removed_work_spawned(struct core *c, const struct job *j)
{
    struct removed_work *w = c->removed;
    if (c->leader && w != nullptr && w->tenants != nullptr && j->function->hold == HOLD_NONE) {
        job_check(&c->catalog, w, j);
    }
}

static void cancel_done(void *data, struct status s, const char *, uint64_t)
{
    struct core *c = data;
    struct removed_work *w = c->removed;
    const bool has_ended =
        status_is_ok(s) || s.code == STATUS_CONFLICT || s.code == STATUS_NOT_FOUND;
    w->pending--;
    if (!has_ended && w->search_us == UINT64_MAX) {
        w->search_us = c->round_us + SEARCH_AGAIN_US;
    }
}

void removed_work_tick(struct core *c, struct core_time now)
{
    struct removed_work *w = c->removed;
    if (w == nullptr || w->pending > 0) {
        return;
    }
    if (now.mono_us >= w->search_us) {
        search(&c->catalog, w);
    }
    /* The newest go first, since they may have been spawned to succeed a running job. */
    for (size_t n = 0; n < REMOVED_WORK_BATCH_MAX && w->found.size > 0; n++) {
        struct command cmd = {.type = COMMAND_INVOCATION_CANCEL,
                              .by = "",
                              .command_invocation_cancel.reason =
                                  "the user who started it was removed"};
        w->found.size -= sizeof(struct id128);
        memcpy(&cmd.command_invocation_cancel.invocation, w->found.data + w->found.size,
               sizeof(struct id128));
        w->pending++;
        core_submit_end(c, now, &cmd, cancel_done, c);
    }
}

void removed_work_close(struct core *c)
{
    struct removed_work *w = c->removed;
    if (w != nullptr) {
        tenants_clear(w);
        buffer_close(&w->found);
        mem_free(w);
        c->removed = nullptr;
    }
}
