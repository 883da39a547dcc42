#include "agent/instance/ended_log.h"

#include "agent/cell/common/logring.h"
#include "agent/instance/log_class.h"
#include "agent/instance/log_spans.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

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
                 status_is_ok(qname_parse("function", line, (size_t)size - 1, &name, NULL));
    return valid ? name : (struct name){.text = ""};
}

bool ended_log_remove(const char *path)
{
    char file[PATH_MAX];
    if (unlink(path) != 0) {
        return false;
    }
    (void)unlink(beside(path, LOGRING_TIMES_SUFFIX, file)); /* A log may have none of them. */
    (void)unlink(beside(path, LOG_CLASS_SUFFIX, file));
    (void)unlink(beside(path, LOG_SPANS_SUFFIX, file));
    (void)unlink(beside(path, ENDED_LOG_FUNCTION_SUFFIX, file));
    return true;
}
