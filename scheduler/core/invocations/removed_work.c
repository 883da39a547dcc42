#include "scheduler/core/invocations/removed_work.h"

#include "common/buffer.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/state/jobs/jobs_family.h"

#include <string.h>

#define USER_PREFIX "user/"

enum { SEARCH_AGAIN_US = 2000000 }; /* after a cancel that was not committed */

struct removed_user {
    uint64_t turn;
    char name[NAME_BYTES_MAX + 1];
    UT_hash_handle hh;
};

struct removed_work {
    struct removed_user *users; /* as of the last search */
    struct buffer found;        /* the IDs of the jobs to cancel */
    uint64_t search_us;         /* UINT64_MAX: no search is due */
    uint32_t pending;
};

/* A removal revokes the name and resets it. A mere revocation, as of a lost laptop, does not. */
static bool is_removed(const struct catalog *k, const char *name)
{
    const struct catalog_revoked *r = catalog_revoked_find(k, role_name(ROLE_USER), name);
    const struct access_user *u = access_user_find(&k->access, name);
    return r != nullptr && r->kept[0] == '\0' && u != nullptr && u->since_ms >= r->time_ms;
}

static void users_clear(struct removed_work *w)
{
    struct removed_user *u, *next;
    HASH_ITER(hh, w->users, u, next) {
        HASH_DEL(w->users, u);
        mem_free(u);
    }
}

static void users_collect(const struct catalog *k, struct removed_work *w)
{
    users_clear(w);
    for (const struct catalog_revoked *r = k->revoked; r != nullptr; r = r->hh.next) {
        const bool is_user = strncmp(r->what, USER_PREFIX, strlen(USER_PREFIX)) == 0;
        const char *name = r->what + strlen(USER_PREFIX);
        if (is_user && is_removed(k, name)) {
            struct removed_user *u = mem_must(mem_zalloc(1, sizeof *u));
            u->turn = ancestors_turn_key(name);
            memcpy(u->name, access_user_find(&k->access, name)->name, sizeof u->name);
            HASH_ADD(hh, w->users, turn, sizeof u->turn, u);
        }
    }
}

/* The name may have gone to a newcomer since the search. */
static void job_check(const struct catalog *k, struct removed_work *w, const struct job *j)
{
    const uint64_t turn =
        j->child != nullptr ? j->child->turn : ancestors_turn_key(j->tenant->name);
    const struct removed_user *u;
    HASH_FIND(hh, w->users, &turn, sizeof turn, u);
    if (u != nullptr && is_removed(k, u->name)) {
        const struct status added = buffer_append(&w->found, &j->id, sizeof j->id);
        (void)mem_must(status_is_ok(added) ? w : nullptr);
    }
}

static void search(const struct catalog *k, struct removed_work *w)
{
    w->search_us = UINT64_MAX;
    buffer_close(&w->found);
    users_collect(k, w);
    for (const struct job_function *f = w->users != nullptr ? k->jobs.functions : nullptr;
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
    if (c->leader && w != nullptr && w->users != nullptr && j->function->hold == HOLD_NONE) {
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
        users_clear(w);
        buffer_close(&w->found);
        mem_free(w);
        c->removed = nullptr;
    }
}
