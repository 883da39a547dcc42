/* Working sets: which pages an instance touched while it served its first invocations. */
#include "agent/snapshot/format/state.h"
#include "agent/snapshot/store/store_internal.h"

#include "common/mem.h"

#include <errno.h>
#include <stdio.h>

static void pages_count(struct snapshot_store *s, struct snapshot *p, uint64_t bytes)
{
    pthread_mutex_lock(&s->lock);
    s->other_bytes += bytes - p->pages_bytes;
    p->other_bytes += bytes - p->pages_bytes;
    p->pages_bytes = bytes;
    pthread_mutex_unlock(&s->lock);
}

struct status snapshot_store_set_ranges(struct snapshot_store *s, const struct digest *name,
                                        const struct snapshot_range *ranges, size_t count,
                                        struct errmsg *msg)
{
    struct snapshot_reading r;
    if (count > SNAPSHOT_RANGES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "over %d ranges of pages", SNAPSHOT_RANGES_MAX);
    }
    TRY(reading_begin(s, name, &r, msg));
    struct buffer file = {};
    struct status st = snapshot_ranges_ascend(ranges, count, r.manifest.info.memory_bytes)
                           ? ranges_seal(store_secret(s), &r.snapshot->id, ranges, count, &file)
                           : status_of(STATUS_INVALID);
    if (status_is_ok(st)) {
        char to[STORE_NAME_BYTES];
        store_file_name(&r.snapshot->id, PAGES_SUFFIX, to);
        /* Half of it does not open, and is then as good as none. */
        st = store_write(s, to, bytes_of(file.data, file.size), msg);
        pages_count(s, r.snapshot, status_is_ok(st) ? disk_bytes(file.size) : 0);
    } else {
        status_ignore(status_fail(msg, st.code, "ranges of pages: %s", status_text(st.code)));
    }
    buffer_close(&file);
    reading_end(&r, false);
    return st;
}

void reading_ranges(const struct snapshot_reading *r, struct snapshot_range **out, size_t *count)
{
    char name[STORE_NAME_BYTES];
    struct buffer file = {};
    struct snapshot_range *ranges = nullptr;
    size_t found = 0;
    store_file_name(&r->snapshot->id, PAGES_SUFFIX, name);
    if (status_is_ok(store_read(r->store, name, RANGES_FILE_BYTES_MAX, &file, nullptr)) &&
        status_is_ok(ranges_open(store_secret(r->store), &r->snapshot->id,
                                 bytes_of(file.data, file.size), &ranges, &found)) &&
        !snapshot_ranges_ascend(ranges, found, r->manifest.info.memory_bytes)) {
        mem_free(ranges);
        ranges = nullptr;
        found = 0;
    }
    buffer_close(&file);
    *out = ranges;
    *count = found;
}
