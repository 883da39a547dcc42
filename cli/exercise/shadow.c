#include "cli/exercise/shadow.h"

#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/function/package.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>

enum { POLL_MS = 100, FIRST_FILE = 3 };

const char *shadow_parent(const char *given)
{
    const char *temporary = getenv("TMPDIR");
    return given != nullptr                               ? given
           : temporary != nullptr && temporary[0] != '\0' ? temporary
                                                          : "/var/tmp";
}

static void remove_if_unused(const char *path)
{
    struct stat st;
    struct errmsg msg = {.text = ""};
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == geteuid() &&
        flock(fd, LOCK_EX | LOCK_NB) == 0 && !status_is_ok(package_remove(path, &msg))) {
        (void)fprintf(stderr, "skep: warning: delete %s, which has restored data: %s\n", path,
                      msg.text);
    }
}

void shadow_sweep(const char *parent)
{
    DIR *list = opendir(parent);
    if (list == nullptr) {
        return;
    }
    for (const struct dirent *e = readdir(list); e != nullptr; e = readdir(list)) {
        char path[PATH_MAX];
        if (strncmp(e->d_name, SHADOW_PREFIX, strlen(SHADOW_PREFIX)) == 0 &&
            strlen(e->d_name) == strlen(SHADOW_PREFIX "XXXXXX") &&
            snprintf(path, sizeof path, "%s/%s", parent, e->d_name) < (int)sizeof path) {
            remove_if_unused(path);
        }
    }
    (void)closedir(list);
}

void shadow_say(enum shadow_line kind, const char *format, ...)
{
    char text[SHADOW_LINE_BYTES_MAX - 2];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    for (char *at = text; *at != '\0'; at++) {
        *at = (unsigned char)*at < ' ' ? ' ' : *at;
    }
    (void)dprintf(STDIN_FILENO, "%c%s\n", (char)kind, text);
}

static struct status start(const struct shadow_order *order, int socket, pid_t *pid,
                           struct errmsg *msg)
{
    const char *argv[12] = {"skep", "exercise", "shadow", order->task, "--dir", order->parent};
    size_t count = 6;
    if (order->files[SHADOW_BACKUP] >= 0) {
        argv[count++] = "--file";
        argv[count++] = SHADOW_BACKUP_PATH;
    }
    if (order->cluster_key != nullptr) {
        argv[count++] = "--cluster-key";
        argv[count++] = order->cluster_key;
    }
    /* A signal to the conductor's process group must leave the keeper time to clean up. */
    struct child_options files = {.fds = {socket, STDOUT_FILENO, STDERR_FILENO},
                                  .count = FIRST_FILE + SHADOW_FILES,
                                  .detached = true};
    memcpy(&files.fds[FIRST_FILE], order->files, sizeof order->files);
    return status_is_ok(child_spawn("/proc/self/exe", argv, &files, pid, msg))
               ? status_ok()
               : status_prefix(msg, status_of(STATUS_UNAVAILABLE), "start the shadow");
}

static struct status follow(int socket, shadow_each each, void *data,
                            const atomic_bool *interrupted, struct errmsg *msg)
{
    char text[16 * SHADOW_LINE_BYTES_MAX];
    size_t size = 0;
    while (!atomic_load(interrupted)) {
        if (poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, POLL_MS) <= 0) {
            continue;
        }
        ssize_t got = read(socket, text + size, sizeof text - size);
        if (got <= 0) {
            return status_fail(msg, STATUS_UNAVAILABLE, "the shadow ended without a result");
        }
        size += (size_t)got;
        char *line = text;
        for (char *end; (end = memchr(line, '\n', size - (size_t)(line - text))) != nullptr;
             line = end + 1) {
            *end = '\0';
            if (line[0] == SHADOW_DONE) {
                return status_ok();
            }
            if (line[0] == SHADOW_FAILED || line[0] == SHADOW_BROKEN) {
                return status_fail(msg,
                                   line[0] == SHADOW_FAILED ? STATUS_FAILED : STATUS_UNAVAILABLE,
                                   "%s", line + 1);
            }
            if (each != nullptr && line[0] != '\0') {
                each(data, (enum shadow_line)line[0], line + 1);
            }
        }
        size -= (size_t)(line - text);
        memmove(text, line, size);
    }
    return status_fail(msg, STATUS_CANCELED, "interrupted");
}

struct status shadow_run(const struct shadow_order *order, shadow_each each, void *data,
                         const atomic_bool *interrupted, struct errmsg *msg)
{
    int sockets[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "socketpair: %s", strerror(errno));
    }
    pid_t keeper = 0;
    struct status s = start(order, sockets[1], &keeper, msg);
    (void)close(sockets[1]);
    bool started = status_is_ok(s);
    s = started ? follow(sockets[0], each, data, interrupted, msg) : s;
    (void)close(sockets[0]);
    while (started && waitpid(keeper, nullptr, 0) < 0 && errno == EINTR) {
    }
    /* For a keeper that was killed, now or by an earlier power failure. */
    shadow_sweep(order->parent);
    return s;
}
