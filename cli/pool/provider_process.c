#include "cli/pool/provider_process.h"

#include "cli/common/child.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

enum { READ_BYTES = 16 << 10 };

static bool is_program(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && S_ISREG(st.st_mode) && access(path, X_OK) == 0;
}

struct status provider_process_check(const char *program, struct errmsg *msg)
{
    if (strchr(program, '/') != nullptr) {
        return is_program(program)
                   ? status_ok()
                   : status_fail(msg, STATUS_NOT_FOUND, "%.300s: not an executable file", program);
    }
    const char *at = getenv("PATH");
    for (at = at != nullptr ? at : "/bin:/usr/bin"; *at != '\0'; at += *at == ':') {
        char path[PATH_MAX];
        int size = (int)strcspn(at, ":");
        (void)snprintf(path, sizeof path, "%.*s%s%s", size, at, size > 0 ? "/" : "", program);
        if (is_program(path)) {
            return status_ok();
        }
        at += size;
    }
    return status_fail(msg, STATUS_NOT_FOUND, "%.300s: no such program on the PATH", program);
}

static struct status start_failed(const char *program, int error, struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(error), "cannot start %.100s: %s", program,
                       strerror(error));
}

struct status provider_process_start(struct provider_process *p, char *const *argv,
                                     struct bytes request, uint64_t now_ms, struct errmsg *msg)
{
    /* A file in memory, since writing to a pipe would wait for a program that does not read. */
    AUTO_CLOSE int input = -1;
    TRY(child_input(request, &input, msg));
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return start_failed(argv[0], errno, msg);
    }
    AUTO_CLOSE int from = ends[0];
    AUTO_CLOSE int to = ends[1];
    pid_t pid = 0;
    if (fcntl(from, F_SETFL, O_NONBLOCK) != 0) {
        return start_failed(argv[0], errno, msg);
    }
    const struct child_options files = {
        .fds = {input, to, STDERR_FILENO}, .count = 3, .only = true, .detached = true};
    TRY(child_spawn(argv[0], (const char *const *)argv, &files, &pid, msg));
    *p = (struct provider_process){
        .pid = pid, .fd = fd_steal(&from), .deadline_ms = now_ms + PROVIDER_RUN_MS_MAX};
    return status_ok();
}

static void output_close(struct provider_process *p)
{
    cleanup_close(&p->fd);
    p->fd = -1;
}

static struct status output_read(struct provider_process *p, struct errmsg *msg)
{
    while (p->fd >= 0) {
        char piece[READ_BYTES];
        ssize_t got = read(p->fd, piece, sizeof piece);
        if (got < 0 && (errno == EAGAIN || errno == EINTR)) {
            break;
        }
        if (got <= 0) {
            output_close(p);
        } else if (p->output.size + (size_t)got > PROVIDER_ANSWER_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "it wrote more than %d MiB",
                               PROVIDER_ANSWER_BYTES_MAX >> 20);
        } else if (!status_is_ok(buffer_append(&p->output, piece, (size_t)got))) {
            return status_fail(msg, STATUS_NOMEM, "no memory for its output");
        }
    }
    return status_ok();
}

bool provider_process_step(struct provider_process *p, uint64_t now_ms)
{
    /* First the end, then the output: whatever the program wrote is in the pipe by then. */
    if (p->pid != 0 && waitpid(p->pid, &p->wait_status, WNOHANG) != 0) {
        p->pid = 0;
    }
    struct status s = output_read(p, &p->killed);
    if (status_is_ok(s) && p->pid != 0 && now_ms >= p->deadline_ms) {
        s = status_fail(&p->killed, STATUS_TIMEOUT, "it ran for more than %d s",
                        PROVIDER_RUN_MS_MAX / 1000);
    }
    if (!status_is_ok(s) && p->pid != 0) {
        (void)kill(-p->pid, SIGKILL);
    }
    if (!status_is_ok(s) || p->pid == 0) {
        output_close(p);
    }
    return p->pid == 0;
}

struct status provider_process_answer(const struct provider_process *p, enum provider_action action,
                                      struct arena *a, struct provider_answer *out,
                                      struct errmsg *msg)
{
    if (p->killed.text[0] != '\0') {
        return status_fail(msg, STATUS_LIMIT, "the provider was killed: %s", p->killed.text);
    }
    struct provider_answer answer;
    struct status s =
        provider_answer_decode(bytes_of(p->output.data, p->output.size), action, a, &answer, msg);
    /* A program that failed may explain why, but its claim of success does not count. */
    if (p->wait_status != 0 && (!status_is_ok(s) || answer.error[0] == '\0')) {
        bool exited = WIFEXITED(p->wait_status);
        return status_fail(msg, STATUS_FAILED, "the provider %s %d; see the log of skep pool run",
                           exited ? "exited with code" : "was ended by signal",
                           exited ? WEXITSTATUS(p->wait_status) : WTERMSIG(p->wait_status));
    }
    if (!status_is_ok(s)) {
        return status_prefix(msg, s, "the provider's answer");
    }
    *out = answer;
    return status_ok();
}

void provider_process_close(struct provider_process *p)
{
    if (p->pid != 0) {
        (void)kill(-p->pid, SIGKILL);
        (void)waitpid(p->pid, nullptr, 0);
        p->pid = 0;
    }
    output_close(p);
    buffer_close(&p->output);
}
