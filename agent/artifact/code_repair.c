#include "agent/artifact/code_repair.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/log.h"
#include "common/store/digest.h"

#include <dirent.h>
#include <errno.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define DIGEST_ATTRIBUTE "user.skep-tree"

enum { PIECE_BYTES = 16 << 10, MODE_WRITABLE = 0755 };

/* ---- The digest of unpacked files ---- */

static bool content_hash(struct digester *d, const FTSENT *e)
{
    char piece[PIECE_BYTES];
    if (e->fts_info == FTS_SL) {
        const ssize_t size = readlink(e->fts_path, piece, sizeof piece);
        return size > 0 && status_is_ok(digester_add(d, bytes_of(piece, (size_t)size)));
    }
    AUTO_CLOSE int fd = open(e->fts_path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    for (;;) {
        const ssize_t size = fd < 0 ? -1 : file_read(fd, piece, sizeof piece);
        if (size <= 0 || !status_is_ok(digester_add(d, bytes_of(piece, (size_t)size)))) {
            return size == 0;
        }
    }
}

static bool entry_hash(struct digester *d, const FTSENT *e)
{
    const bool has_content = e->fts_info == FTS_F || e->fts_info == FTS_SL;
    if (!has_content && e->fts_info != FTS_D) {
        return e->fts_info == FTS_DP;
    }
    const int64_t facts[] = {e->fts_level, e->fts_statp->st_mode,
                             has_content ? e->fts_statp->st_size : 0};
    return status_is_ok(digester_add(d, bytes_of(facts, sizeof facts))) &&
           status_is_ok(digester_add(d, bytes_of(e->fts_name, e->fts_namelen + 1U))) &&
           (!has_content || content_hash(d, e));
}

static int by_name(const FTSENT **a, const FTSENT **b)
{
    return strcmp((*a)->fts_name, (*b)->fts_name);
}

static bool tree_hash(const char *directory, struct digest *out)
{
    char *const paths[] = {(char *)(uintptr_t)directory, nullptr};
    struct digester d = {};
    FTS *tree = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR, by_name);
    if (tree == nullptr) {
        return false;
    }
    const FTSENT *e = fts_read(tree);
    while (e != nullptr && entry_hash(&d, e)) {
        e = fts_read(tree);
    }
    const bool whole = e == nullptr && errno == 0 && status_is_ok(digester_finish(&d, out));
    (void)fts_close(tree);
    digester_close(&d);
    return whole;
}

/* Without the attribute, a verification only takes longer. */
static void digest_record(const char *directory)
{
    struct digest digest;
    if (tree_hash(directory, &digest)) {
        (void)setxattr(directory, DIGEST_ATTRIBUTE, digest.v, sizeof digest.v, 0);
    }
}

struct status code_repair_verify(const char *directory)
{
    struct digest recorded, found;
    struct stat st;
    /* Releases before 0.3.0 unpacked code without write permission, which a function's copies would
     * inherit. */
    if (lstat(directory, &st) != 0 || (st.st_mode & S_IWUSR) == 0 ||
        getxattr(directory, DIGEST_ATTRIBUTE, recorded.v, sizeof recorded.v) != DIGEST_BYTES ||
        !tree_hash(directory, &found)) {
        return status_of(STATUS_UNKNOWN);
    }
    return status_of(digest_compare(&recorded, &found) == 0 ? STATUS_OK : STATUS_CORRUPT);
}

/* ---- Repairs ---- */

