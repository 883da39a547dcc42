#include "cli/packages/file_tree.h"

#include "cli/image/meter.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fts.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { READ_BYTES = 128 << 10 };

static int by_name(const FTSENT **a, const FTSENT **b)
{
    return strcmp((*a)->fts_name, (*b)->fts_name);
}

static FTS *walk_open(const char *path)
{
    char *const roots[] = {(char *)(uintptr_t)path, nullptr};
    return mem_must(fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, by_name));
}

uint64_t file_tree_bytes(const char *path)
{
    uint64_t bytes = 0;
    FTS *walk = walk_open(path);
    for (const FTSENT *e; (e = fts_read(walk)) != nullptr;) {
        bytes += e->fts_info == FTS_F ? (uint64_t)e->fts_statp->st_size : 0;
    }
    (void)fts_close(walk);
    return bytes;
}

static bool content_hash(EVP_MD_CTX *hash, const FTSENT *e)
{
    char data[READ_BYTES];
    ssize_t size;
    if (e->fts_info == FTS_SL) {
        size = readlink(e->fts_path, data, sizeof data);
        return size >= 0 && EVP_DigestUpdate(hash, data, (size_t)size) == 1;
    }
    AUTO_CLOSE int fd = open(e->fts_path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    while ((size = file_read(fd, data, sizeof data)) > 0 &&
           EVP_DigestUpdate(hash, data, (size_t)size) == 1) {
        meter_add((uint64_t)size);
    }
    return size == 0;
}

static bool entry_hash(EVP_MD_CTX *hash, const FTSENT *e, const char *name)
{
    if (e->fts_errno != 0) {
        errno = e->fts_errno;
        return false;
    }
    const bool has_content = e->fts_info == FTS_F || e->fts_info == FTS_SL;
    const uint64_t head[] = {e->fts_statp->st_mode & (S_IFMT | S_IXUSR),
                             has_content ? (uint64_t)e->fts_statp->st_size : 0};
    return EVP_DigestUpdate(hash, head, sizeof head) == 1 &&
           EVP_DigestUpdate(hash, name, strlen(name) + 1) == 1 &&
           (!has_content || content_hash(hash, e));
}

/* Without SHA instructions, BLAKE2b is twice as fast. OpenSSL lacks it in FIPS mode. */
struct status file_tree_hash(const char *path, struct digest *out, struct errmsg *msg)
{
    uint8_t sum[EVP_MAX_MD_SIZE] = {};
    EVP_MD_CTX *hash = mem_must(EVP_MD_CTX_new());
    const bool begun = EVP_DigestInit_ex(hash, EVP_blake2b512(), nullptr) == 1 ||
                       EVP_DigestInit_ex(hash, EVP_sha512(), nullptr) == 1;
    struct status s = status_of(begun ? STATUS_OK : STATUS_NOMEM);
    FTS *walk = walk_open(path);
    for (const FTSENT *e; status_is_ok(s) && (e = fts_read(walk)) != nullptr;) {
        if (!entry_hash(hash, e, e->fts_path + strlen(path))) {
            s = file_error(msg, "read", e->fts_path);
        }
    }
    (void)fts_close(walk);
    if (status_is_ok(s) && EVP_DigestFinal_ex(hash, sum, nullptr) != 1) {
        s = status_of(STATUS_NOMEM);
    }
    EVP_MD_CTX_free(hash);
    memcpy(out->v, sum, DIGEST_BYTES);
    return s;
}
