#include "cli/evidence/checksums.h"

#include "common/buffer.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <openssl/evp.h>
#include <string.h>
#include <sys/stat.h>

enum {
    NAME_AT = DIGEST_STRING_BYTES + 1, /* in a line: after the digits and two spaces */
    LINE_BYTES = NAME_AT + NAME_MAX + 2,
    TEXT_BYTES_MAX = CHECKSUMS_FILES_MAX * LINE_BYTES,
    BLOCK_BYTES = 64 << 10,
};

struct checksum_listing {
    const char *directory;
    struct buffer text;
    size_t files;
};

static struct status file_fail(const struct checksum_listing *l, const char *name,
                               enum status_code code, const char *why, struct errmsg *msg)
{
    return status_fail(msg, code, "%.200s/%.100s: %s", l->directory, name, why);
}

static struct status path_of(const struct checksum_listing *l, const char *name, char out[PATH_MAX],
                             struct errmsg *msg)
{
    return snprintf(out, PATH_MAX, "%s/%s", l->directory, name) < PATH_MAX
               ? status_ok()
               : file_fail(l, name, STATUS_LIMIT, "the path is too long", msg);
}

/* A link could point to a file that changes later, and a pipe would block. */
static struct status file_open(const struct checksum_listing *l, const char *name, int *fd,
                               struct errmsg *msg)
{
    char path[PATH_MAX];
    struct stat st;
    TRY(path_of(l, name, path, msg));
    if (lstat(path, &st) == 0 && (!S_ISREG(st.st_mode) || strpbrk(name, "\n\\") != nullptr)) {
        return file_fail(l, name, STATUS_CORRUPT, "is not a file that an export writes", msg);
    }
    *fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return *fd >= 0          ? status_ok()
           : errno == ENOENT ? file_fail(l, name, STATUS_CORRUPT, "is missing", msg)
                             : file_fail(l, name, STATUS_IO, strerror(errno), msg);
}

