#include "cli/build/step_files.h"

#include "cli/common/builder_files.h"
#include "cli/common/builder_preamble.h"
#include "cli/common/large_files.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/runner/copy_stream.h"
#include "common/store/digest.h"

#include <errno.h>

enum { PIECE_BYTES = 256 << 10 };

static bool is_on_disk(const struct step_file *file)
{
    return S_ISREG(file->mode) && file->path != nullptr && file->path[0] != '\0';
}

static struct status file_describe(struct step_files *f, size_t at, struct buffer *out,
                                   struct errmsg *msg)
{
    const struct step_file *file = &f->source->files[at];
    struct package_entry *e = &f->entries[at];
    char hex[DIGEST_STRING_BYTES] = "";
    struct stat st;
    e->mode = file->mode;
    e->size = file->content.size;
    if (is_on_disk(file)) {
        if (fstatat(f->folder->root, e->path, &st, AT_SYMLINK_NOFOLLOW) != 0) {
            return package_fail_errno(msg, e->path, errno);
        }
        e->size = (uint64_t)st.st_size;
        e->modified = st.st_mtim;
        TRY(large_file_digest(f->folder, e, hex, msg));
    }
    f->bytes += e->size;
    TRY(buffer_printf(out, "%s%c%s%c%o %s %zu ", file->name, 0,
                      file->link != nullptr ? file->link : "", 0, file->mode, hex,
                      file->content.size));
    return buffer_append(out, file->content.data, file->content.size);
}

struct status step_files_hash(struct step_files *f, struct arena *a, struct errmsg *msg)
{
    struct buffer all = {};
    struct status s = status_ok();
    f->entries = mem_must(arena_zalloc(a, f->source->files_count + 1, sizeof *f->entries));
    for (size_t i = 0; i < f->source->files_count && status_is_ok(s); i++) {
        const char *path = f->source->files[i].path;
        f->entries[i].path =
            path != nullptr ? mem_must(arena_text(a, path, strlen(path))) : nullptr;
        s = file_describe(f, i, &all, msg);
    }
    s = status_is_ok(s) ? digest_of(&(struct bytes){all.data, all.size}, 1, &f->digest) : s;
    buffer_close(&all);
    return s;
}

bool step_files_request(const struct package_list *folder, const struct step_source *source)
{
    bool lacks = false;
    for (size_t i = 0; i < source->files_count; i++) {
        const struct step_file *file = &source->files[i];
        if (is_on_disk(file) &&
            builder_preamble_withheld(folder->root, file->path, nullptr) != nullptr) {
            builder_result_need_file(file->path);
            lacks = true;
        }
    }
    return lacks;
}

static struct status piece_read(const struct step_files *f, struct step_stream *s,
                                struct errmsg *msg)
{
    static uint8_t piece[PIECE_BYTES];
    const struct package_entry *e = &f->entries[s->file];
    const size_t size = e->size - s->offset < PIECE_BYTES ? e->size - s->offset : PIECE_BYTES;
    struct stat st;
    AUTO_CLOSE int fd =
        openat(f->folder->root, e->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    const ssize_t got = fd >= 0 ? file_read_at(fd, piece, size, s->offset) : -1;
    if (got < 0 || fstat(fd, &st) != 0) {
        return package_fail_errno(msg, e->path, errno);
    }
    if ((size_t)got != size || (uint64_t)st.st_size != e->size ||
        st.st_mtim.tv_sec != e->modified.tv_sec || st.st_mtim.tv_nsec != e->modified.tv_nsec) {
        return package_fail(msg, STATUS_CONFLICT, e->path, "changed while it was read");
    }
    s->offset += size;
    return buffer_append(&s->pending, piece, size);
}

/* Files get the time of the copy, which a remote deploy can give too. So tools with a cache
 * directory, such as make and cargo, never take an edited file for older than its output. */
struct status step_files_read(const struct step_files *f, struct step_stream *s, size_t size,
                              struct errmsg *msg)
{
    if (s->seconds == 0) {
        s->seconds = (int64_t)(clock_unix_ms(clock_real()) / 1000);
    }
    while (s->pending.size < size && s->file < f->source->files_count) {
        const struct step_file *file = &f->source->files[s->file];
        const struct copy_entry entry = {.name = file->name,
                                         .mode = file->mode,
                                         .size = f->entries[s->file].size,
                                         .seconds = s->seconds,
                                         .link = file->link};
        TRY(s->offset == 0 ? copy_stream_put(&s->pending, &entry) : status_ok());
        TRY(is_on_disk(file) ? piece_read(f, s, msg)
                             : buffer_append(&s->pending, file->content.data, file->content.size));
        if (!is_on_disk(file) || s->offset == entry.size) {
            s->file++;
            s->offset = 0;
        }
    }
    return status_ok();
}
