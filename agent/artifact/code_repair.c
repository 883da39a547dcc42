#include "agent/artifact/code_repair.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/log.h"

#include <errno.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PIECE_BYTES = 16 << 10, MODE_WRITABLE = 0755, MODE_READ_ONLY = 0555 };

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

/* A directory is writable while its entries are repaired, for an agent that is not root. No link
 * is followed, because each directory is repaired before its entries. */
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
        return chmod(good->fts_path, MODE_WRITABLE) == 0 && chmod(old, MODE_WRITABLE) == 0;
    case FTS_DP:
        return chmod(old, MODE_READ_ONLY) == 0;
    case FTS_F:
    case FTS_SL:
        if (exists && st.st_mode == good->fts_statp->st_mode &&
            contents_equal(good->fts_path, old, S_ISLNK(st.st_mode))) {
            return true;
        }
        (*replaced)++;
        return (!exists || !S_ISDIR(st.st_mode) || status_is_ok(package_remove(old, NULL))) &&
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
    FTS *tree = fts_open((char *const[]){fresh, NULL}, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    if (tree == NULL) {
        return file_error(msg, "read", fresh);
    }
    const FTSENT *good;
    while ((good = fts_read(tree)) != NULL) {
        (void)snprintf(old, sizeof old, "%s%s", directory, good->fts_path + strlen(fresh));
        if (!entry_repair(good, old, &replaced)) {
            break;
        }
    }
    const struct status s =
        good == NULL && errno == 0
            ? status_ok()
            : status_fail(msg, STATUS_IO, "repair %s: %s", directory, strerror(errno));
    (void)fts_close(tree);
    if (replaced > 0 && status_is_ok(s)) {
        LOG_WARN("damaged code was repaired", LOG_STR("path", directory),
                 LOG_UINT("files", replaced));
    }
    return s;
}

struct status code_repair_unpack(package_read_fn read, void *data, const char *directory,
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
    (void)!status_is_ok(package_remove(fresh, NULL));
    return s;
}
