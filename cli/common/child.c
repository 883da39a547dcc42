#include "cli/common/child.h"

#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

enum { SAID_BYTES = 360, POLL_MS = 10, SIGNALED = 128 };

struct status child_input(struct bytes data, int *fd, struct errmsg *msg)
{
    const int made = file_in_memory("skep", data);
    if (made < 0) {
        return file_error(msg, "cannot create", "a file in memory");
    }
    *fd = made;
    return status_ok();
}

/* fds: standard input, output and error. The input is opened anew, for an offset of its own. */
static struct status spawn(struct child *c, const char *const *argv, const int fds[3],
                           struct errmsg *msg)
{
    AUTO_CLOSE int input = -1;
    if (fds[0] >= 0) {
        char path[40];
        (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fds[0]);
        input = open(path, O_RDONLY | O_CLOEXEC);
        if (input < 0) {
            return status_fail(msg, status_from_errno(errno), "cannot open the input of %.200s: %s",
                               argv[0], strerror(errno));
        }
    }
    const struct child_options files = {
        .fds = {input, fds[1], fds[2]}, .count = 3, .detached = c->detached};
    return child_spawn(argv[0], argv, &files, &c->pid, msg);
}

static struct status capture(struct child *c, const char *const *argv, int input, bool detached,
                             struct errmsg *msg)
{
    AUTO_CLOSE int output = -1;
    AUTO_CLOSE int errors = -1;
    child_close(c);
    TRY(child_input(bytes_of(nullptr, 0), &output, msg));
    TRY(child_input(bytes_of(nullptr, 0), &errors, msg));
    c->captured = true;
    c->detached = detached;
    TRY(spawn(c, argv, (const int[]){input, output, errors}, msg));
    c->files[0] = fd_steal(&output);
    c->files[1] = fd_steal(&errors);
    return status_ok();
}

struct status child_start(struct child *c, const char *const *argv, int input, struct errmsg *msg)
{
    return capture(c, argv, input, true, msg);
}

struct status child_start_attached(struct child *c, const char *const *argv, int input,
                                   struct errmsg *msg)
{
    return capture(c, argv, input, false, msg);
}

struct status child_start_visible(struct child *c, char *const *argv, int output,
                                  const char *variable, const char *value, struct errmsg *msg)
{
    child_close(c);
    if (setenv(variable, value, 1) != 0) {
        return status_of(STATUS_NOMEM);
    }
    (void)fflush(stdout);
    return spawn(c, (const char *const *)argv, (const int[]){-1, output, STDERR_FILENO}, msg);
}

static size_t size_of(int fd)
{
    struct stat st;
    return fstat(fd, &st) == 0 ? (size_t)st.st_size : 0;
}

static void text_read(struct child *c)
{
    size_t size = size_of(c->files[0]);
    size = size < CHILD_OUTPUT_BYTES_MAX ? size : CHILD_OUTPUT_BYTES_MAX;
    (void)mem_must(status_is_ok(buffer_reserve(&c->text, size + 1)) ? c : nullptr);
    ssize_t got = pread(c->files[0], c->text.data, size, 0);
    c->text.size = got > 0 ? (size_t)got : 0;
    c->text.data[c->text.size] = '\0';
}

static void said_read(struct child *c)
{
    char tail[SAID_BYTES + 1];
    size_t size = size_of(c->files[1]), from = size > SAID_BYTES ? size - SAID_BYTES : 0;
    ssize_t got = pread(c->files[1], tail, SAID_BYTES, (off_t)from);
    tail[got > 0 ? got : 0] = '\0';
    const char *start = tail, *first_end = strchr(tail, '\n');
    if (from > 0 && first_end != nullptr && first_end[1] != '\0') {
        start = first_end + 1;
    }
    size_t used = 0;
    while (*start != '\0' && used < sizeof c->said.text) {
        size_t length = strcspn(start, "\r\n");
        size_t prefix = strncmp(start, "skep: ", 6) == 0 ? 6 : 0;
        if (length > 0) {
            used += (size_t)snprintf(c->said.text + used, sizeof c->said.text - used, "%s%.*s",
                                     used == 0 ? "" : "; ", (int)(length - prefix), start + prefix);
        }
        start += length + strspn(start + length, "\r\n");
    }
}

static void ended(struct child *c, int outcome)
{
    c->pid = 0;
    c->code = WIFEXITED(outcome) ? WEXITSTATUS(outcome) : SIGNALED + WTERMSIG(outcome);
    if (c->captured) {
        text_read(c);
        said_read(c);
        (void)close(c->files[0]);
        (void)close(c->files[1]);
    }
    if (c->said.text[0] == '\0') {
        status_ignore(status_fail(&c->said, STATUS_FAILED, "%s %d",
                                  WIFEXITED(outcome) ? "exit code" : "ended by signal",
                                  WIFEXITED(outcome) ? c->code : WTERMSIG(outcome)));
    }
}

bool child_has_ended(struct child *c)
{
    if (c->pid == 0) {
        return true;
    }
    if (c->captured && size_of(c->files[0]) + size_of(c->files[1]) > CHILD_OUTPUT_BYTES_MAX) {
        (void)kill(c->pid, SIGKILL);
    }
    int outcome = W_EXITCODE(1, 0); /* stays if the child cannot be waited for */
    if (waitpid(c->pid, &outcome, WNOHANG) == 0) {
        return false;
    }
    ended(c, outcome);
    return true;
}

struct status child_finish(struct child *c, struct errmsg *msg)
{
    while (!child_has_ended(c)) {
        (void)poll(nullptr, 0, POLL_MS);
    }
    return c->code == 0 ? status_ok() : status_fail(msg, STATUS_FAILED, "%s", c->said.text);
}

struct status child_run(struct child *c, const char *const *argv, int input, struct errmsg *msg)
{
    TRY(child_start(c, argv, input, msg));
    return child_finish(c, msg);
}

void child_close(struct child *c)
{
    if (c->pid != 0) {
        int outcome = 0;
        /* sudo takes no signal from its user, and is left to end by itself. */
        const bool stays = kill(c->detached ? -c->pid : c->pid, SIGKILL) != 0 && errno == EPERM;
        (void)waitpid(c->pid, &outcome, stays ? WNOHANG : 0);
        ended(c, outcome);
    }
    if (c->text.data != nullptr) {
        mem_wipe(c->text.data, c->text.size);
    }
    buffer_close(&c->text);
    *c = (struct child){.pid = 0};
}
