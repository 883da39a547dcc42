#include "agent/runners/http/hook.h"

#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { READ_BYTES = 1 << 20 }; /* all that a pipe holds: 16 pages of at most 64 KiB */

void hook_take(struct hook *h, const char *name, const char *prefix)
{
    *h = (struct hook){.name = name, .output_fd = -1};
    for (unsigned i = 0; i < MANIFEST_HOOK_WORDS_MAX; i++) {
        char variable[MANIFEST_ENV_KEY_BYTES_MAX + 1];
        (void)snprintf(variable, sizeof variable, "%s%u", prefix, i);
        /* The text is in the environment that the kernel has passed, so it outlasts unsetenv. */
        h->words[i] = getenv(variable);
        if (h->words[i] == nullptr) {
            return;
        }
        (void)unsetenv(variable);
    }
}

bool hook_exists(const struct hook *h)
{
    return h->words[0] != nullptr;
}

struct status hook_start(struct hook *h, struct backend *b, struct errmsg *msg)
{
    CHECK(hook_exists(h));
    CHECK(h->output_fd < 0);
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return status_fail(msg, STATUS_IO, "%s: pipe: %s", h->name, strerror(errno));
    }
    AUTO_CLOSE int read_fd = ends[0];
    AUTO_CLOSE int write_fd = ends[1];
    (void)fcntl(read_fd, F_SETFL, O_NONBLOCK);
    TRY(status_prefix(msg, backend_command_start(b, h->words, write_fd, msg), "%s", h->name));
    h->output_fd = fd_steal(&read_fd);
    return status_ok();
}

static void line_add(struct hook *h, char byte)
{
    if (byte == '\n' || byte == '\r') {
        h->line_ended = true;
        return;
    }
    if (h->line_ended) {
        h->line_ended = false;
        h->line_bytes = 0;
    }
    if (h->line_bytes < sizeof h->line) {
        h->line[h->line_bytes] = byte;
    }
    h->line_bytes++;
}

bool hook_read(struct hook *h)
{
    static char data[READ_BYTES];
    const ssize_t size = read(h->output_fd, data, sizeof data);
    if (size < 0) {
        return errno == EAGAIN || errno == EINTR;
    }
    for (ssize_t i = 0; i < size; i++) {
        line_add(h, data[i]);
    }
    (void)fwrite(data, 1, (size_t)size, stderr);
    return size > 0;
}

bool hook_result(struct hook *h, const struct backend *b, char why[HOOK_TEXT_BYTES])
{
    CHECK(b->command.exited);
    if (h->output_fd >= 0) {
        (void)hook_read(h);
    }
    const int status = b->command.wait_status;
    if (status == 0) {
        return true;
    }
    int used;
    if (WIFSIGNALED(status)) {
        used =
            snprintf(why, HOOK_TEXT_BYTES, "%s was killed by signal %d", h->name, WTERMSIG(status));
    } else {
        used =
            snprintf(why, HOOK_TEXT_BYTES, "%s exited with code %d", h->name, WEXITSTATUS(status));
    }
    /* A line that was cut is not quoted: it could end in a part of a secret. */
    if (h->line_bytes > 0 && h->line_bytes <= sizeof h->line) {
        (void)snprintf(why + used, HOOK_TEXT_BYTES - (size_t)used, ": %.*s", (int)h->line_bytes,
                       h->line);
    }
    return false;
}

void hook_close(struct hook *h)
{
    cleanup_close(&h->output_fd);
    h->output_fd = -1;
}
