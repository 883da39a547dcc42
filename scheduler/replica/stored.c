#include "scheduler/replica/stored.h"

#include "common/cleanup.h"
#include "scheduler/replica/proposals.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { WORD_BYTES = 8 };

/* Open segments are made ahead of their use, full of zeros. */
static bool is_used(int folder, const char *name)
{
    uint64_t first = 0;
    AUTO_CLOSE int fd = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    return fd >= 0 && pread(fd, &first, sizeof first, 0) == (ssize_t)sizeof first && first != 0;
}

static bool is_segment(int folder, const char *name)
{
    return (name[0] >= '0' && name[0] <= '9') ||
           (strncmp(name, "open-", strlen("open-")) == 0 && is_used(folder, name));
}

static bool is_snapshot(const char *name)
{
    return strstr(name, "snapshot-") != nullptr && strstr(name, ".meta") == nullptr;
}

void stored_ages(const char *folder, uint64_t now_ms, struct finding *log,
                 struct finding *snapshots)
{
    DIR *dir = opendir(folder);
    if (dir == nullptr) {
        finding_error(log, folder, strerror(errno));
        return;
    }
    for (const struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        struct finding *f = is_snapshot(d->d_name)              ? snapshots
                            : is_segment(dirfd(dir), d->d_name) ? log
                                                                : nullptr;
        struct stat st;
        if (f != nullptr && fstatat(dirfd(dir), d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
            char path[PATH_MAX + NAME_MAX + 2];
            (void)snprintf(path, sizeof path, "%s/%s", folder, d->d_name);
            finding_count(f, path,
                          (uint64_t)st.st_mtim.tv_sec * 1000 +
                              (uint64_t)st.st_mtim.tv_nsec / 1000000,
                          now_ms);
        }
    }
    (void)closedir(dir);
}

/* Its size and the zeros behind it are one word (proposals.h). */
void stored_commands(struct bytes piece, size_t bytes_max,
                     void (*fn)(void *data, struct bytes command), void *data)
{
    static_assert((int)COMMAND_PREFIX_BYTES == (int)WORD_BYTES, "a word stands before a command");
    for (size_t at = WORD_BYTES; at < piece.size; at += WORD_BYTES) {
        uint64_t size;
        memcpy(&size, piece.data + at - WORD_BYTES, sizeof size);
        size = le64toh(size);
        if (size > 0 && size <= bytes_max && size <= piece.size - at) {
            fn(data, bytes_of(piece.data + at, (size_t)size));
        }
    }
}
