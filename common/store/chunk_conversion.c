/* Brings every chunk under the newest data key. A first pass counts the files of older keys, and a
 * second pass rewrites them and the unencrypted files. The files are the only state, so a
 * conversion that is interrupted goes on where it was.
 *
 * Thread: any; one conversion at a time. */
#include "common/store/chunk_store_internal.h"

#include "common/file.h"
#include "common/mem.h"

struct conversion {
    const atomic_bool *canceled;
    uint32_t key_id;
    uint64_t plain, old_key; /* found by the first pass */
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
    const uint32_t key_id = s->names == NULL ? KEYRING_FIRST : keyring_current(s->names->ring);
    const uint64_t old_key = key_id == KEYRING_FIRST    ? 0
                             : s->counted_key == key_id ? s->old_key
                                                        : sealed;
    return (struct chunk_census){.chunks = plain + sealed, .plain = plain, .old_key = old_key};
}

static bool is_due(const struct chunk_store *s, const struct chunk_file *f, uint32_t key_id,
                   struct digest *digest)
{
    if (f->sealed) {
        uint8_t head[SEAL_EXTRA_BYTES];
        if (file_read_path(s->folder, f->name, O_NOFOLLOW, head, sizeof head) ==
                (ssize_t)sizeof head &&
            seal_key_id(bytes_of(head, sizeof head)) == key_id) {
            return false;
        }
    }
    return chunk_file_digest(s, f, digest).code != STATUS_CORRUPT;
}

static struct status go_on(const struct conversion *c, struct errmsg *msg)
{
    return *c->canceled ? status_fail(msg, STATUS_CANCELED, "canceled") : status_ok();
}

static struct status count_one(struct chunk_store *s, const struct chunk_file *f, void *arg,
                               struct errmsg *msg)
{
    struct conversion *c = arg;
    struct digest digest;
    c->plain += !f->sealed;
    c->old_key += f->sealed && is_due(s, f, c->key_id, &digest);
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
    if (!is_due(s, f, c->key_id, &w->digest)) {
        return go_on(c, msg);
    }
    w->status = chunk_file_digest(s, f, &w->digest);
    w->status = status_is_ok(w->status) ? chunk_file_read(s, f, &w->digest, data, &w->msg)
                                        : status_fail(&w->msg, w->status.code, "out of memory");
    if (status_is_ok(w->status)) {
        w->data = bytes_of(data->data, data->size);
        c->was_sealed[c->count++] = f->sealed;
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

static struct status convert(struct chunk_store *s, struct conversion *c, struct errmsg *msg)
{
    /* From here on, a write with an older key resets counted_key. */
    s->old_key = s->files[1];
    s->counted_key = c->key_id;
    uint64_t plain = s->files[0];
    TRY(each(s, count_one, c, msg));
    if (c->plain == 0) { /* Files may have been deleted behind the store's back. */
        (void)atomic_compare_exchange_strong(&s->files[0], &plain, 0);
    }
    s->old_key = c->old_key;
    if (c->old_key == 0 && s->files[0] == 0) {
        return status_ok();
    }
    TRY(each(s, convert_one, c, msg));
    flush(s, c);
    if (!status_is_ok(c->status)) {
        return status_fail(msg, c->status.code, "%s", c->msg.text);
    }
    s->old_key = 0; /* Files that were collected meanwhile were counted, too. */
    return status_ok();
}

struct status chunk_store_convert(struct chunk_store *s, const atomic_bool *canceled,
                                  struct errmsg *msg)
{
    struct conversion *c = mem_zalloc(1, sizeof *c);
    if (c == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    c->canceled = canceled;
    c->key_id = keyring_current(s->names->ring);
    const struct status st = convert(s, c, msg);
    for (size_t i = 0; i < CHUNK_BATCH_MAX; i++) {
        buffer_close(&c->data[i]);
    }
    mem_free(c);
    return st;
}

bool chunk_store_is_converted(const struct chunk_store *s)
{
    return !s->encrypts || (s->files[0] == 0 && s->old_key == 0 &&
                            s->counted_key == keyring_current(s->names->ring));
}