static struct status line_add(struct checksum_listing *l, const char *name, struct errmsg *msg)
{
    AUTO_CLOSE int fd = -1;
    uint8_t block[BLOCK_BYTES];
    struct digest digest;
    ssize_t size = 0;
    TRY(file_open(l, name, &fd, msg));
    EVP_MD_CTX *hash = mem_must(EVP_MD_CTX_new());
    bool hashed = EVP_DigestInit_ex(hash, EVP_sha256(), nullptr) == 1;
    while (hashed && (size = read(fd, block, sizeof block)) > 0) {
        hashed = EVP_DigestUpdate(hash, block, (size_t)size) == 1;
    }
    const char *why = size < 0 ? strerror(errno) : "cannot compute its SHA-256";
    hashed = hashed && size == 0 && EVP_DigestFinal_ex(hash, digest.v, nullptr) == 1;
    EVP_MD_CTX_free(hash);
    if (!hashed) {
        return file_fail(l, name, STATUS_IO, why, msg);
    }
    char digits[DIGEST_STRING_BYTES], line[LINE_BYTES];
    digest_format(&digest, digits);
    l->files++;
    return buffer_append(&l->text, line,
                         (size_t)snprintf(line, sizeof line, "%s  %s\n", digits, name));
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static bool is_covered(const struct checksum_listing *l, const char *name, const char *subdirectory)
{
    char path[PATH_MAX];
    struct stat st;
    if (subdirectory != nullptr && strcmp(name, subdirectory) == 0) {
        return !status_is_ok(path_of(l, name, path, nullptr)) || lstat(path, &st) != 0 ||
               !S_ISDIR(st.st_mode);
    }
    return strcmp(name, ".") != 0 && strcmp(name, "..") != 0 && strcmp(name, CHECKSUMS_FILE) != 0;
}

static struct status listing_fill(struct checksum_listing *l, const char *subdirectory,
                                  struct checksums *out, struct errmsg *msg)
{
    struct dirent **entries;
    int count = scandir(l->directory, &entries, nullptr, by_name);
    if (count < 0) {
        return status_fail(msg, STATUS_IO, "%.200s: %s", l->directory, strerror(errno));
    }
    struct status s = status_ok();
    for (int i = 0; i < count; i++) {
        if (status_is_ok(s) && is_covered(l, entries[i]->d_name, subdirectory)) {
            s = l->files < CHECKSUMS_FILES_MAX
                    ? line_add(l, entries[i]->d_name, msg)
                    : status_fail(msg, STATUS_LIMIT, "%.200s has more than %d files", l->directory,
                                  CHECKSUMS_FILES_MAX);
        }
        free(entries[i]);
    }
    free(entries);
    TRY(s);
    const struct bytes text = bytes_of(l->text.data, l->text.size);
    out->files = l->files;
    return digest_of(&text, 1, &out->digest);
}

struct status checksums_write(const char *directory, const char *subdirectory,
                              struct checksums *out, struct errmsg *msg)
{
    char path[PATH_MAX];
    struct checksum_listing l = {.directory = directory};
    struct status s = path_of(&l, CHECKSUMS_FILE, path, msg);
    s = status_is_ok(s) ? listing_fill(&l, subdirectory, out, msg) : s;
    s = status_is_ok(s) ? file_replace(path, 0600, bytes_of(l.text.data, l.text.size), msg) : s;
    buffer_close(&l.text);
    return s;
}

/* ---- Checking ---- */

/* Reads a block beyond what any listing has, at most. */
static struct status stored_read(const struct checksum_listing *l, struct buffer *out,
                                 struct errmsg *msg)
{
    AUTO_CLOSE int fd = -1;
    TRY(file_open(l, CHECKSUMS_FILE, &fd, msg));
    return file_read_all(fd, TEXT_BYTES_MAX + BLOCK_BYTES, out)
               ? status_ok()
               : file_fail(l, CHECKSUMS_FILE, errno == ENOMEM ? STATUS_NOMEM : STATUS_IO,
                           strerror(errno), msg);
}

static bool contains(const struct buffer *text, const uint8_t *part, size_t size)
{
    return text->size > 0 && memmem(text->data, text->size, part, size) != nullptr;
}

/* Finds a line of `text` that `other` lacks, and copies its name. *named: `other` has that name. */
static bool line_lacking(const struct buffer *text, const struct buffer *other,
                         char name[NAME_MAX + 1], bool *named)
{
    const uint8_t *end;
    for (size_t at = 0; at < text->size && (end = memchr(text->data + at, '\n', text->size - at));
         at = (size_t)(end - text->data) + 1) {
        const uint8_t *line = text->data + at;
        size_t size = (size_t)(end - line);
        if (size > NAME_AT && size - NAME_AT <= NAME_MAX && !contains(other, line, size + 1)) {
            memcpy(name, line + NAME_AT, size - NAME_AT);
            name[size - NAME_AT] = '\0';
            *named = contains(other, line + NAME_AT - 1, size - NAME_AT + 2);
            return true;
        }
    }
    return false;
}

static struct status difference(const struct checksum_listing *l, const struct buffer *stored,
                                struct errmsg *msg)
{
    char name[NAME_MAX + 1];
    bool named;
    if (line_lacking(&l->text, stored, name, &named)) {
        return file_fail(l, name, STATUS_CORRUPT,
                         named ? "does not match its checksum in " CHECKSUMS_FILE
                               : "is not listed in " CHECKSUMS_FILE,
                         msg);
    }
    return line_lacking(stored, &l->text, name, &named) && !named
               ? file_fail(l, name, STATUS_CORRUPT, "is missing", msg)
               : file_fail(l, CHECKSUMS_FILE, STATUS_CORRUPT, "was changed", msg);
}

struct status checksums_check(const char *directory, const char *subdirectory,
                              struct checksums *out, struct errmsg *msg)
{
    struct checksum_listing l = {.directory = directory};
    struct buffer stored = {};
    struct status s = stored_read(&l, &stored, msg);
    s = status_is_ok(s) ? listing_fill(&l, subdirectory, out, msg) : s;
    if (status_is_ok(s) &&
        (stored.size != l.text.size || !contains(&stored, l.text.data, l.text.size))) {
        s = difference(&l, &stored, msg);
    }
    buffer_close(&stored);
    buffer_close(&l.text);
    return s;
}
