#include "common/function/package.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/archive_lib.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

/* ---- Packing ---- */

static struct status tap_feed(const struct package_tap *tap, struct bytes part, struct errmsg *msg)
{
    return tap == nullptr || status_is_ok(tap->take(tap->data, part))
               ? status_ok()
               : status_fail(msg, STATUS_NOMEM, "out of memory");
}

static struct status tap_head(const struct package_tap *tap, const struct package_entry *e,
                              mode_t mode, struct errmsg *msg)
{
    char numbers[48];
    const char *target = e->target != nullptr ? e->target : "";
    (void)snprintf(numbers, sizeof numbers, "%o %" PRIu64, mode, e->size);
    TRY(tap_feed(tap, bytes_of(e->path, strlen(e->path) + 1), msg));
    TRY(tap_feed(tap, bytes_of(target, strlen(target) + 1), msg));
    return tap_feed(tap, bytes_of(numbers, strlen(numbers) + 1), msg);
}

/* The file's bytes, of which there must be as many as the walk saw. */
static struct status data_write(struct archive *a, const struct package_list *list,
                                const struct package_entry *e, const struct package_tap *tap,
                                struct errmsg *msg)
{
    enum { PIECE_BYTES = 64 << 10 };
    AUTO_CLOSE int fd = openat(list->root, e->path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK);
    AUTO_FREE uint8_t *piece = fd >= 0 ? mem_alloc(PIECE_BYTES) : nullptr;
    if (piece == nullptr) {
        return fd < 0 ? package_fail_errno(msg, e->path, errno)
                      : status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    uint64_t left = e->size;
    for (;;) {
        ssize_t got = file_read(fd, piece, PIECE_BYTES);
        if (got < 0) {
            return package_fail_errno(msg, e->path, errno);
        }
        if ((uint64_t)got > left || (got == 0 && left > 0)) {
            return package_fail(msg, STATUS_CONFLICT, e->path, "changed while it was read");
        }
        if (got == 0) {
            return status_ok();
        }
        if (archive_write_data(a, piece, (size_t)got) != got) {
            return package_fail(msg, STATUS_IO, e->path, archive_error_string(a));
        }
        TRY(tap_feed(tap, bytes_of(piece, (size_t)got), msg));
        left -= (uint64_t)got;
    }
}

static struct status entry_write(struct archive *a, const struct package_list *list,
                                 const struct package_entry *e, const struct package_tap *tap,
                                 struct errmsg *msg)
{
    const bool executable = S_ISDIR(e->mode) || S_ISLNK(e->mode) || (e->mode & 0111) != 0;
    const mode_t permissions = executable ? 0755 : 0644;
    TRY(tap_head(tap, e, (e->mode & S_IFMT) | permissions, msg));
    struct archive_entry *ae = archive_entry_new();
    if (ae == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    archive_entry_set_pathname(ae, e->path);
    archive_entry_set_filetype(ae, e->mode & S_IFMT);
    archive_entry_set_perm(ae, permissions);
    archive_entry_set_size(ae, (int64_t)e->size);
    archive_entry_set_mtime(ae, 0, 0);
    archive_entry_set_uid(ae, 0);
    archive_entry_set_gid(ae, 0);
    if (e->target != nullptr) {
        archive_entry_set_symlink(ae, e->target);
    }
    struct status s = archive_write_header(a, ae) == ARCHIVE_OK
                          ? status_ok()
                          : package_fail(msg, STATUS_IO, e->path, archive_error_string(a));
    if (status_is_ok(s) && e->content != nullptr) {
        const bool whole = archive_write_data(a, e->content, e->size) == (ssize_t)e->size;
        s = whole ? tap_feed(tap, bytes_of(e->content, e->size), msg)
                  : package_fail(msg, STATUS_IO, e->path, archive_error_string(a));
    } else if (status_is_ok(s) && S_ISREG(e->mode)) {
        s = data_write(a, list, e, tap, msg);
    }
    archive_entry_free(ae);
    return s;
}

static struct status archive_write_all(struct archive *a, const struct package_list *list, int out,
                                       const struct package_tap *tap, struct errmsg *msg)
{
    /* hdrcharset=BINARY: names travel as they are, whatever the locale. */
    if (archive_write_set_format_pax_restricted(a) != ARCHIVE_OK ||
        archive_write_add_filter_none(a) != ARCHIVE_OK ||
        archive_write_set_options(a, "hdrcharset=BINARY") != ARCHIVE_OK ||
        archive_write_set_bytes_per_block(a, 64 << 10) != ARCHIVE_OK ||
        archive_write_set_bytes_in_last_block(a, 1) != ARCHIVE_OK ||
        archive_write_open_fd(a, out) != ARCHIVE_OK) {
        return status_fail(msg, STATUS_IO, "start the archive: %s", archive_error_string(a));
    }
    for (size_t i = 0; i < list->count; i++) {
        const struct package_entry *e = &list->entries[i];
        const bool tapped = tap != nullptr && strcmp(e->path, tap->except) != 0;
        TRY(entry_write(a, list, e, tapped ? tap : nullptr, msg));
    }
    return archive_write_close(a) == ARCHIVE_OK
               ? status_ok()
               : status_fail(msg, STATUS_IO, "end the archive: %s", archive_error_string(a));
}

static struct status size_check(const struct package_list *list, struct errmsg *msg)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < list->count; i++) {
        if ((bytes += list->entries[i].size) > PACKAGE_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT,
                               "%s: the directory holds more than %d MiB; " IGNORE_FILE
                               " can exclude some, and packages.models or a volume can hold data",
                               list->entries[i].path, PACKAGE_BYTES_MAX >> 20);
        }
    }
    return status_ok();
}

struct status package_pack(struct package *out, const struct package_list *list,
                           const struct package_tap *tap, struct errmsg *msg)
{
    TRY(size_check(list, msg));
    TRY(archive_load(msg));
    AUTO_CLOSE int fd = memfd_create("skep-package", MFD_CLOEXEC);
    struct archive *a = fd >= 0 ? archive_write_new() : nullptr;
    if (a == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct status s = archive_write_all(a, list, fd, tap, msg);
    (void)archive_write_free(a);
    TRY(s);
    struct stat st;
    if (fstat(fd, &st) != 0) {
        return package_fail_errno(msg, list->path, errno);
    }
    if (st.st_size > PACKAGE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: the package has more than %d MiB", list->path,
                           PACKAGE_BYTES_MAX >> 20);
    }
    *out = (struct package){
        .fd = fd_steal(&fd), .size = (uint64_t)st.st_size, .entries_count = list->count};
    return status_ok();
}

struct status package_open(struct package *out, const char *folder, struct errmsg *msg)
{
    struct package_list list;
    TRY(package_list_open(&list, folder, nullptr, msg));
    struct status s = package_pack(out, &list, nullptr, msg);
    package_list_close(&list);
    return s;
}

void package_close(struct package *p)
{
    if (p->size > 0) { /* even an empty archive has its end mark */
        (void)close(p->fd);
    }
    *p = (struct package){.fd = -1};
}
