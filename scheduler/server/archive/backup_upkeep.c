#include "scheduler/server/archive/backup_upkeep.h"

enum { CHECKED_MAX = 100 }; /* of the newest backups */

static struct status look(struct backup_upkeep *u, struct target *t)
{
    target_list_close(&u->list);
    return target_list(t, &u->list, &u->msg);
}

/* The sweep also runs if a backup could not be removed, but that failure is the result. */
static struct status sweep_after(struct backup_upkeep *u, struct target *t,
                                 struct object_actor actor, struct status removal)
{
    if (atomic_load(u->canceled)) {
        return removal;
    }
    const struct status s = object_store_sweep(t, actor, status_is_ok(removal) ? &u->msg : nullptr);
    return status_is_ok(removal) ? s : removal;
}

static struct status retain(struct backup_upkeep *u, struct target *t)
{
    TRY(look(u, t));
    size_t before = u->list.count;
    struct status s = target_retain(t, &u->list, u->since_ms, u->keep, u->name, &u->msg);
    u->removed = before - u->list.count;
    return sweep_after(u, t, u->actor, s);
}

/* Names of the future do not count, because they would displace the newest real backups. No new
 * backup precedes this removal, so the newest ones may be damaged. */
static struct status surplus_remove(struct backup_upkeep *u, struct target *t)
{
    const size_t future = target_list_since(&u->list, u->now_ms + 1);
    if (future == u->list.count) {
        return status_ok();
    }
    struct target_list past = {.items = u->list.items + future, .count = u->list.count - future};
    const struct target_list own = {.items = past.items,
                                    .count = target_list_since(&past, u->since_ms)};
    size_t keep = u->keep;
    TRY(object_store_keep_intact(t, &own, !u->config->without_payloads, &keep, &u->msg));
    const struct status s = target_retain(t, &past, u->since_ms, keep, "", &u->msg);
    u->list.count = future + past.count;
    return s;
}

static struct status tidy(struct backup_upkeep *u, struct target *t)
{
    bool shared;
    target_stay(t, u->stay_ms);
    struct status s = target_use(t, u->scheduler, &shared, &u->msg);
    TRY(s.code == STATUS_LIMIT ? status_ok() : s); /* A full target needs the removals most. */
    TRY(look(u, t));
    const size_t before = u->list.count;
    s = target_expire(t, &u->list, u->since_ms, u->expiry_ms, shared ? 0 : u->elsewhere_ms,
                      &u->msg);
    const size_t unexpired = u->list.count;
    if (status_is_ok(s) && u->leader && !u->empty) { /* A follower's `keep` may be outdated. */
        s = surplus_remove(u, t);
    }
    u->removed = before - u->list.count;
    /* An interrupted upload delays the sweep, unless `keep` was lowered to free space. */
    const struct object_actor actor =
        u->list.count < unexpired ? u->actor : (struct object_actor){.time_ms = u->expiry_ms};
    /* No further backup may follow in a follower's own directory. */
    const bool due = !u->empty && (u->removed > 0 || !shared);
    return due ? sweep_after(u, t, actor, s) : s;
}

/* Backups share objects, so a single file that somebody deletes can break all of them. */
static void kept_check(struct backup_upkeep *u, struct target *t)
{
    struct target_list own = u->list;
    struct errmsg why = {.text = ""};
    own.count = target_list_since(&u->list, u->since_ms);
    own.count = own.count < CHECKED_MAX ? own.count : CHECKED_MAX;
    const struct target_entry *latest =
        target_list_newest(&own, !u->config->without_payloads, u->now_ms);
    u->checked_ms = u->now_ms;
    const struct status s = object_store_check(t, &own, latest, &u->newest_damaged, &why);
    if (s.code == STATUS_CORRUPT) {
        u->damage = why;
    } else if (status_is_ok(s)) {
        u->damage.text[0] = '\0';
    }
}

void backup_upkeep_run(struct backup_upkeep *u)
{
    struct target *t = nullptr;
    struct status s = target_open(&t, u->config, u->cluster, u->canceled, &u->msg);
    if (status_is_ok(s)) {
        target_set_time(t, u->expiry_ms);
    }
    if (status_is_ok(s) && u->task == UPKEEP_RETAIN) {
        s = retain(u, t);
    } else if (status_is_ok(s) && u->task == UPKEEP_TIDY) {
        s = tidy(u, t);
    } else if (status_is_ok(s)) {
        s = u->task == UPKEEP_TRY ? target_try(t, &u->msg) : look(u, t);
    }
    if (t != nullptr && u->leader && u->checks && !atomic_load(u->canceled) &&
        (status_is_ok(s) || u->list.count > 0)) {
        kept_check(u, t);
    }
    target_close(t);
    u->status = s;
}
