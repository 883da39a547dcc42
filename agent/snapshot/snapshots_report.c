/* What passes between the leader and this node's snapshots: the inventory of heartbeats, numbers
 * for metrics, and orders with their answers. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/snapshot/snapshot_work.h"
#include "proto/snapshot_deleted.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static size_t key_pairs(struct arena *a, const struct snapshot_key *key, struct pair **out)
{
    const struct pair all[] = {
#define KEY_PAIR(name, label, was, is) {.key = label, .value = key->name},
        SNAPSHOT_KEY_PARTS(KEY_PAIR)
#undef KEY_PAIR
    };
    struct pair *pairs = arena_alloc(a, sizeof all);
    if (pairs == nullptr) {
        return 0;
    }
    memcpy(pairs, all, sizeof all);
    *out = pairs;
    return countof(all);
}

static const char *why_of(struct arena *a, const struct snapshots_entry *e)
{
    if (e->state == SNAPSHOT_OFFERED && e->unmovable[0] != '\0') {
        return e->unmovable;
    }
    if (e->state != SNAPSHOT_OFFERED || e->closed_peers[0] == '\0') {
        return e->why;
    }
    char why[2 * SNAPSHOT_TEXT_BYTES];
    (void)snprintf(why, sizeof why,
                   "%s%sidle connections to %s are restored as closed; if a client does not "
                   "reconnect, connect in after_restore",
                   e->why, e->why[0] != '\0' ? "; " : "", e->closed_peers);
    const char *copy = arena_text(a, why, strnlen(why, SNAPSHOT_TEXT_BYTES - 1));
    return copy != nullptr ? copy : e->why;
}

struct snapshot_inventory *snapshots_inventory(struct snapshots *t, bool all)
{
    t->changed = t->changed || all;
    if (!t->changed || !t->known) {
        return nullptr;
    }
    arena_reset(&t->arena);
    t->inventory = (struct snapshot_inventory){.snapshots = nullptr};
    size_t count = HASH_COUNT(t->entries);
    struct snapshot_report *reports = arena_zalloc(&t->arena, count + 1, sizeof *reports);
    if (reports == nullptr) {
        return nullptr;
    }
    t->changed = false;
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        struct snapshot_report *r = &reports[t->inventory.snapshots_count++];
        *r = (struct snapshot_report){
            .revision = e->revision,
            .function = e->function.text,
            .state = e->state == 0 ? SNAPSHOT_QUARANTINED : e->state,
            .why = why_of(&t->arena, e),
            .memory_bytes = e->memory_bytes,
            .stored_bytes = e->stored_bytes,
            .made_ms = e->made_ms,
            .used_ms = e->used_ms,
            .uses = e->uses,
            .faulty = e->faulty,
        };
        r->key_count = key_pairs(&t->arena, &e->key, &r->key);
        t->inventory.cached_bytes += e->cached.bytes;
    }
    t->inventory.snapshots = reports;
    if (t->store != nullptr) {
        struct snapshot_stats stats;
        snapshot_store_stats(t->store, &stats);
        t->inventory.stored_bytes = stats.bytes;
    }
    return &t->inventory;
}

struct snapshots_stats snapshots_stats(const struct snapshots *t)
{
    struct snapshots_stats out = {.made = t->made,
                                  .failed = t->failed,
                                  .opened_by_plan = t->opened_by_plan,
                                  .closed_by_plan = t->closed_by_plan};
    for (const struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        out.offered += t->known && e->state == SNAPSHOT_OFFERED;
        out.refused += e->state == SNAPSHOT_REFUSED;
        out.quarantined += e->state == SNAPSHOT_QUARANTINED;
        out.cached_bytes += e->cached.bytes;
    }
    if (t->store != nullptr) {
        struct snapshot_stats stats;
        snapshot_store_stats(t->store, &stats);
        out.stored_bytes = stats.bytes;
    }
    return out;
}

/* ---- Orders ---- */

