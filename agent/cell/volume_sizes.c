#include "agent/cell/volume_sizes.h"

#include "agent/cell/common/cell.h"
#include "common/file.h"
#include "common/ids.h"

#include <dirent.h>
#include <errno.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* A function decides how large a directory is, so the walk keeps only a stream for each level. */
enum { LEVELS_MAX = 200 };

struct volume_size {
    uint64_t bytes, files;
    bool is_directory;
};

/* Follows no link, and enters no other filesystem. Returns NULL for anything but a directory. */
static DIR *child_open(DIR *parent, const char *name)
{
    const struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC,
                                 .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    const int fd = (int)syscall(SYS_openat2, dirfd(parent), name, &how, sizeof how);
    return fd < 0 ? nullptr : fdopendir(fd);
}

/* Returns NULL after the last name. */
static const char *name_next(DIR *dir)
{
    for (const struct dirent *e; (e = readdir(dir)) != nullptr;) {
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0) {
            return e->d_name;
        }
    }
    return nullptr;
}

/* Returns the entry's stream if it is a directory. A hard link counts for its part of the file. */
static DIR *entry_add(DIR *parent, const char *name, struct volume_size *size)
{
    struct stat st;
    if (fstatat(dirfd(parent), name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        return nullptr;
    }
    const uint64_t bytes = (uint64_t)st.st_blocks * 512;
    size->files++;
    if (S_ISDIR(st.st_mode)) {
        size->bytes += bytes;
        return child_open(parent, name);
    }
    size->bytes += st.st_nlink > 1 ? bytes / st.st_nlink : bytes;
    return nullptr;
}

static struct volume_size volume_measure(DIR *space, const char *volume)
{
    struct volume_size size = {};
    DIR *levels[LEVELS_MAX];
    levels[0] = entry_add(space, volume, &size);
    size.is_directory = levels[0] != nullptr;
    for (size_t depth = size.is_directory ? 1 : 0; depth > 0;) {
        const char *name = name_next(levels[depth - 1]);
        if (name == nullptr) {
            (void)closedir(levels[--depth]);
            continue;
        }
        DIR *child = entry_add(levels[depth - 1], name, &size);
        if (child != nullptr && depth < LEVELS_MAX) {
            levels[depth++] = child;
        } else if (child != nullptr) {
            (void)closedir(child);
        }
    }
    return size;
}

static void largest_note(struct cell_largest_volume *largest, const char *space, const char *volume,
                         uint64_t amount)
{
    if (amount > largest->amount) {
        largest->amount = amount;
        (void)snprintf(largest->path, sizeof largest->path, "%.100s/%.90s", space, volume);
    }
}

/* A function that mounts all volumes can give an entry any name, which must not reach an alert. */
static void namespace_measure(DIR *root, const char *space, struct cell_volume_sizes *sizes)
{
    DIR *dir = child_open(root, space);
    if (dir == nullptr) {
        return;
    }
    for (const char *volume; (volume = name_next(dir)) != nullptr;) {
        struct name name;
        const struct volume_size size = volume_measure(dir, volume);
        const bool is_named = size.is_directory &&
                              status_is_ok(name_parse("", volume, strlen(volume), &name, nullptr));
        const char *shown = is_named ? name.text : "";
        largest_note(&sizes->by_bytes, space, shown, size.bytes);
        largest_note(&sizes->by_files, space, shown, size.files);
        sizes->total_bytes += size.bytes;
    }
    (void)closedir(dir);
}

int volume_sizes_report(const char *root, int report_fd)
{
    struct cell_volume_sizes sizes = {};
    DIR *dir = opendir(root);
    if (dir == nullptr) {
        return errno;
    }
    for (const char *space; (space = name_next(dir)) != nullptr;) {
        if (space[0] != '.') {
            namespace_measure(dir, space, &sizes);
        }
    }
    (void)closedir(dir);
    return file_write(report_fd, bytes_of(&sizes, sizeof sizes)) ? 0 : errno;
}
