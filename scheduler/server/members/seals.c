#include "scheduler/server/members/seals_internal.h"

#include "common/log.h"
#include "common/mem.h"
#include "common/seal/keys_file.h"
#include "common/seal/snapshot_seal.h"
#include "scheduler/server/members/seals.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Rotated long before SEAL_MESSAGES_MAX. */
constexpr uint64_t ROTATE_AT = UINT64_C(1) << 31;

enum { PUT_RETRY_MS = 10 * 1000 };

struct seal_pin {
    struct core_pin *core;
    struct buffer keys; /* encoded */
    uint32_t key_id;    /* 0: not sealed */
};

static const struct key_table *keys_of(const struct server *s)
{
    return &core_catalog(s->core)->keys;
}

struct keyring *seals_keyring(struct server *s)
{
    return s->seals == nullptr ? nullptr : s->seals->ring;
}

/* ---- The data keys ---- */

static struct cluster_key *wrapper_of(const struct seals *k, const char *fingerprint)
{
    if (strcmp(cluster_key_fingerprint(k->cluster), fingerprint) == 0) {
        return k->cluster;
    }
    return k->old != nullptr && strcmp(cluster_key_fingerprint(k->old), fingerprint) == 0 ? k->old
                                                                                          : nullptr;
}

static struct status fail_foreign(const struct seals *k, const char *fingerprint,
                                  struct errmsg *msg)
{
    return status_fail(msg, STATUS_DENIED,
                       "the state was encrypted with cluster key %.40s, this scheduler has %s%s%s: "
                       "set that key in seal.cluster_key, or in seal.cluster_key_old",
                       fingerprint, cluster_key_fingerprint(k->cluster),
                       k->old == nullptr ? "" : " and ",
                       k->old == nullptr ? "" : cluster_key_fingerprint(k->old));
}

static struct status learn(struct seals *k, uint32_t id, const char *wrapped_by,
                           struct bytes wrapped, struct errmsg *msg);

/* Back in its old cluster, a wiped scheduler may read a log whose wrapper was replaced since. Its
 * keys of before are the only ones to try then. */
static bool learn_wiped(struct seals *k, uint32_t id)
{
    char path[CONFIG_PATH_BYTES_MAX + 16];
    struct buffer content = {};
    struct arena a = {};
    struct state state = {.keys_count = 0};
    bool learned = false;
    (void)snprintf(path, sizeof path, "%s/keys.wiped", k->data);
    if (status_is_ok(keys_file_read(path, &content, nullptr)) &&
        status_is_ok(state_decode(bytes_of(content.data, content.size), &a, &state, nullptr))) {
        for (size_t i = 0; i < state.keys_count && !learned; i++) {
            const struct state_key *key = &state.keys[i];
            learned = key->key == id && wrapper_of(k, key->wrapped_by) != nullptr &&
                      status_is_ok(learn(k, id, key->wrapped_by, key->wrapped, nullptr));
        }
    }
    buffer_close(&content);
    arena_close(&a);
    return learned;
}

/* Unwraps the key into the keyring. One that is there already may be wrapped by a stranger: the log
 * tells of wrappers that were replaced since. */
static struct status learn(struct seals *k, uint32_t id, const char *wrapped_by,
                           struct bytes wrapped, struct errmsg *msg)
{
    AUTO_SEAL_KEY struct seal_key key;
    struct cluster_key *by = wrapper_of(k, wrapped_by);
    bool known = status_is_ok(keyring_find(k->ring, id, &key));
    if (by == nullptr) {
        return known || learn_wiped(k, id) ? status_ok() : fail_foreign(k, wrapped_by, msg);
    }
    TRY(cluster_key_unwrap(by, id, wrapped, &key, msg));
    struct status s = keyring_put(k->ring, id, &key);
    k->file_stale = k->file_stale || !known || by != k->cluster;
    return status_is_ok(s) ? s
                           : status_fail(msg, s.code, "data key %u: %s", id,
                                         s.code == STATUS_CONFLICT ? "another key has this id"
                                                                   : status_text(s.code));
}

