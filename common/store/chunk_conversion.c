/* Rewrites the chunks that are unencrypted, or under a data key that must go out of use. A first
 * pass counts the files of older keys, and a second pass rewrites the files that are due. An
 * interrupted conversion goes on where it was. A finished conversion saves its result, so that
 * neither a restart nor a new key alone causes a pass.
 *
 * Thread: any; one conversion at a time. */
#include "common/store/chunk_store_internal.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <time.h>

/* Encrypted chunks are rewritten at this rate at most, since the Raft log is on the same disk. */
enum { REWRITE_BYTES_PER_SECOND = 16 << 20 };

/* The file CHUNK_CONVERTED_NAME. It is a cache in this machine's byte order. */
struct saved_conversion {
    struct {
        struct chunk_key_rule rule;
        uint64_t counted_key, old_key;
    } result;
    struct digest digest; /* of result */
};

struct conversion {
    const atomic_bool *canceled;
    struct chunk_key_rule rule;
    uint32_t key_id;
    uint64_t plain, old_key, due; /* found by the first pass; due is a part of old_key */
    struct chunk_write writes[CHUNK_BATCH_MAX];
    struct buffer data[CHUNK_BATCH_MAX];
    bool was_sealed[CHUNK_BATCH_MAX];
    size_t count;
    struct status status; /* the first failure; the other chunks are still converted */
    struct errmsg msg;
};

struct chunk_census chunk_store_census(const struct chunk_store *s)
{
    const uint64_t plain = s->files[0], sealed = s->files[1];
    const uint32_t key_id = s->names == nullptr ? KEYRING_FIRST : keyring_current(s->names->ring);
    const uint64_t old_key = key_id == KEYRING_FIRST    ? 0
                             : s->counted_key == key_id ? s->old_key
                                                        : sealed;
    return (struct chunk_census){
        .chunks = plain + sealed, .plain = plain, .old_key = old_key < sealed ? old_key : sealed};
}

static bool saved_digest(const struct saved_conversion *saved, struct digest *out)
{
    const struct bytes result = bytes_of(&saved->result, sizeof saved->result);
    return status_is_ok(digest_of(&result, 1, out));
}

void chunk_conversion_load(struct chunk_store *s)
{
    struct saved_conversion saved;
    struct digest digest;
    if (file_read_path(s->folder, CHUNK_CONVERTED_NAME, O_NOFOLLOW, &saved, sizeof saved) ==
            (ssize_t)sizeof saved &&
        saved_digest(&saved, &digest) && digest_compare(&digest, &saved.digest) == 0) {
        s->converted = saved.result.rule;
        s->counted_key = (uint32_t)saved.result.counted_key;
        s->old_key = saved.result.old_key;
    }
}

