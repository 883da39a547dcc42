#include "agent/instance/log_keys.h"

#include "agent/snapshot/store/node.h"
#include "common/mem.h"
#include "common/seal/seal.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    OF_CLUSTER_MAX = 8,
    PATH_BYTES = 4096,
};
static_assert((int)LOGRING_KEY_BYTES == (int)SEAL_KEY_BYTES, "a log's key is a key");
static_assert((int)LOGRING_NOTE_BYTES == (int)SEAL_EXTRA_BYTES + (int)SEAL_KEY_BYTES,
              "a log's note is its key, encrypted");

/* One of those that seal the keys of logs. */
struct wrap_key {
    uint32_t id; /* drawn from the secret, as the key is */
    struct seal_key key;
};

struct log_keys {
    char path[PATH_BYTES]; /* of the node's own secret */
    struct sealer *sealer;
    struct wrap_key keys[OF_CLUSTER_MAX + 1]; /* the newest first, the node's own last */
    size_t count;
    bool heard; /* of the leader; without, none of the cluster's is here */
    bool of_cluster, aging;
};

static const char purpose[] = "skep log key 1";

static struct status derive(const struct seal_key *secret, struct wrap_key *out)
{
    AUTO_SEAL_KEY struct seal_key id;
    TRY(seal_derive(secret, "skep logs 1", bytes_of(nullptr, 0), &out->key));
    TRY(seal_derive(secret, "skep logs 1, id", bytes_of(nullptr, 0), &id));
    memcpy(&out->id, id.v, sizeof out->id);
    return status_ok();
}

static struct status own_load(const struct log_keys *k, struct wrap_key *out, struct errmsg *msg)
{
    struct snapshot_secret own;
    AUTO_SEAL_KEY struct seal_key secret;
    static_assert(sizeof own.bytes == sizeof secret.v, "a secret is a key");
    TRY(snapshot_secret_load(k->path, &own, msg));
    memcpy(secret.v, own.bytes, sizeof secret.v);
    mem_wipe(&own, sizeof own);
    return derive(&secret, out);
}

struct status log_keys_open(struct log_keys **out, const char *data, struct errmsg *msg)
{
    struct log_keys *k = mem_zalloc(1, sizeof *k);
    if (k == nullptr || (k->sealer = sealer_new()) == nullptr) {
        mem_free(k);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    (void)snprintf(k->path, sizeof k->path, "%s/logs.key", data);
    if (access(k->path, F_OK) == 0) {
        struct status s = own_load(k, &k->keys[0], msg);
        if (!status_is_ok(s)) {
            log_keys_close(k);
            return s;
        }
        k->count = 1;
    }
    *out = k;
    return status_ok();
}

void log_keys_close(struct log_keys *k)
{
    if (k != nullptr) {
        sealer_free(k->sealer);
        mem_wipe(k, sizeof *k);
        mem_free(k);
    }
}

static struct status all_derive(const struct log_keys *k, const struct agent_secrets *m,
                                struct wrap_key keys[OF_CLUSTER_MAX + 1], size_t *count,
                                struct errmsg *msg)
{
    *count = 0;
    for (size_t i = 0; i < m->secrets_count && i < OF_CLUSTER_MAX; i++) {
        AUTO_SEAL_KEY struct seal_key secret;
        if (m->secrets[i].key.size != sizeof secret.v) {
            return status_fail(msg, STATUS_INVALID, "a secret of %zu bytes",
                               m->secrets[i].key.size);
        }
        memcpy(secret.v, m->secrets[i].key.data, sizeof secret.v);
        TRY(derive(&secret, &keys[(*count)++]));
    }
    /* Logs from before the cluster had a key are still here. */
    return *count == 0 || access(k->path, F_OK) == 0 ? own_load(k, &keys[(*count)++], msg)
                                                     : status_ok();
}

struct status log_keys_take(struct log_keys *k, const struct agent_secrets *m, struct errmsg *msg)
{
    struct wrap_key keys[OF_CLUSTER_MAX + 1];
    size_t count = 0;
    struct status s = all_derive(k, m, keys, &count, msg);
    k->of_cluster = m->secrets_count > 0;
    if (status_is_ok(s)) {
        k->aging = count > OF_CLUSTER_MAX / 2 && (!k->heard || keys[0].id != k->keys[0].id);
        memcpy(k->keys, keys, sizeof keys);
        k->count = count;
        k->heard = true;
    }
    mem_wipe(keys, sizeof keys);
    return s;
}

bool log_keys_of_cluster(const struct log_keys *k)
{
    return k->of_cluster;
}

bool log_keys_are_aging(const struct log_keys *k)
{
    return k->aging;
}

static struct status note_make(struct log_keys *k, const uint8_t key[LOGRING_KEY_BYTES],
                               uint8_t out[LOGRING_NOTE_BYTES])
{
    struct buffer note = {};
    struct status s =
        sealer_seal(k->sealer, k->keys[0].id, &k->keys[0].key, bytes_of(purpose, sizeof purpose),
                    bytes_of(key, LOGRING_KEY_BYTES), &note);
    if (status_is_ok(s)) {
        memcpy(out, note.data, LOGRING_NOTE_BYTES);
    }
    buffer_close(&note);
    return s;
}

struct status log_keys_make(struct log_keys *k, struct logring_seal *out, struct errmsg *msg)
{
    /* The node's own is the newest only where the leader has sent none. */
    if (!k->heard) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "no scheduler has sent this node the function's log encryption key yet");
    }
    AUTO_SEAL_KEY struct seal_key key;
    struct status s = seal_key_make(&key);
    if (status_is_ok(s)) {
        s = note_make(k, key.v, out->note);
    }
    if (status_is_ok(s)) {
        memcpy(out->key, key.v, sizeof out->key);
    }
    return status_is_ok(s) ? s : status_fail(msg, s.code, "cannot create the log's key");
}