static struct status learn_all(struct seals *k, const struct state *keys, struct errmsg *msg)
{
    for (size_t i = 0; i < keys->keys_count; i++) {
        const struct state_key *key = &keys->keys[i];
        TRY(learn(k, key->key, key->wrapped_by, key->wrapped, msg));
    }
    return status_ok();
}

/* ---- DATA/keys ---- */

static void file_path(const struct server *s, char out[CONFIG_PATH_BYTES_MAX + 16])
{
    (void)snprintf(out, CONFIG_PATH_BYTES_MAX + 16, "%s/keys", s->config->data);
}

static struct status own_wrap(struct seals *k, uint32_t id, struct arena *a, struct state_key *out,
                              struct errmsg *msg)
{
    AUTO_SEAL_KEY struct seal_key key;
    struct buffer wrapped = {};
    TRY(keyring_find(k->ring, id, &key));
    struct status s = cluster_key_wrap(k->cluster, id, &key, &wrapped, msg);
    uint8_t *copy = status_is_ok(s) ? arena_alloc(a, wrapped.size) : nullptr;
    if (copy != nullptr) {
        memcpy(copy, wrapped.data, wrapped.size);
        *out = (struct state_key){.key = id,
                                  .wrapped = {copy, wrapped.size},
                                  .wrapped_by = cluster_key_fingerprint(k->cluster)};
    } else if (status_is_ok(s)) {
        s = status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    buffer_close(&wrapped);
    return s;
}

/* Encodes a state that has only keys. It serves to unwrap them, and has no cluster version that
 * would allow newer fields. */
static struct status wrapped_keys_encode(struct state *state, struct buffer *out)
{
    for (size_t i = 0; i < state->keys_count; i++) {
        state->keys[i].reencrypts = false;
    }
    const struct status s = state_encode(state, out);
    CHECK(s.code != STATUS_UNSUPPORTED);
    return s;
}

/* All keys of the keyring, wrapped by our own cluster key; those in `as` as they are there. */
static struct status ring_encode(struct seals *k, const struct key_table *as, struct buffer *out,
                                 struct errmsg *msg)
{
    struct arena a = {};
    struct state state = {.keys = arena_zalloc(&a, KEYRING_KEYS_MAX, sizeof state.keys[0])};
    struct status status = status_of(state.keys == nullptr ? STATUS_NOMEM : STATUS_OK);
    for (uint32_t id = keyring_next(k->ring, 0); id != 0 && status_is_ok(status);
         id = keyring_next(k->ring, id)) {
        const struct data_key *known = as == nullptr ? nullptr : keys_find(as, id);
        struct state_key *key = &state.keys[state.keys_count++];
        if (known == nullptr) {
            status = own_wrap(k, id, &a, key, msg);
        } else {
            *key = keys_row(known);
        }
    }
    if (status_is_ok(status)) {
        status = wrapped_keys_encode(&state, out);
    }
    arena_close(&a);
    return status;
}

static struct status file_write(struct server *s, struct errmsg *msg)
{
    struct buffer content = {};
    struct status status = ring_encode(s->seals, nullptr, &content, msg);
    if (status_is_ok(status)) {
        char path[CONFIG_PATH_BYTES_MAX + 16];
        file_path(s, path);
        status = keys_file_write(path, bytes_of(content.data, content.size), msg);
    }
    buffer_close(&content);
    return status;
}

/* The log can still be opened by its own command_key_put: a failure is told, no more. */
static void file_refresh(struct server *s)
{
    struct errmsg msg = {.text = ""};
    if (!s->seals->file_stale) {
        return;
    }
    struct status status = file_write(s, &msg);
    if (!status_is_ok(status)) {
        LOG_ERROR("cannot write the wrapped data keys", LOG_STR("code", status_name(status.code)),
                  LOG_STR("why", msg.text));
        return;
    }
    s->seals->file_stale = false;
}

static struct status file_use(struct server *s, struct bytes content, struct errmsg *msg)
{
    struct arena a = {};
    struct state state;
    struct status status = state_decode(content, &a, &state, msg);
    if (status_is_ok(status) && state.keys_count > 0 && s->seals == nullptr) {
        status = status_fail(msg, STATUS_DENIED,
                             "the state in %s was encrypted with cluster key %.40s, this scheduler "
                             "has none: set seal.cluster_key",
                             s->config->data, state.keys[state.keys_count - 1].wrapped_by);
    } else if (status_is_ok(status) && s->seals != nullptr) {
        status = learn_all(s->seals, &state, msg);
        s->seals->file_stale = false; /* but for keys that the old cluster key wrapped: */
        for (size_t i = 0; i < state.keys_count; i++) {
            s->seals->file_stale |= wrapper_of(s->seals, state.keys[i].wrapped_by) == s->seals->old;
        }
    }
    arena_close(&a);
    return status;
}

static struct status file_read(struct server *s, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 16];
    struct buffer content = {};
    file_path(s, path);
    if (server_founds(s)) {
        (void)unlink(path); /* of a state that is no longer there: a new cluster has new keys */
        return status_ok();
    }
    struct status status = keys_file_read(path, &content, msg);
    if (status.code == STATUS_NOT_FOUND) {
        return status_ok();
    }
    if (status_is_ok(status)) {
        status = file_use(s, bytes_of(content.data, content.size), msg);
    }
    buffer_close(&content);
    if (status_is_ok(status) && s->seals != nullptr) {
        file_refresh(s);
    }
    return status;
}

