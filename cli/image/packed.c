#include "cli/image/packed.h"

#include "cli/image/unpack.h"
#include "common/check.h"
#include "common/formats/archive_lib.h"
#include "common/units.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

enum { READ_BYTES = 64 << 10 };

static struct status fail(struct packed *p, enum status_code code, const char *why)
{
    char quoted[QUOTE_STRING_BYTES]; /* it may repeat the file's bytes */
    why = why == nullptr ? "damaged" : why;
    text_quote(why, strlen(why), quoted);
    p->failed = archive_errno(p->raw) == ENOMEM
                    ? status_fail(&p->why, STATUS_NOMEM, "out of memory")
                    : status_fail(&p->why, code, "cannot be read: %s", quoted);
    return p->failed;
}

static bool raw_open(struct packed *p, int fd)
{
    struct archive *a = p->raw;
    struct archive_entry *e;
    if (archive_read_support_filter_bzip2(a) != ARCHIVE_OK ||
        archive_read_support_filter_gzip(a) != ARCHIVE_OK ||
        archive_read_support_filter_xz(a) != ARCHIVE_OK ||
        archive_read_support_filter_zstd(a) != ARCHIVE_OK ||
        archive_read_support_format_raw(a) != ARCHIVE_OK ||
        archive_read_support_format_empty(a) != ARCHIVE_OK ||
        archive_read_open_fd(a, fd, READ_BYTES) != ARCHIVE_OK) {
        return false;
    }
    int got = archive_read_next_header(a, &e);
    p->ended = got == ARCHIVE_EOF;
    return got == ARCHIVE_OK || got == ARCHIVE_EOF;
}

struct status packed_open(struct packed *p, int fd, bool digest, struct errmsg *msg)
{
    *p = (struct packed){.raw = archive_read_new(), .sha = digest ? EVP_MD_CTX_new() : nullptr};
    if (p->raw == nullptr ||
        (digest && (p->sha == nullptr || EVP_DigestInit_ex(p->sha, EVP_sha256(), nullptr) != 1))) {
        packed_close(p);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if ((lseek(fd, 0, SEEK_SET) != 0 && errno != ESPIPE) || !raw_open(p, fd)) {
        struct status s = fail(p, STATUS_CORRUPT, archive_error_string(p->raw));
        s = status_fail(msg, s.code, "%s", p->why.text);
        packed_close(p);
        return s;
    }
    return status_ok();
}

void packed_close(struct packed *p)
{
    if (p->raw != nullptr) {
        (void)archive_read_free(p->raw);
    }
    EVP_MD_CTX_free(p->sha);
    p->raw = nullptr;
    p->sha = nullptr;
}

struct status packed_next(struct packed *p, const void **data, size_t *size)
{
    int64_t offset;
    *size = 0;
    while (status_is_ok(p->failed) && !p->ended && *size == 0) {
        int got = archive_read_data_block(p->raw, data, size, &offset);
        if (got == ARCHIVE_EOF) {
            p->ended = true;
            *size = 0;
        } else if (got != ARCHIVE_OK) {
            return fail(p, STATUS_CORRUPT, archive_error_string(p->raw));
        }
    }
    if (!status_is_ok(p->failed)) {
        return p->failed;
    }
    p->bytes += *size;
    if (p->bytes > 2 * IMAGE_UNPACKED_BYTES_MAX) {
        return fail(p, STATUS_LIMIT, "its unpacked size is too large");
    }
    if (p->sha != nullptr && *size > 0) {
        (void)EVP_DigestUpdate(p->sha, *data, *size);
    }
    return status_ok();
}

struct status packed_finish(struct packed *p, struct digest *out, struct errmsg *msg)
{
    const void *data;
    size_t size = 1;
    while (size > 0) {
        struct status s = packed_next(p, &data, &size);
        if (!status_is_ok(s)) {
            return status_fail(msg, s.code, "%s", p->why.text);
        }
    }
    if (p->sha != nullptr) {
        CHECK(EVP_DigestFinal_ex(p->sha, out->v, nullptr) == 1);
        EVP_MD_CTX_free(p->sha);
        p->sha = nullptr;
    }
    return status_ok();
}
