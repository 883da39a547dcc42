#include "scheduler/state/values/keys.h"

#include "common/mem.h"
#include "proto/stored_versions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { HOUR_MS = 3600 * 1000 };

static struct status put_check(const struct command_key_put *put, struct errmsg *msg)
{
    if (put->wrapped.size == 0 || put->wrapped.size > KEY_WRAPPED_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "a wrapped key has 1 to %d bytes, this has %zu",
                           KEY_WRAPPED_BYTES_MAX, put->wrapped.size);
    }
    if (put->wrapped_by[0] == '\0' || strlen(put->wrapped_by) > KEY_WRAPPED_BY_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "a key's wrapper has a name of 1 to %d bytes",
                           KEY_WRAPPED_BY_BYTES_MAX);
    }
    return status_ok();
}

static void wrapped_set(struct data_key *k, const struct command_key_put *put)
{
    (void)snprintf(k->wrapped_by, sizeof k->wrapped_by, "%s", put->wrapped_by);
    k->wrapped_size = (uint32_t)put->wrapped.size;
    memcpy(k->wrapped, put->wrapped.data, put->wrapped.size);
}

struct data_key *keys_find(const struct key_table *t, uint32_t id)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].id == id) {
            return &t->items[i];
        }
    }
    return nullptr;
}

uint32_t keys_next(const struct key_table *t)
{
    return t->count == 0 ? 1 : t->items[t->count - 1].id + 1;
}

struct status keys_room(const struct key_table *t, uint32_t cluster_version, uint64_t time_ms,
                        struct errmsg *msg)
{
    if (t->count < KEYS_MAX) {
        return status_ok();
    }
    if (cluster_version < VERSION_5) {
        return status_fail(msg, STATUS_LIMIT,
                           "there are %d data keys, which is the limit; dropping old keys needs "
                           "cluster version %d: see skep cluster status",
                           KEYS_MAX, VERSION_5);
    }
    uint64_t free_ms = t->items[2].time_ms + KEYS_USED_MS_MAX;
    if (free_ms <= time_ms) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "there are %d data keys, which is the limit, and data key %u may still be "
                       "needed for %" PRIu64 " hours; rotate again then",
                       KEYS_MAX, t->items[1].id, (free_ms - time_ms + HOUR_MS - 1) / HOUR_MS);
}

static void append(struct key_table *t, uint64_t index, uint64_t time_ms,
                   const struct command_key_put *put)
{
    t->items = mem_must(mem_realloc(t->items, (t->count + 1) * sizeof *t->items));
    struct data_key *k = &t->items[t->count++];
    *k = (struct data_key){
        .id = put->key, .index = index, .time_ms = time_ms, .reencrypts = put->reencrypts};
    wrapped_set(k, put);
}

struct status keys_put(struct key_table *t, uint32_t cluster_version, uint64_t index,
                       uint64_t time_ms, const struct command_key_put *put, struct errmsg *msg)
{
    TRY(put_check(put, msg));
    if (put->rewrap) {
        struct data_key *known = keys_find(t, put->key);
        if (known == nullptr) {
            return status_fail(msg, STATUS_NOT_FOUND, "there is no data key %u", put->key);
        }
        wrapped_set(known, put);
        return status_ok();
    }
    TRY(keys_room(t, cluster_version, time_ms, msg));
    if (put->key == 0 || put->key != keys_next(t)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "data key %u is not the next one: another rotation came first",
                           put->key);
    }
    if (t->count == KEYS_MAX) {
        t->count--;
        memmove(&t->items[1], &t->items[2], (t->count - 1) * sizeof *t->items);
    }
    append(t, index, time_ms, put);
    return status_ok();
}

const struct data_key *keys_current(const struct key_table *t)
{
    return t->count == 0 ? nullptr : &t->items[t->count - 1];
}

void keys_close(struct key_table *t)
{
    mem_free(t->items);
    *t = (struct key_table){.count = 0};
}

struct state_key keys_row(const struct data_key *k)
{
    return (struct state_key){.key = k->id,
                              .wrapped = {k->wrapped, k->wrapped_size},
                              .wrapped_by = k->wrapped_by,
                              .time_ms = k->time_ms,
                              .index = k->index,
                              .reencrypts = k->reencrypts};
}

struct status keys_export(const struct key_table *t, struct arena *a, struct state *s)
{
    s->keys_count = t->count;
    s->keys = arena_zalloc(a, t->count, sizeof s->keys[0]);
    if (s->keys == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < t->count; i++) {
        s->keys[i] = keys_row(&t->items[i]);
    }
    return status_ok();
}

struct status keys_import(struct key_table *t, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->keys_count; i++) {
        const struct state_key *k = &s->keys[i];
        const struct command_key_put put = {.key = k->key,
                                            .wrapped = k->wrapped,
                                            .wrapped_by = k->wrapped_by,
                                            .reencrypts = k->reencrypts};
        /* The first is always there; behind it some may be gone. */
        bool follows = t->count == 1 ? k->key > 1 : k->key == keys_next(t);
        if (!status_is_ok(put_check(&put, msg)) || !follows || k->key == 0 ||
            t->count == KEYS_MAX) {
            return status_fail(msg, STATUS_CORRUPT, "data key %u of the state is out of order",
                               k->key);
        }
        append(t, k->index, k->time_ms, &put);
    }
    return status_ok();
}