/* ---- Opening and closing ---- */

static struct status open_parts(struct server *s, struct errmsg *msg)
{
    const struct config_seal *c = &s->config->seal;
    struct seals *k = s->seals;
    TRY(cluster_key_open(c->cluster_key, c->pkcs11_module, &k->cluster, msg));
    if (c->cluster_key_old != nullptr) {
        TRY(status_prefix(msg, cluster_key_open(c->cluster_key_old, c->pkcs11_module, &k->old, msg),
                          "seal.cluster_key_old"));
    }
    k->ring = keyring_new();
    k->sealer = sealer_new();
    k->held = mem_zalloc(SEALS_HELD_MAX, sizeof *k->held);
    if (k->ring == nullptr || k->sealer == nullptr || k->held == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if (!keyring_locked(k->ring)) {
        LOG_WARN("data keys are not locked in memory: raise the limit of locked memory",
                 LOG_STR("limit", "RLIMIT_MEMLOCK"));
    }
    LOG_INFO("encryption at rest", LOG_STR("cluster_key", cluster_key_fingerprint(k->cluster)));
    return status_ok();
}

struct status seals_open(struct server *s, struct errmsg *msg)
{
    if (s->config->seal.cluster_key == nullptr) {
        TRY(file_read(s, msg));
        LOG_WARN("data on disk is not encrypted: the configuration has no seal.cluster_key");
        return status_ok();
    }
    s->seals = mem_zalloc(1, sizeof *s->seals);
    if (s->seals == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    s->seals->data = s->config->data;
    TRY(open_parts(s, msg));
    return file_read(s, msg);
}

static void held_drop(struct seals *k, struct server *s, struct status why)
{
    size_t count = k->held_count;
    struct held *held = k->held;
    k->held_count = 0;
    k->held_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        mem_wipe(held[i].command, held[i].size);
        mem_free(held[i].command);
        if (s != nullptr) {
            core_proposed(s->core, server_now(s), held[i].ticket, why, 0);
        }
    }
}

void seals_close(struct server *s)
{
    struct seals *k = s->seals;
    if (k == nullptr) {
        return;
    }
    if (k->held != nullptr) {
        held_drop(k, nullptr, status_ok());
    }
    mem_free(k->held);
    buffer_close(&k->sealed);
    if (k->opened.data != nullptr) {
        mem_wipe(k->opened.data, k->opened.capacity);
    }
    buffer_close(&k->opened);
    seal_key_wipe(&k->log_key);
    sealer_free(k->sealer);
    keyring_free(k->ring);
    cluster_key_free(k->cluster);
    cluster_key_free(k->old);
    mem_free(k);
    s->seals = nullptr;
}

/* ---- Log entries ---- */

static struct bytes log_aad(void)
{
    static const char aad[] = "log";
    return bytes_of(aad, sizeof aad - 1);
}

static struct status log_key_derive(struct keyring *ring, uint32_t id, struct seal_key *out)
{
    AUTO_SEAL_KEY struct seal_key data_key;
    TRY(keyring_find(ring, id, &data_key));
    return seal_derive(&data_key, "log", bytes_of(nullptr, 0), out);
}

struct status seals_reader_open(struct seals_reader *r, struct bytes sealed, struct buffer *out)
{
    uint32_t id = seal_key_id(sealed);
    if (id == 0 || id != r->id) {
        r->id = 0;
        TRY(log_key_derive(r->ring, id, &r->key));
        r->id = id;
    }
    return sealer_open(r->sealer, &r->key, log_aad(), sealed, out);
}

/* Derives the log's key of a data key, unless it is the last one used. */
static struct status log_key(struct seals *k, uint32_t id)
{
    if (k->log_id == id) {
        return status_ok();
    }
    k->log_id = 0;
    TRY(log_key_derive(k->ring, id, &k->log_key));
    k->log_id = id;
    return status_ok();
}

/* At most so many entries were sealed under the current key: those that the log has since it was
 * made, by whomever, and those of this process, which may not all have got there. */
static uint64_t entries_under(const struct server *s, const struct data_key *current)
{
    uint64_t in_log = core_catalog(s->core)->index - current->index;
    uint64_t here = s->seals->counted_id == current->id ? s->seals->sealed_count : 0;
    return in_log + here;
}

/* They come before the first data key; neither tells anything of the work. */
static bool stays_open(enum command_type type)
{
    return type == COMMAND_KEY_PUT || type == COMMAND_CLUSTER_VERSION;
}

/* The bytes of a command as the log keeps them, good until the next call: sealed, or as they are
 * when there is no cluster key. LIMIT: the data key has sealed as much as it may. Not while
 * seals_wait. */
static struct status seals_seal_entry(struct server *s, enum command_type type,
                                      struct bytes command, struct bytes *entry)
{
    struct seals *k = s->seals;
    if (k == nullptr || stays_open(type)) {
        *entry = command;
        return status_ok();
    }
    const struct data_key *current = keys_current(keys_of(s));
    if (k->counted_id != current->id) {
        k->counted_id = current->id;
        k->sealed_count = 0;
    }
    if (entries_under(s, current) >= SEAL_MESSAGES_MAX) {
        return status_of(STATUS_LIMIT);
    }
    TRY(log_key(k, current->id));
    k->sealed.size = 0;
    TRY(buffer_put_u8(&k->sealed, SEALED_ENTRY));
    TRY(sealer_seal(k->sealer, current->id, &k->log_key, log_aad(), command, &k->sealed));
    k->sealed_count++;
    *entry = bytes_of(k->sealed.data, k->sealed.size);
    return status_ok();
}

bool seals_wait(const struct server *s, enum command_type type)
{
    return s->seals != nullptr && !stays_open(type) && keys_current(keys_of(s)) == nullptr;
}

static struct status seals_hold(struct server *s, uint64_t ticket, enum command_type type,
                                struct bytes command)
{
    struct seals *k = s->seals;
    if (k->held_count == SEALS_HELD_MAX || command.size > SEALS_HELD_BYTES_MAX - k->held_bytes) {
        return status_of(STATUS_LIMIT);
    }
    uint8_t *copy = mem_dup(command.data, command.size);
    if (copy == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    k->held[k->held_count++] = (struct held){ticket, type, copy, command.size};
    k->held_bytes += command.size;
    return status_ok();
}

struct status seals_propose(struct server *s, uint64_t ticket, enum command_type type,
                            struct bytes command, bool reserved)
{
    struct bytes entry;
    if (seals_wait(s, type)) {
        return seals_hold(s, ticket, type, command);
    }
    TRY(seals_seal_entry(s, type, command, &entry));
    return reserved ? replica_propose_reserved(s->replica, ticket, entry)
                    : replica_propose(s->replica, ticket, entry);
}

/* The first data key is there: what waited for it goes on, in its order. */
static void held_release(struct server *s)
{
    struct seals *k = s->seals;
    size_t count = k->held_count;
    for (size_t i = 0; i < count; i++) {
        struct held *h = &k->held[i];
        struct status status =
            seals_propose(s, h->ticket, h->type, bytes_of(h->command, h->size), false);
        if (!status_is_ok(status)) {
            core_proposed(s->core, server_now(s), h->ticket, status, 0);
        }
        mem_wipe(h->command, h->size);
        mem_free(h->command);
    }
    k->held_count = 0;
    k->held_bytes = 0;
}

struct status seals_open_entry(struct server *s, struct bytes entry, struct bytes *out,
                               struct errmsg *msg)
{
    if (entry.size == 0 || entry.data[0] != SEALED_ENTRY) {
        *out = entry;
        return status_ok();
    }
    struct seals *k = s->seals;
    struct bytes sealed = bytes_of(entry.data + 1, entry.size - 1);
    uint32_t id = seal_key_id(sealed);
    if (k == nullptr) {
        return status_fail(
            msg, STATUS_DENIED,
            "the log is encrypted, and this scheduler has no cluster key: set seal.cluster_key");
    }
    struct status status = log_key(k, id);
    if (!status_is_ok(status)) {
        return status_fail(msg, status.code, "data key %u, which encrypted the entry, is not known",
                           id);
    }
    k->opened.size = 0;
    status = sealer_open(k->sealer, &k->log_key, log_aad(), sealed, &k->opened);
    if (!status_is_ok(status)) {
        return status_fail(msg, status.code, "the encrypted entry is damaged");
    }
    *out = bytes_of(k->opened.data, k->opened.size);
    return status_ok();
}

/* ---- New keys ---- */

struct sealed_put {
    struct server *server;
    bool reencrypts;
    core_done done;
    void *data;
};

static void put_later(struct server *s, struct status status)
{
    if (status.code != STATUS_NOT_LEADER) {
        s->seals->put_after_us = server_now(s).mono_us + (uint64_t)PUT_RETRY_MS * 1000;
    }
}

static void on_put(void *data, struct status status, const char *message, uint64_t index)
{
    struct sealed_put p = *(struct sealed_put *)data;
    mem_free(data);
    p.server->seals->putting = false;
    if (!status_is_ok(status)) {
        LOG_WARN("no new data key", LOG_STR("code", status_name(status.code)),
                 LOG_STR("why", message));
        put_later(p.server, status);
    }
    if (p.done != nullptr) {
        p.done(p.data, status, message, index);
    }
}

static struct status put_wrapped(struct server *s, const char *by, struct buffer *wrapped,
                                 struct sealed_put *p, struct errmsg *msg)
{
    AUTO_SEAL_KEY struct seal_key key;
    struct seals *k = s->seals;
    uint32_t id = keys_next(keys_of(s));
    if (!status_is_ok(seal_key_make(&key))) {
        return status_fail(msg, STATUS_IO, "cannot get random bytes from the system");
    }
    TRY(cluster_key_wrap(k->cluster, id, &key, wrapped, msg));
    const struct command cmd = {
        .type = COMMAND_KEY_PUT,
        .by = by,
        .command_key_put = {.key = id,
                            .reencrypts = p->reencrypts,
                            .wrapped = bytes_of(wrapped->data, wrapped->size),
                            .wrapped_by = cluster_key_fingerprint(k->cluster)}};
    k->putting = true;
    core_submit(s->core, server_now(s), &cmd, on_put, p);
    return status_ok();
}

struct status seals_put_key(struct server *s, const char *by, bool reencrypts, core_done done,
                            void *data, struct errmsg *msg)
{
    if (s->seals->putting) {
        return status_fail(msg, STATUS_CONFLICT, "a data key rotation is already in progress");
    }
    TRY(keys_room(keys_of(s), core_cluster_version(s->core), core_wall_ms(s->core, server_now(s)),
                  msg));
    struct sealed_put *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *p = (struct sealed_put){.server = s, .reencrypts = reencrypts, .done = done, .data = data};
    struct buffer wrapped = {};
    struct status status = put_wrapped(s, by, &wrapped, p, msg);
    if (!status_is_ok(status)) {
        mem_free(p);
    }
    buffer_close(&wrapped);
    return status;
}

void seals_tick(struct server *s)
{
    struct errmsg msg = {.text = ""};
    if (s->seals == nullptr || s->seals->putting || !core_is_leader(s->core) ||
        server_now(s).mono_us < s->seals->put_after_us) {
        return;
    }
    const struct data_key *current = keys_current(keys_of(s));
    if (current != nullptr && entries_under(s, current) < ROTATE_AT) {
        return;
    }
    struct status status = seals_put_key(s, "scheduler", false, nullptr, nullptr, &msg);
    if (!status_is_ok(status)) {
        LOG_ERROR("cannot make a data key", LOG_STR("code", status_name(status.code)),
                  LOG_STR("why", msg.text));
        put_later(s, status);
    }
}

void seals_role(struct server *s)
{
    if (s->seals == nullptr) {
        return;
    }
    if (!core_is_leader(s->core)) {
        held_drop(s->seals, s, status_of(STATUS_NOT_LEADER));
    }
    s->seals->put_after_us = 0;
    seals_tick(s);
}

void seals_applied(struct server *s, const struct command *cmd, struct status outcome)
{
    if (cmd->type != COMMAND_KEY_PUT || !status_is_ok(outcome)) {
        return;
    }
    const struct command_key_put *put = &cmd->command_key_put;
    struct errmsg msg = {.text = ""};
    struct status status = s->seals == nullptr
                               ? status_fail(&msg, STATUS_DENIED,
                                             "the cluster is encrypted with cluster key %.40s, "
                                             "this scheduler has none: set seal.cluster_key",
                                             put->wrapped_by)
                               : learn(s->seals, put->key, put->wrapped_by, put->wrapped, &msg);
    if (!status_is_ok(status)) {
        s->on_fatal(s->data, msg.text);
        return;
    }
    LOG_INFO("data key", LOG_UINT("key", put->key), LOG_STR("wrapped_by", put->wrapped_by),
             LOG_BOOL("rewrapped", put->rewrap));
    if (put->rewrap && wrapper_of(s->seals, put->wrapped_by) == nullptr) {
        LOG_WARN("a data key is now wrapped by a cluster key that this scheduler lacks",
                 LOG_UINT("key", put->key), LOG_STR("needed", put->wrapped_by),
                 LOG_STR("have", cluster_key_fingerprint(s->seals->cluster)));
    }
    file_refresh(s);
    held_release(s);
    if (!put->rewrap) {
        seals_tell_agents(s);
    }
}

/* ---- Snapshots ---- */

static struct status encode_keys(const struct server *s, struct buffer *out)
{
    struct arena a = {};
    struct state state = {.index = 0};
    struct status status = keys_export(keys_of(s), &a, &state);
    if (status_is_ok(status)) {
        status = wrapped_keys_encode(&state, out);
    }
    arena_close(&a);
    return status;
}

/* Also those that the state has given up: others' logs may begin with entries of theirs. */
struct status seals_keys(const struct server *s, struct buffer *out)
{
    if (keys_of(s)->count == 0) {
        return status_ok();
    }
    return s->seals == nullptr ? encode_keys(s, out)
                               : ring_encode(s->seals, keys_of(s), out, nullptr);
}

struct status seals_take_keys(struct server *s, struct bytes keys, struct errmsg *msg)
{
    struct arena a = {};
    struct state state;
    struct status status = s->seals == nullptr
                               ? status_fail(msg, STATUS_UNSUPPORTED,
                                             "the cluster is encrypted, this scheduler has no "
                                             "cluster key: set seal.cluster_key")
                               : state_decode(keys, &a, &state, msg);
    if (status_is_ok(status)) {
        status = learn_all(s->seals, &state, msg);
    }
    arena_close(&a);
    if (status_is_ok(status)) {
        file_refresh(s);
    }
    return status;
}

void *seals_pin(struct server *s)
{
    struct seal_pin *p = mem_zalloc(1, sizeof *p);
    const struct data_key *current = s->seals == nullptr ? nullptr : keys_current(keys_of(s));
    if (p == nullptr) {
        return nullptr;
    }
    struct status status = status_ok();
    if (current != nullptr) {
        p->key_id = current->id;
        status = encode_keys(s, &p->keys);
    }
    p->core = status_is_ok(status) ? core_pin(s->core) : nullptr;
    if (p->core == nullptr) {
        buffer_close(&p->keys);
        mem_free(p);
        return nullptr;
    }
    return p;
}

struct status seals_encode(struct server *s, const void *pin, struct parts *out)
{
    const struct seal_pin *p = pin;
    if (p->key_id == 0) {
        return core_pin_encode(p->core, out);
    }
    struct parts plain = {};
    struct status status = core_pin_encode(p->core, &plain);
    if (status_is_ok(status)) {
        status = snapshot_seal(s->seals->ring, p->key_id, bytes_of(p->keys.data, p->keys.size),
                               &plain, out);
    }
    parts_close(&plain);
    return status;
}

void seals_unpin(struct server *s, void *pin)
{
    struct seal_pin *p = pin;
    core_unpin(s->core, p->core);
    buffer_close(&p->keys);
    mem_free(p);
}

static struct status learn_head(struct server *s, struct bytes wrapped_keys, struct errmsg *msg)
{
    struct arena a = {};
    struct state state;
    struct status status = state_decode(wrapped_keys, &a, &state, msg);
    if (status_is_ok(status) && s->seals == nullptr) {
        status =
            status_fail(msg, STATUS_DENIED,
                        "the state was encrypted with cluster key %.40s, this scheduler has none: "
                        "set seal.cluster_key",
                        state.keys_count == 0 ? "" : state.keys[state.keys_count - 1].wrapped_by);
    } else if (status_is_ok(status)) {
        status = learn_all(s->seals, &state, msg);
    }
    arena_close(&a);
    return status;
}

static struct status restore_sealed(struct server *s, struct bytes stored, struct errmsg *msg)
{
    struct snapshot_head head;
    struct buffer plain = {};
    TRY(snapshot_head_read(stored, &head, msg));
    TRY(learn_head(s, head.wrapped_keys, msg));
    struct status status = snapshot_open(s->seals->ring, &head, &plain, msg);
    if (status_is_ok(status)) {
        status = core_restore(s->core, server_now(s), bytes_of(plain.data, plain.size), msg);
    }
    buffer_close(&plain);
    if (status_is_ok(status)) {
        file_refresh(s);
    }
    return status;
}

struct status seals_restore(struct server *s, struct bytes stored, struct errmsg *msg)
{
    return snapshot_is_sealed(stored) ? restore_sealed(s, stored, msg)
                                      : core_restore(s->core, server_now(s), stored, msg);
}