struct status log_keys_rewrap(struct log_keys *k, struct logring *ring, const char *path,
                              struct errmsg *msg)
{
    const uint32_t id = seal_key_id(bytes_of(ring->note, sizeof ring->note));
    uint8_t note[LOGRING_NOTE_BYTES];
    bool old = false;
    for (size_t i = OF_CLUSTER_MAX / 2; i < k->count; i++) {
        old = old || k->keys[i].id == id;
    }
    if (!old || !logring_is_locked(ring)) {
        return status_ok();
    }
    TRY(log_keys_unlock(k, ring, msg));
    TRY(note_make(k, ring->key, note));
    return logring_replace_note(ring, path, note, msg);
}

struct status log_keys_unlock(struct log_keys *k, struct logring *ring, struct errmsg *msg)
{
    if (!logring_is_locked(ring)) {
        return status_ok();
    }
    const struct bytes note = bytes_of(ring->note, sizeof ring->note);
    const struct wrap_key *wrap = nullptr;
    for (size_t i = 0; i < k->count && wrap == nullptr; i++) {
        wrap = k->keys[i].id == seal_key_id(note) ? &k->keys[i] : nullptr;
    }
    if (wrap == nullptr) {
        return k->heard
                   ? status_fail(msg, STATUS_NOT_FOUND,
                                 "the log is encrypted with a key that the cluster no longer has")
                   : status_fail(msg, STATUS_UNAVAILABLE,
                                 "the log is encrypted, and no scheduler has sent this node its "
                                 "key yet; try again in a moment");
    }
    struct buffer key = {};
    struct status s =
        sealer_open(k->sealer, &wrap->key, bytes_of(purpose, sizeof purpose), note, &key);
    if (status_is_ok(s)) {
        s = key.size == LOGRING_KEY_BYTES ? logring_unlock(ring, key.data)
                                          : status_of(STATUS_CORRUPT);
        mem_wipe(key.data, key.size);
    }
    buffer_close(&key);
    return status_is_ok(s)
               ? s
               : status_fail(msg, s.code, "cannot decrypt the log: %s", status_text(s.code));
}