static bool contents_equal(const char *good, const char *old, bool is_link)
{
    char a[PIECE_BYTES], b[PIECE_BYTES];
    if (is_link) {
        const ssize_t size = readlink(good, a, sizeof a);
        return size > 0 && readlink(old, b, sizeof b) == size && memcmp(a, b, (size_t)size) == 0;
    }
    AUTO_CLOSE int good_fd = open(good, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    AUTO_CLOSE int old_fd = open(old, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    bool equal = good_fd >= 0 && old_fd >= 0;
    for (ssize_t size = 1; equal && size > 0;) {
        size = file_read(good_fd, a, sizeof a);
        equal =
            size >= 0 && file_read(old_fd, b, sizeof b) == size && memcmp(a, b, (size_t)size) == 0;
    }
    return equal;
}

/* Removes the entries of the old directory that the good directory lacks. */
static bool strays_remove(const char *good, const char *old, size_t *replaced)
{
    AUTO_CLOSE int good_fd = open(good, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir = good_fd < 0 ? nullptr : opendir(old);
    if (dir == nullptr) {
        return false;
    }
    bool removed = true;
    for (const struct dirent *e = readdir(dir); e != nullptr && removed; e = readdir(dir)) {
        char path[2 * PATH_MAX + NAME_MAX + 2];
        struct stat st;
        if (fstatat(good_fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW) != 0 && errno == ENOENT) {
            (void)snprintf(path, sizeof path, "%s/%s", old, e->d_name);
            removed = unlink(path) == 0 || status_is_ok(package_remove(path, nullptr));
            (*replaced)++;
        }
    }
    (void)closedir(dir);
    return removed;
}

/* No link is followed, because each directory is repaired before its entries. */
static bool entry_repair(const FTSENT *good, const char *old, size_t *replaced)
{
    struct stat st;
    const bool exists = lstat(old, &st) == 0;
    switch (good->fts_info) {
    case FTS_D:
        if (!exists || !S_ISDIR(st.st_mode)) {
            (*replaced)++;
            if ((exists && unlink(old) != 0) || mkdir(old, MODE_WRITABLE) != 0) {
                return false;
            }
        }
        return chmod(old, MODE_WRITABLE) == 0 && strays_remove(good->fts_path, old, replaced);
    case FTS_DP:
        return true;
    case FTS_F:
    case FTS_SL:
        if (exists && st.st_mode == good->fts_statp->st_mode &&
            contents_equal(good->fts_path, old, S_ISLNK(st.st_mode))) {
            return true;
        }
        (*replaced)++;
        return (!exists || !S_ISDIR(st.st_mode) || status_is_ok(package_remove(old, nullptr))) &&
               rename(good->fts_path, old) == 0;
    default:
        errno = good->fts_errno;
        return false;
    }
}

static struct status tree_repair(char *fresh, const char *directory, struct errmsg *msg)
{
    char old[2 * PATH_MAX];
    size_t replaced = 0;
    FTS *tree = fts_open((char *const[]){fresh, nullptr}, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
    if (tree == nullptr) {
        return file_error(msg, "read", fresh);
    }
    const FTSENT *good;
    while ((good = fts_read(tree)) != nullptr) {
        (void)snprintf(old, sizeof old, "%s%s", directory, good->fts_path + strlen(fresh));
        if (!entry_repair(good, old, &replaced)) {
            break;
        }
    }
    const struct status s =
        good == nullptr && errno == 0
            ? status_ok()
            : status_fail(msg, STATUS_IO, "repair %s: %s", directory, strerror(errno));
    (void)fts_close(tree);
    if (replaced > 0 && status_is_ok(s)) {
        LOG_WARN("damaged code was repaired", LOG_STR("path", directory),
                 LOG_UINT("files", replaced));
    }
    return s;
}

static struct status unpack(package_read_fn read, void *data, const char *directory,
                            struct errmsg *msg)
{
    char fresh[PATH_MAX + 8];
    if (access(directory, F_OK) != 0) {
        return package_unpack(read, data, directory, msg);
    }
    (void)snprintf(fresh, sizeof fresh, "%s.fresh", directory);
    TRY(package_remove(fresh, msg));
    TRY(package_unpack(read, data, fresh, msg));
    const struct status s = tree_repair(fresh, directory, msg);
    (void)!status_is_ok(package_remove(fresh, nullptr));
    return s;
}

struct status code_repair_unpack(package_read_fn read, void *data, const char *directory,
                                 struct errmsg *msg)
{
    TRY(unpack(read, data, directory, msg));
    digest_record(directory);
    return status_ok();
}