/* An order that is being carried out. */
struct running_snapshot_order {
    struct snapshots_order_env env;
    uint64_t peer, request;
};

static void on_done(void *data, struct status s, const char *message)
{
    struct running_snapshot_order *o = data;
    const struct message m = {
        .type = MESSAGE_REPLY,
        .request = o->request,
        .reply = {.code = (uint32_t)s.code, .message = message},
    };
    (void)o->env.send(o->env.data, o->peer, &m);
    mem_free(o);
}

void snapshots_order_take(struct snapshots *t, uint64_t peer, const struct message *m,
                          const struct snapshots_order_env *env)
{
    struct running_snapshot_order *o = mem_alloc(sizeof *o);
    if (o == nullptr) {
        return; /* The leader's own deadline answers. */
    }
    *o = (struct running_snapshot_order){*env, peer, m->request};
    if (t == nullptr) {
        on_done(o, status_of(STATUS_NOT_FOUND), "this node has no snapshots");
        return;
    }
    snapshots_order(t, &m->snapshot_order, on_done, o);
}

static struct status delete_one(struct snapshots_entry *e)
{
    if (e->making) {
        return status_of(STATUS_CONFLICT);
    }
    struct digest name = e->name;
    snapshots_files_close(e);
    e->name = (struct digest){};
    snapshots_state_set(e, 0, SNAPSHOT_DELETED_MARK);
    e->table->config.gone(e->table->config.gone_data, &e->revision);
    snapshots_disk_forget(e, &name);
    return status_ok();
}

/* If the last restore was a move to other GPUs, the move is blamed first. */
static void reject(struct snapshots_entry *e)
{
    static const char why[] = "restored instances failed their first invocations";
    if (e->state != SNAPSHOT_OFFERED) {
        return;
    }
    if (e->moved && e->unmovable[0] == '\0') {
        snapshots_move_failed(e->table, &e->revision, why);
        return;
    }
    snapshots_failed(e->table, &e->revision, why);
    e->rejected = true;
}

void snapshots_order(struct snapshots *t, const struct snapshot_order *order,
                     void (*done)(void *data, struct status s, const char *message), void *data)
{
    struct snapshots_entry *e = snapshots_find(t, &order->revision);
    if (e != nullptr && e->state == 0 && strcmp(order->action, "delete") == 0) {
        /* The leader waits for this mark, also where the snapshot was evicted. */
        snapshots_state_set(e, 0, SNAPSHOT_DELETED_MARK);
    }
    if (e == nullptr || (e->state == 0 && strcmp(order->action, "renew") != 0)) {
        done(data, status_of(STATUS_NOT_FOUND), "this node has no snapshot of the function");
    } else if (strcmp(order->action, "delete") == 0) {
        struct status s = delete_one(e);
        done(data, s, status_is_ok(s) ? "" : "a snapshot is being created");
    } else if (strcmp(order->action, "renew") == 0) {
        e->renew = true;
        e->again_ms = 0;
        e->quarantines = 0;
        e->faulty = false;
        t->changed = true;
        done(data, status_ok(), "");
    } else if (strcmp(order->action, "quarantine") == 0) {
        reject(e);
        done(data, status_ok(), "");
    } else if (strcmp(order->action, "verify") == 0) {
        const struct snapshot_work w = {.kind = WORK_VERIFY,
                                        .name = e->name,
                                        .files = {-1, -1},
                                        .done = done,
                                        .done_data = data};
        if (e->state != SNAPSHOT_OFFERED) {
            done(data, status_of(STATUS_DENIED), e->why);
        } else if (t->store == nullptr || digest_is_zero(&e->name)) {
            done(data, status_of(STATUS_NOT_FOUND), "it is not on the disk yet");
        } else if (!status_is_ok(snapshots_work_start(e, &w))) {
            done(data, status_of(STATUS_NOMEM), "out of memory");
        }
    } else {
        done(data, status_of(STATUS_INVALID), "unknown snapshot operation");
    }
}
