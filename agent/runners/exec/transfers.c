#include "agent/runners/exec/transfers.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

/* A named pipe or a terminal would block the runner. */
static int regular_check(int fd, struct stat *st)
{
    if (fd < 0 || fstat(fd, st) != 0) {
        return errno;
    }
    return S_ISREG(st->st_mode) ? 0 : S_ISDIR(st->st_mode) ? EISDIR : EINVAL;
}

int transfer_read(const struct exec_message *m, struct buffer *out)
{
    struct stat st;
    AUTO_CLOSE int fd = open(m->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    int error = regular_check(fd, &st);
    if (error != 0) {
        return error;
    }
    struct buffer data = {};
    if ((m->offset > 0 && lseek(fd, (off_t)m->offset, SEEK_SET) < 0) ||
        !file_read_all(fd, EXEC_DATA_BYTES_MAX, &data)) {
        error = errno;
    }
    const struct exec_message response = {.size = (uint64_t)st.st_size,
                                          .eof = data.size < EXEC_DATA_BYTES_MAX,
                                          .data = bytes_of(data.data, data.size)};
    if (error == 0 && !status_is_ok(exec_message_encode(&response, out))) {
        error = ENOMEM;
    }
    buffer_close(&data);
    return error;
}

/* Returns the errno of the first directory that is missing and cannot be made, or 0. */
static int parents_make(const char *path)
{
    char parent[PATH_MAX];
    if (snprintf(parent, sizeof parent, "%s", path) >= (int)sizeof parent) {
        return ENAMETOOLONG;
    }
    for (char *slash = strchr(parent + 1, '/'); slash != nullptr; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        if (access(parent, F_OK) != 0 && mkdir(parent, 0777) != 0) {
            return errno;
        }
        *slash = '/';
    }
    return 0;
}

/* With fs.protected_regular, O_CREAT fails for another user's file in /tmp, even for user 0. */
static int target_open(const char *path, bool is_first)
{
    const int flags = O_WRONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY | (is_first ? O_TRUNC : 0);
    const int fd = open(path, flags);
    return fd < 0 && errno == ENOENT && is_first ? open(path, flags | O_CREAT, 0666) : fd;
}

int transfer_write(const struct exec_message *m, struct buffer *out)
{
    int error = m->offset == 0 && m->path[0] != '\0' ? parents_make(m->path) : 0;
    if (error != 0) {
        return error;
    }
    struct stat st;
    struct statfs fs;
    if (m->mode != 0 && stat(m->path, &st) == 0 && S_ISREG(st.st_mode)) {
        (void)chmod(m->path, st.st_mode | S_IWUSR); /* The request may be a repetition. */
    }
    AUTO_CLOSE int fd = target_open(m->path, m->offset == 0);
    error = regular_check(fd, &st);
    if (error != 0) {
        return error;
    }
    if (fstatfs(fd, &fs) != 0 || fs.f_type == PROC_SUPER_MAGIC) {
        return EROFS; /* The runner's /proc/self/fd leads to WORKSTATION_PROC_FD. */
    }
    if (m->offset > (uint64_t)st.st_size) { /* It was truncated since the last part. */
        return ESTALE;
    }
    if ((m->mode != 0 && fchmod(fd, (mode_t)(m->mode & 0777)) != 0) ||
        !file_write_at(fd, m->data, m->offset)) {
        return errno;
    }
    const struct exec_message response = {.size = m->offset + m->data.size};
    return status_is_ok(exec_message_encode(&response, out)) ? 0 : ENOMEM;
}
