#include "cli/common/large_files.h"

#include "cli/common/builder_files.h"
#include "cli/common/builder_preamble.h"
#include "cli/image/meter.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/hash.h"
#include "common/store/digest.h"
#include "common/store/image_map.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>

enum {
    RECORDS_MAX = 4096, /* in the cache; files whose paths have the same hash share a record */
    RECORD_BYTES = 256,
    SETTLED_S = 2, /* Some file systems give the writes of this long the same timestamp. */
    COPY_BYTES = 64 << 20,
    PIECE_BYTES = 256 << 10,
};

bool large_file_is(const struct package_entry *e)
{
    return S_ISREG(e->mode) && e->size >= LARGE_FILE_BYTES &&
           !builder_reads_ignored(basename(e->path));
}

static struct status unchanged_check(const struct package_entry *e, int fd, struct stat *st,
                                     struct errmsg *msg)
{
    if (fd < 0 || fstat(fd, st) != 0) {
        return package_fail_errno(msg, e->path, errno);
    }
    return ((uint64_t)st->st_size == e->size || e->content != nullptr) &&
                   st->st_mtim.tv_sec == e->modified.tv_sec &&
                   st->st_mtim.tv_nsec == e->modified.tv_nsec
               ? status_ok()
               : package_fail(msg, STATUS_CONFLICT, e->path, "changed while it was read");
}

/* -1 if the user has no cache. */
static int record_open(const struct package_list *list, const struct package_entry *e)
{
    const char *cache = getenv("XDG_CACHE_HOME"), *home = getenv("HOME");
    const bool has_own = cache != nullptr && cache[0] == '/';
    char path[PATH_MAX];
    const uint64_t hash = hash_fnv1a(hash_fnv1a(HASH_FNV1A, list->path, strlen(list->path)),
                                     e->path, strlen(e->path));
    if ((!has_own && (home == nullptr || home[0] != '/')) ||
        snprintf(path, sizeof path, "%s%s/skep/digests/%" PRIu64, has_own ? cache : home,
                 has_own ? "" : "/.cache", hash % RECORDS_MAX) >= PATH_MAX) {
        return -1;
    }
    for (char *slash = strchr(path + 1, '/'); slash != nullptr; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    return open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
}

static struct status content_digest(const struct package_entry *e, int fd, struct digest *out,
                                    struct errmsg *msg)
{
    static uint8_t piece[PIECE_BYTES];
    struct digester all = {};
    struct status s = status_ok();
    meter_begin(e->path, "reading", e->size);
    for (ssize_t size; status_is_ok(s) && (size = file_read(fd, piece, sizeof piece)) != 0;) {
        s = size > 0 ? digester_add(&all, bytes_of(piece, (size_t)size))
                     : package_fail_errno(msg, e->path, errno);
        meter_add(sizeof piece);
    }
    meter_end();
    s = status_is_ok(s) ? digester_finish(&all, out) : s;
    digester_close(&all);
    return s;
}

struct status large_file_digest(const struct package_list *list, const struct package_entry *e,
                                char hex[DIGEST_STRING_BYTES], struct errmsg *msg)
{
    if (e->size > IMAGE_BYTES_MAX) {
        return package_fail(msg, STATUS_LIMIT, e->path, LARGE_FILE_REFUSAL);
    }
    const char *told = builder_preamble_withheld(list->root, e->path, nullptr);
    if (told != nullptr) {
        (void)snprintf(hex, DIGEST_STRING_BYTES, "%s", told);
        return status_ok();
    }
    struct stat st = {};
    struct digest digest;
    char now[RECORD_BYTES] = "", kept[RECORD_BYTES + 1] = "";
    AUTO_CLOSE int fd = openat(list->root, e->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    TRY(unchanged_check(e, fd, &st, msg));
    const size_t head = (size_t)snprintf(now, sizeof now, "%lu %lu %ld %ld.%ld %ld.%ld ", st.st_dev,
                                         st.st_ino, st.st_size, st.st_mtim.tv_sec,
                                         st.st_mtim.tv_nsec, st.st_ctim.tv_sec, st.st_ctim.tv_nsec);
    const bool settled = (int64_t)(clock_unix_ms(clock_real()) / 1000) > st.st_ctime + SETTLED_S;
    AUTO_CLOSE int record = large_file_is(e) && settled ? record_open(list, e) : -1;
    if (record < 0 || file_read(record, kept, RECORD_BYTES) != RECORD_BYTES ||
        strncmp(kept, now, head) != 0 ||
        !status_is_ok(digest_parse(kept + head, &digest, nullptr))) {
        TRY(content_digest(e, fd, &digest, msg));
        TRY(unchanged_check(e, fd, &st, msg));
        digest_format(&digest, now + head);
        (void)(record >= 0 && file_write_at(record, bytes_of(now, sizeof now), 0));
    }
    digest_format(&digest, hex);
    return status_ok();
}

/* A hard link would let the user's next write change a layer that is being packed. */
struct status large_file_copy(const struct package_list *list, const struct package_entry *e,
                              int parent, const char *name, struct errmsg *msg)
{
    struct stat st;
    if (builder_own() != BUILDER_NONE && linkat(list->root, e->path, parent, name, 0) == 0) {
        return status_ok();
    }
    AUTO_CLOSE int from =
        openat(list->root, e->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    TRY(unchanged_check(e, from, &st, msg));
    AUTO_CLOSE int to = openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t size = to >= 0 && fchmod(to, (e->mode & 0111) != 0 ? 0755 : 0644) == 0 ? 1 : -1;
    meter_begin(e->path, "copying", e->size);
    while (size > 0) {
        size = copy_file_range(from, nullptr, to, nullptr, COPY_BYTES, 0);
        size = size > 0 ? size : sendfile(to, from, nullptr, COPY_BYTES);
        meter_add(COPY_BYTES);
    }
    const struct status s =
        size == 0 ? unchanged_check(e, from, &st, msg) : file_error(msg, "copy", e->path);
    meter_end();
    return s;
}
