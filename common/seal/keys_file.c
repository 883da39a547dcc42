/* The file is "skep-data-keys-v1\n" | SHA-256 of the content | content: the digest tells a damaged
 * file from a foreign cluster key. */
#include "common/seal/keys_file.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <fcntl.h>
#include <openssl/evp.h>
#include <string.h>
#include <sys/stat.h>

static const char mark[] = "skep-data-keys-v1\n";
enum { MARK_BYTES = sizeof mark - 1, SUM_BYTES = 32, HEAD_BYTES = MARK_BYTES + SUM_BYTES };

static bool sum_of(struct bytes content, uint8_t out[SUM_BYTES])
{
    return EVP_Digest(content.data, content.size, out, nullptr, EVP_sha256(), nullptr) == 1;
}

/* ---- Writing ---- */

static struct status file_make(struct bytes content, struct buffer *out)
{
    uint8_t sum[SUM_BYTES];
    if (!sum_of(content, sum)) {
        return status_of(STATUS_NOMEM);
    }
    TRY(buffer_append(out, mark, MARK_BYTES));
    TRY(buffer_append(out, sum, sizeof sum));
    return buffer_append(out, content.data, content.size);
}

struct status keys_file_write(const char *path, struct bytes content, struct errmsg *msg)
{
    struct buffer file = {};
    struct status s = file_make(content, &file);
    s = status_is_ok(s) ? file_replace(path, 0600, bytes_of(file.data, file.size), msg)
                        : status_fail(msg, s.code, "write %s: out of memory", path);
    buffer_close(&file);
    return s;
}

/* ---- Reading ---- */

static struct status check_content(const char *path, struct bytes all, struct errmsg *msg)
{
    uint8_t sum[SUM_BYTES];
    if (all.size < HEAD_BYTES || memcmp(all.data, mark, MARK_BYTES) != 0 ||
        !sum_of(bytes_of(all.data + HEAD_BYTES, all.size - HEAD_BYTES), sum) ||
        memcmp(sum, all.data + MARK_BYTES, sizeof sum) != 0) {
        return status_fail(msg, STATUS_CORRUPT, "%s is damaged", path);
    }
    return status_ok();
}

struct status keys_file_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return file_error(msg, "read", path);
    }
    if (!S_ISREG(st.st_mode) || st.st_size < HEAD_BYTES) {
        return status_fail(msg, STATUS_CORRUPT, "%s is damaged", path);
    }
    if (st.st_size > KEYS_FILE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "read %s: over %d bytes", path, KEYS_FILE_BYTES_MAX);
    }
    size_t before = out->size;
    struct status s =
        file_read_all(fd, (size_t)st.st_size, out)
            ? check_content(path, bytes_of(out->data + before, out->size - before), msg)
            : file_error(msg, "read", path);
    if (!status_is_ok(s)) {
        out->size = before;
        return s;
    }
    memmove(out->data + before, out->data + before + HEAD_BYTES, out->size - before - HEAD_BYTES);
    out->size -= HEAD_BYTES;
    return status_ok();
}
