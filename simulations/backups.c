#include "simulations/backups.h"

#include "simulations/errands.h"
#include "simulations/stores.h"

#include <string.h>

enum { RETRY_MS = 500, ENCODE_MS_MAX = 400, READ_MS_MAX = 60 };

struct sim_backups {
    struct world *world;
    struct scheduler *scheduler; /* that makes one; NULL: none does */
    uint64_t turn;               /* events of older ones are dropped */
    struct core_pin *pin;
    struct digests named, here; /* here: those that the scheduler had when it began */
    size_t next;
    struct saved saved;
    bool done;
};

static void begin(struct world *w, void *data, uint64_t turn);

struct sim_backups *backups_new(struct world *w)
{
    struct sim_backups *b = mem_must(mem_zalloc(1, sizeof *b));
    b->world = w;
    return b;
}

static void forget(struct saved *s)
{
    for (size_t i = 0; i < s->payloads_count; i++) {
        buffer_close(&s->payloads[i].data);
    }
    buffer_close(&s->state);
    mem_free(s->payloads);
    mem_free(s->promised);
    *s = (struct saved){.version = 0};
}

/* Gives the pin back. */
static void leave(struct sim_backups *b)
{
    if (b->pin != nullptr) {
        core_unpin(b->scheduler->core, b->pin);
        b->pin = nullptr;
    }
    digests_close(&b->named);
    digests_close(&b->here);
    b->scheduler = nullptr;
    b->turn++;
}

void backups_free(struct sim_backups *b)
{
    leave(b);
    forget(&b->saved);
    mem_free(b);
}

static void again(struct sim_backups *b, const char *why)
{
    world_trace(b->world, "no backup: %s", why);
    leave(b);
    forget(&b->saved);
    world_after(b->world, RETRY_MS * MS_US, begin, b, b->turn);
}

bool backups_read(const struct sim_backups *b, const struct scheduler *s,
                  const struct digest *payload)
{
    return b->scheduler == s && b->world->bug != SIMULATION_BUG_BACKUP_LETS_GO &&
           digests_find(&b->named, payload) != nullptr;
}

void backups_stop(struct sim_backups *b, const struct scheduler *s)
{
    if (b->scheduler == s) {
        again(b, "its scheduler ended");
    }
}

const struct saved *backups_saved(const struct sim_backups *b)
{
    return b->done ? &b->saved : nullptr;
}

/* ---- Step by step ---- */

static void take_payload(struct saved *s, const struct digest *digest, const struct buffer *data)
{
    struct saved_payload *p = &s->payloads[s->payloads_count++];
    p->digest = *digest;
    CHECK(status_is_ok(buffer_append(&p->data, data->data, data->size)));
}

/* One that is not here is lost everywhere, or the backup is begun anew. */
static void read_one(struct world *w, void *data, uint64_t turn)
{
    struct sim_backups *b = data;
    if (b->turn != turn) {
        return;
    }
    if (b->next == b->named.count) {
        b->done = true;
        world_trace(w, "%s has made a backup: %zu bytes, %zu of %zu payloads", b->scheduler->name,
                    b->saved.state.size, b->saved.payloads_count, b->named.count);
        leave(b);
        return;
    }
    const struct digest *d = &b->named.items[b->next++];
    struct store *st = b->scheduler->store;
    const struct buffer *found = store_find(st, d);
    if (found != nullptr) {
        take_payload(&b->saved, d, found);
    } else if (digests_find(&b->here, d) != nullptr && !world_has(w, FEATURE_DAMAGED_STORES)) {
        world_fail(w, "%s deletes a payload that its backup still reads", b->scheduler->name);
    } else if (!core_payload_named(b->scheduler->core, d) || !store_lost(st, d)) {
        again(b, "a payload is elsewhere");
        return;
    }
    world_after(w, world_below(w, READ_MS_MAX * MS_US), read_one, b, turn);
}

static void encode(struct world *w, void *data, uint64_t turn)
{
    struct sim_backups *b = data;
    if (b->turn != turn) {
        return;
    }
    struct parts parts = {};
    struct status encoded = core_pin_encode(b->pin, &parts);
    CHECK(status_is_ok(encoded));
    for (size_t i = 0; i < parts.count; i++) {
        CHECK(
            status_is_ok(buffer_append(&b->saved.state, parts.items[i].data, parts.items[i].size)));
    }
    parts_close(&parts);
    core_unpin(b->scheduler->core, b->pin);
    b->pin = nullptr;
    b->saved.payloads = mem_must(mem_zalloc(b->named.count + 1, sizeof *b->saved.payloads));
    read_one(w, b, turn);
}

static void name_payload(void *data, const struct digest *payload)
{
    struct sim_backups *b = data;
    CHECK(status_is_ok(digests_add(&b->named, payload)));
    if (store_find(b->scheduler->store, payload) != nullptr) {
        CHECK(status_is_ok(digests_add(&b->here, payload)));
    }
}

/* Who is asked: the leader. */
static struct scheduler *maker(const struct sim_backups *b)
{
    struct schedulers *all = b->world->schedulers;
    struct scheduler *leader = schedulers_leader(all), *last = leader;
    for (uint32_t i = 0; i < all->count && b->world->bug == SIMULATION_BUG_OLD_BACKUP; i++) {
        struct scheduler *s = &all->each[i];
        last = last != nullptr && s->core != nullptr && s->applied < last->applied ? s : last;
    }
    return last;
}

static void begin(struct world *w, void *data, uint64_t turn)
{
    struct sim_backups *b = data;
    if (b->turn != turn) {
        return;
    }
    b->scheduler = maker(b);
    b->pin = b->scheduler == nullptr ? nullptr : core_pin(b->scheduler->core);
    if (b->pin == nullptr) {
        b->scheduler = nullptr;
        again(b, "no leader, or its state is being stored");
        return;
    }
    b->next = 0;
    core_payloads(b->scheduler->core, name_payload, b);
    digests_sort(&b->named);
    digests_sort(&b->here);
    b->saved.version = core_cluster_version(b->scheduler->core);
    b->saved.unix_ms = world_unix_ms(w);
    b->saved.errands = errands_count(w->errands);
    b->saved.promised = mem_must(mem_zalloc(b->saved.errands + 1, sizeof(bool)));
    for (uint64_t i = 0; i < b->saved.errands; i++) {
        b->saved.promised[i] = errand_at(w->errands, i)->acknowledged;
    }
    world_trace(w, "%s makes a backup", b->scheduler->name);
    world_after(w, world_below(w, ENCODE_MS_MAX * MS_US), encode, b, turn);
}

void backups_plan(struct world *w)
{
    struct sim_backups *b = w->backups;
    uint64_t seconds = w->shape.seconds;
    world_after(w, world_between(w, seconds * 300, seconds * 900) * MS_US, begin, b, b->turn);
}