/* A file that is lost or torn only costs a pass after the next start. */
static void result_save(struct chunk_store *s)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    struct saved_conversion saved = {.result = {s->converted, s->counted_key, s->old_key}};
    (void)unlinkat(s->folder, CHUNK_CONVERTED_NAME, 0);
    if (saved.result.counted_key > KEYRING_FIRST && saved_digest(&saved, &saved.digest)) {
        AUTO_CLOSE int fd =
            openat(s->folder, CHUNK_CONVERTED_NAME, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        (void)!(fd >= 0 && file_write(fd, bytes_of(&saved, sizeof saved)));
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
}

/* 0 for a file that is unencrypted or unreadable. */
static uint32_t file_key(const struct chunk_store *s, const struct chunk_file *f)
{
    uint8_t head[SEAL_EXTRA_BYTES];
    return f->sealed && file_read_path(s->folder, f->name, O_NOFOLLOW, head, sizeof head) ==
                            (ssize_t)sizeof head
               ? seal_key_id(bytes_of(head, sizeof head))
               : 0;
}

static bool is_due(const struct conversion *c, uint32_t key_id)
{
    return key_id == 0 || key_id > c->key_id || key_id < c->rule.requested_below ||
           (key_id != KEYRING_FIRST && key_id < c->rule.expiring_below);
}

static bool is_of_this_cluster(const struct chunk_store *s, const struct chunk_file *f)
{
    struct digest digest;
    return chunk_file_digest(s, f, &digest).code != STATUS_CORRUPT;
}

static struct status go_on(const struct conversion *c, struct errmsg *msg)
{
    if (c->status.code == STATUS_LIMIT) { /* The disk is full. */
        return status_fail(msg, STATUS_LIMIT, "%s", c->msg.text);
    }
    return *c->canceled ? status_fail(msg, STATUS_CANCELED, "canceled") : status_ok();
}

static struct status count_one(struct chunk_store *s, const struct chunk_file *f, void *arg,
                               struct errmsg *msg)
{
    struct conversion *c = arg;
    const uint32_t key_id = file_key(s, f);
    c->plain += !f->sealed;
    if (f->sealed && key_id != c->key_id && is_of_this_cluster(s, f)) {
        c->old_key++;
        c->due += is_due(c, key_id);
    }
    return go_on(c, msg);
}

static void note(struct chunk_store *s, struct conversion *c, const struct chunk_write *w,
                 bool was_sealed)
{
    if (status_is_ok(w->status)) {
        s->old_key -= was_sealed && s->old_key > 0;
    } else if (status_is_ok(c->status)) {
        c->status = w->status;
        c->msg = w->msg;
    }
}

static void flush(struct chunk_store *s, struct conversion *c)
{
    chunk_store_rewrite(s, c->writes, c->count);
    for (size_t i = 0; i < c->count; i++) {
        note(s, c, &c->writes[i], c->was_sealed[i]);
    }
    c->count = 0;
}

static struct status convert_one(struct chunk_store *s, const struct chunk_file *f, void *arg,
                                 struct errmsg *msg)
{
    struct conversion *c = arg;
    struct chunk_write *w = &c->writes[c->count];
    struct buffer *data = &c->data[c->count];
    if (!is_due(c, file_key(s, f)) || !is_of_this_cluster(s, f)) {
        return go_on(c, msg);
    }
    w->status = chunk_file_digest(s, f, &w->digest);
    w->status = status_is_ok(w->status) ? chunk_file_read(s, f, &w->digest, data, &w->msg)
                                        : status_fail(&w->msg, w->status.code, "out of memory");
    if (status_is_ok(w->status)) {
        w->data = bytes_of(data->data, data->size);
        c->was_sealed[c->count++] = f->sealed;
        if (f->sealed) {
            const long pause_ns = (long)data->size * 1000000000 / REWRITE_BYTES_PER_SECOND;
            (void)nanosleep(&(struct timespec){.tv_nsec = pause_ns}, nullptr);
        }
    } else {
        if (w->status.code == STATUS_CORRUPT || w->status.code == STATUS_NOT_FOUND) {
            const bool damaged = w->status.code == STATUS_CORRUPT;
            w->status = damaged ? chunk_file_remove(s, f, &w->msg) : status_ok();
            s->misses += damaged; /* The owner fetches the chunk again. */
        }
        note(s, c, w, f->sealed);
    }
    if (c->count == CHUNK_BATCH_MAX) {
        flush(s, c);
    }
    return go_on(c, msg);
}

static struct status each(struct chunk_store *s, chunk_file_fn fn, struct conversion *c,
                          struct errmsg *msg)
{
    for (unsigned folder = 0; folder < CHUNK_FOLDERS; folder++) {
        TRY(chunk_files_each(s, folder, fn, c, msg));
    }
    return status_ok();
}

/* A result for a higher key is an earlier cluster's. */
static bool is_known_to_obey(const struct chunk_store *s, struct chunk_key_rule rule,
                             uint32_t key_id)
{
    const uint32_t counted = s->counted_key;
    return counted != 0 && counted <= key_id &&
           rule.requested_below <= s->converted.requested_below &&
           rule.expiring_below <= s->converted.expiring_below;
}

static struct status convert(struct chunk_store *s, struct conversion *c, struct errmsg *msg)
{
    /* From here on, a write with an older key resets counted_key. */
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    const bool obeys = c->key_id == KEYRING_FIRST || is_known_to_obey(s, c->rule, c->key_id);
    if (s->counted_key != c->key_id) {
        s->old_key = s->files[1];
    }
    s->counted_key = c->key_id;
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    if (obeys && s->files[0] == 0) {
        return status_ok();
    }
    s->converted = (struct chunk_key_rule){};
    uint64_t plain = s->files[0];
    TRY(each(s, count_one, c, msg));
    if (c->plain == 0) { /* Files may have been deleted behind the store's back. */
        (void)atomic_compare_exchange_strong(&s->files[0], &plain, 0);
    }
    s->old_key = c->old_key;
    if (c->due == 0 && s->files[0] == 0) {
        return status_ok();
    }
    TRY(each(s, convert_one, c, msg));
    flush(s, c);
    if (!status_is_ok(c->status)) {
        return status_fail(msg, c->status.code, "%s", c->msg.text);
    }
    s->old_key = c->old_key - c->due; /* Files that were collected meanwhile were counted, too. */
    return status_ok();
}

struct status chunk_store_convert(struct chunk_store *s, struct chunk_key_rule rule,
                                  const atomic_bool *canceled, struct errmsg *msg)
{
    struct conversion *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    c->canceled = canceled;
    c->rule = rule;
    c->key_id = keyring_current(s->names->ring);
    const struct status st = convert(s, c, msg);
    if (status_is_ok(st)) {
        s->converted = rule;
        result_save(s);
    }
    for (size_t i = 0; i < CHUNK_BATCH_MAX; i++) {
        buffer_close(&c->data[i]);
    }
    mem_free(c);
    return st;
}

bool chunk_store_is_converted(const struct chunk_store *s, struct chunk_key_rule rule)
{
    if (!s->encrypts) {
        return true;
    }
    const uint32_t key_id = keyring_current(s->names->ring);
    return s->files[0] == 0 && s->counted_key == key_id && is_known_to_obey(s, rule, key_id);
}
