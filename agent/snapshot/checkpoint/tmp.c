/* What the process has written below /tmp, /dev/shm and /scratch: a new cell has them empty. A
 * writable root includes /tmp and /scratch. */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Whether the file has a row already, under the name that is written to first. */
static bool has_row(const struct descriptors *all, const struct stat *file, const char *path,
                    char first[SNAPSHOT_PATH_BYTES_MAX])
{
    return file->st_nlink > 1 &&
           tmp_find(all, file->st_dev, file->st_ino, first, SNAPSHOT_PATH_BYTES_MAX) &&
           strcmp(first, path) != 0;
}

/* A restore creates each file as the instance's user. */
static bool has_other_owner(const struct descriptors *all, const struct stat *file)
{
    struct stat process;
    AUTO_CLOSE int fd = all->root_is_writable ? proc_open(all->pid, ".", O_PATH) : -1;
    return fd >= 0 && fstat(fd, &process) == 0 &&
           (file->st_uid != process.st_uid || file->st_gid != process.st_gid);
}

static struct status entry_write(struct descriptors *all, const FTSENT *e, const char *path,
                                 struct errmsg *msg)
{
    const struct stat *st = e->fts_statp;
    if (has_other_owner(all, st)) {
        return status_fail(msg, STATUS_UNSUPPORTED, "a file of another user or group, %s", path);
    }
    if (S_ISSOCK(st->st_mode)) {
        return status_ok(); /* A listener makes its file again. Any other leads nowhere. */
    }
    if (all->draft->sections[SNAPSHOT_FILES].size / sizeof(struct snapshot_file) >=
        SNAPSHOT_FILES_MAX + all->expected_count) {
        return status_fail(msg, STATUS_UNSUPPORTED, "more than %d files below /tmp",
                           SNAPSHOT_FILES_MAX);
    }
    struct snapshot_file row = {
        .mode = st->st_mode,
        .changed_ns = (uint64_t)st->st_mtim.tv_sec * 1000000000 + (uint64_t)st->st_mtim.tv_nsec,
    };
    TRY(snapshot_draft_text(all->draft, path, &row.path));
    char target[SNAPSHOT_PATH_BYTES_MAX];
    if (S_ISLNK(st->st_mode)) {
        ssize_t got = readlink(e->fts_accpath, target, sizeof target - 1);
        if (got < 0) {
            return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
        }
        target[got] = '\0';
        TRY(snapshot_draft_text(all->draft, target, &row.target));
    } else if (S_ISREG(st->st_mode) && has_row(all, st, path, target)) {
        TRY(snapshot_draft_text(all->draft, target, &row.target));
    } else if (S_ISREG(st->st_mode)) {
        AUTO_CLOSE int fd = open(e->fts_accpath, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        if (fd < 0) {
            return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
        }
        row.bytes = (uint64_t)st->st_size;
        row.offset = memory_reserve(all->memory, row.bytes);
        TRY(memory_copy(all->memory, fd, 0, row.bytes, row.offset, msg));
    } else if (!S_ISDIR(st->st_mode) && !S_ISFIFO(st->st_mode)) {
        return status_fail(msg, STATUS_UNSUPPORTED, "a special file, %s", path);
    }
    return snapshot_draft_add(all->draft, SNAPSHOT_FILES, &row, sizeof row);
}

/* Where the walk through a folder of the cell begins; NULL and errno. *root_size: of what stands in
 * front of the paths that the cell knows. The walk follows no link. Each folder is a mount point in
 * a read-only mount, so the instance cannot have replaced it with a link either. */
static FTS *folder_open(const struct descriptors *all, const char *folder, int *root_size)
{
    char path[64];
    *root_size = snprintf(path, sizeof path, "/proc/%d/root", (int)all->pid);
    (void)snprintf(path + *root_size, sizeof path - (size_t)*root_size, "%s", folder);
    char *const paths[] = {path, nullptr};
    return fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
}

static struct status folder_write(struct descriptors *all, const char *folder, struct errmsg *msg)
{
    int root_size = 0;
    FTS *tree = folder_open(all, folder, &root_size);
    if (tree == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    struct status s = status_ok();
    for (FTSENT *e = fts_read(tree); e != nullptr && status_is_ok(s); e = fts_read(tree)) {
        if (e->fts_level > 0 && e->fts_info != FTS_DP) {
            s = entry_write(all, e, e->fts_path + root_size, msg);
        }
    }
    (void)fts_close(tree);
    return s;
}

bool tmp_find(const struct descriptors *all, dev_t device, uint64_t inode, char *path, size_t size)
{
    static const char *const folders[] = {"/dev/shm", "/tmp", SNAPSHOT_SCRATCH};
    const size_t count = all->root_is_writable ? 1 : volumes_have_scratch(all, nullptr) ? 3 : 2;
    bool found = false;
    for (size_t i = 0; i < count && !found; i++) {
        int root_size = 0;
        FTS *tree = folder_open(all, folders[i], &root_size);
        for (FTSENT *e = tree != nullptr ? fts_read(tree) : nullptr; e != nullptr && !found;
             e = fts_read(tree)) {
            found = e->fts_info == FTS_F && e->fts_statp->st_ino == inode &&
                    e->fts_statp->st_dev == device;
            if (found) {
                (void)snprintf(path, size, "%s", e->fts_path + root_size);
            }
        }
        if (tree != nullptr) {
            (void)fts_close(tree);
        }
    }
    return found;
}

struct status tmp_write(struct descriptors *all, struct errmsg *msg)
{
    if (all->root_is_writable) {
        return folder_write(all, "/dev/shm", msg);
    }
    TRY(folder_write(all, "/tmp", msg));
    TRY(folder_write(all, "/dev/shm", msg));
    return volumes_have_scratch(all, nullptr) ? folder_write(all, SNAPSHOT_SCRATCH, msg)
                                              : status_ok();
}
