#include "agent/instance/ended_log.h"

#include "agent/cell/common/logring.h"
#include "agent/instance/log_class.h"
#include "agent/instance/log_spans.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* A log may have none of these files. */
static const char *const suffixes[] = {LOGRING_TIMES_SUFFIX, LOG_CLASS_SUFFIX, LOG_SPANS_SUFFIX,
                                       ENDED_LOG_FUNCTION_SUFFIX};

/* Empty for a path that is too long, so that opening it fails. */
static const char *beside(const char *path, const char *suffix, char out[PATH_MAX])
{
    return snprintf(out, PATH_MAX, "%s%s", path, suffix) < PATH_MAX ? out : "";
}

/* The newline shows that the name is whole: a part of it could be another function's name. */
void ended_log_label(const char *path, const char *function)
{
    char file[PATH_MAX];
    AUTO_CLOSE int fd = open(beside(path, ENDED_LOG_FUNCTION_SUFFIX, file),
                             O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd >= 0) {
        (void)dprintf(fd, "%s\n", function);
    }
}

struct name ended_log_function(const char *path)
{
    char file[PATH_MAX], line[NAME_BYTES_MAX + 2];
    struct name name;
    ssize_t size = file_read_path(AT_FDCWD, beside(path, ENDED_LOG_FUNCTION_SUFFIX, file),
                                  O_NOFOLLOW | O_NONBLOCK, line, sizeof line);
    bool valid = size > 1 && line[size - 1] == '\n' &&
                 status_is_ok(qname_parse("function", line, (size_t)size - 1, &name, nullptr));
    return valid ? name : (struct name){.text = ""};
}

static uint64_t allocated_bytes(const char *path)
{
    struct stat st;
    return lstat(path, &st) == 0 ? (uint64_t)st.st_blocks * S_BLKSIZE : 0;
}

uint64_t ended_log_bytes(const char *path)
{
    char file[PATH_MAX];
    uint64_t bytes = allocated_bytes(path);
    for (size_t k = 0; k < countof(suffixes); k++) {
        bytes += allocated_bytes(beside(path, suffixes[k], file));
    }
    return bytes;
}

uint64_t ended_log_time_ms(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0
               ? (uint64_t)st.st_mtim.tv_sec * 1000 + (uint64_t)st.st_mtim.tv_nsec / 1000000
               : 0;
}

/* The name begins with a dot, so that no version of the agent takes the file for a log. */
static const char *gap_path(const char *path, char out[PATH_MAX])
{
    const char *slash = strrchr(path, '/'), *name = slash == nullptr ? path : slash + 1;
    return snprintf(out, PATH_MAX, "%.*s.%s.gap", (int)(name - path), path, name) < PATH_MAX ? out
                                                                                             : "";
}

void ended_log_mark_gap(const char *path)
{
    char file[PATH_MAX];
    (void)file_write_path(AT_FDCWD, gap_path(path, file), O_CREAT | O_NOFOLLOW, 0600,
                          bytes_of("", 0));
}

bool ended_log_follows_gap(const char *path)
{
    char file[PATH_MAX];
    return access(gap_path(path, file), F_OK) == 0;
}

bool ended_log_remove(const char *path)
{
    char file[PATH_MAX];
    if (unlink(path) != 0) {
        return false;
    }
    for (size_t k = 0; k < countof(suffixes); k++) {
        (void)unlink(beside(path, suffixes[k], file));
    }
    (void)unlink(gap_path(path, file));
    return true;
}
