/* Counts the chunks of a store, one directory at a time, while other threads use the store.
 *
 * The count goes from the last directory to the first. A conversion goes the other way, so the
 * census of a partly counted store already shows whether a conversion is unfinished.
 *
 * Thread: any; one count at a time. */
#include "common/store/chunk_store_internal.h"

#include "common/check.h"

enum { MARGIN_PART = 8 };

struct chunk_tally {
    uint64_t bytes, files[2];
};

static struct status tally_add(struct chunk_store *s, const struct chunk_file *f, void *arg,
                               struct errmsg *)
{
    struct chunk_tally *t = arg;
    struct stat st;
    if (chunk_file_stat(s, f, &st)) {
        t->bytes += chunk_file_bytes(f, &st);
        t->files[f->sealed]++;
    }
    return status_ok();
}

/* A cold directory is slow to read, so the first reading does without the lock. */
struct status chunk_count_next(struct chunk_store *s, struct errmsg *msg)
{
    CHECK(s->uncounted > 0);
    const unsigned folder = s->uncounted - 1;
    struct chunk_tally t = {};
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    s->next_changed = false;
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    TRY(chunk_files_each(s, folder, tally_add, &t, msg));

    struct status st = status_ok();
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    if (s->next_changed) {
        t = (struct chunk_tally){};
        st = chunk_files_each(s, folder, tally_add, &t, msg);
    }
    if (status_is_ok(st)) {
        s->bytes += t.bytes;
        s->files[0] += t.files[0];
        s->files[1] += t.files[1];
        s->uncounted = folder;
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    return st;
}

struct status chunk_store_count(struct chunk_store *s, const atomic_bool *canceled,
                                struct errmsg *msg)
{
    while (!chunk_store_is_counted(s)) {
        if (*canceled) {
            return status_fail(msg, STATUS_CANCELED, "canceled");
        }
        TRY(chunk_count_next(s, msg));
    }
    return status_ok();
}

bool chunk_store_is_counted(const struct chunk_store *s)
{
    return s->uncounted == 0;
}

/* Names are digests, so all directories hold about as much. The margin is several times the error
 * of a sample of a few thousand chunks. */
uint64_t chunk_store_bytes(const struct chunk_store *s)
{
    const unsigned uncounted = s->uncounted;
    const uint64_t counted = s->bytes;
    const uint64_t others = counted / (CHUNK_FOLDERS - uncounted) * uncounted;
    return counted + others + others / MARGIN_PART;
}
