#include "scheduler/core/stats/activity.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/stats/activity_copies.h"

#include <stdio.h>
#include <string.h>

/* A pass takes a few seconds at most, as that of quotes.c does. */
enum { SLICE_EVERY_US = 50000, SLICE_SUBJECTS = 512 };

static struct activity_key key_of(enum activity_kind kind, const char *name)
{
    struct activity_key key;
    memset(&key, 0, sizeof key);
    key.kind = kind;
    (void)snprintf(key.name.text, sizeof key.name.text, "%s", name);
    return key;
}

static struct activity *lookup(const struct core *c, enum activity_kind kind, const char *name)
{
    const struct activity_key key = key_of(kind, name);
    struct activity *a;
    HASH_FIND(hh, c->activities->all, &key, sizeof key, a);
    return a;
}

/* Whether the catalog has the subject, and had it at that time. */
static bool subject_existed(const struct catalog *k, enum activity_kind kind, const char *name,
                            uint64_t ms)
{
    if (kind == ACTIVITY_FUNCTION) {
        const struct catalog_function *f = catalog_function_find(k, name);
        return f != nullptr && f->created_ms <= ms;
    }
    if (kind == ACTIVITY_NAMESPACE) {
        const struct access_namespace *n = access_namespace_find(&k->access, name);
        return n != nullptr ? n->time_ms <= ms : access_has_namespace(&k->access, name);
    }
    return kind == ACTIVITY_CLUSTER || catalog_node_find(k, name) != nullptr;
}

/* A follower's catalog may be behind the copies that it has got. */
static bool is_orphan(const struct core *c, const struct activity *a)
{
    return c->catalog.time_ms > a->born_ms &&
           !subject_existed(&c->catalog, (enum activity_kind)a->key.kind, a->key.name.text,
                            a->born_ms);
}

static void activity_free(struct core *c, struct activity *a)
{
    struct activities *all = c->activities;
    all->sweep_next = all->sweep_next == a ? a->hh.next : all->sweep_next;
    activity_copies_forget(c, a);
    HASH_DEL(all->all, a);
    failures_clear(&all->failure_shares, &a->failures);
    series_close(&a->series);
    mem_free(a);
}

struct activity *activity_find(const struct core *c, enum activity_kind kind, const char *name)
{
    struct activity *a = lookup(c, kind, name);
    return a == nullptr || is_orphan(c, a) ? nullptr : a;
}

struct activity *activity_get_born(struct core *c, enum activity_kind kind, const char *name,
                                   uint64_t born_ms)
{
    struct activity *a = lookup(c, kind, name);
    if (a != nullptr && a->born_ms == born_ms) {
        return a;
    }
    if (a != nullptr) {
        activity_free(c, a);
    }
    a = HASH_COUNT(c->activities->all) < ACTIVITIES_MAX ? mem_zalloc(1, sizeof *a) : nullptr;
    if (a != nullptr) {
        a->key = key_of(kind, name);
        a->born_ms = born_ms;
        HASH_ADD(hh, c->activities->all, key, sizeof a->key, a);
    }
    return a;
}

struct activity *activity_get(struct core *c, enum activity_kind kind, const char *name)
{
    struct activity *a = activity_find(c, kind, name);
    return a != nullptr || !subject_existed(&c->catalog, kind, name, UINT64_MAX)
               ? a
               : activity_get_born(c, kind, name, c->catalog.time_ms);
}

void activities_applied(struct core *c, const struct command *cmd)
{
    struct activity *a = cmd->type == COMMAND_FUNCTION_DELETE
                             ? lookup(c, ACTIVITY_FUNCTION, cmd->command_function_delete.name)
                         : cmd->type == COMMAND_NAMESPACE_END
                             ? lookup(c, ACTIVITY_NAMESPACE, cmd->command_namespace_end.name)
                         : cmd->type == COMMAND_NODE_REMOVE
                             ? lookup(c, ACTIVITY_NODE, cmd->command_node_remove.name)
                             : nullptr;
    if (a != nullptr && a->born_ms <= c->catalog.time_ms) {
        activity_free(c, a);
    }
}

void activities_tick(struct core *c, struct core_time now)
{
    struct activities *all = c->activities;
    if (now.mono_us < all->sweep_due_us) {
        return;
    }
    all->sweep_due_us = now.mono_us + SLICE_EVERY_US;
    counted_calls_expire(&all->counted, now);
    all->sweep_next = all->sweep_next != nullptr ? all->sweep_next : all->all;
    for (unsigned k = 0; k < SLICE_SUBJECTS && all->sweep_next != nullptr; k++) {
        struct activity *a = all->sweep_next;
        all->sweep_next = a->hh.next;
        if (is_orphan(c, a)) {
            activity_free(c, a);
        } else {
            failures_expire(c, now, &a->failures);
        }
    }
}

void activities_close(struct core *c)
{
    while (c->activities->all != nullptr) {
        activity_free(c, c->activities->all);
    }
    counted_calls_close(&c->activities->counted);
    mem_free(c->activities);
    c->activities = nullptr;
}
