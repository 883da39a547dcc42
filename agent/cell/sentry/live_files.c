#include "agent/cell/sentry/live_files.h"

#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <time.h>

enum { RETRY_MS = 1000 };

#define DRAFT "draft"

static int64_t now_ms(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int file_create(const struct live_files *l, const char *name)
{
    return openat(l->directory_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0444);
}

bool live_files_open(struct live_files *l)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGIO);
    (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    l->retry_at_ms = INT64_MAX;
    for (size_t i = 0; i < MADE_FILES; i++) {
        AUTO_CLOSE int fd = file_create(l, made_name(i));
        if (fd < 0) {
            return false;
        }
        l->leases[i] = fcntl(fd, F_SETLEASE, F_WRLCK) == 0 ? fd_steal(&fd) : -1;
        l->retry_at_ms = l->leases[i] < 0 ? 0 : l->retry_at_ms;
    }
    l->signal_fd = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
    return l->signal_fd >= 0;
}

/* Puts a new file at the name. Returns its lease, or -1. */
static int file_renew(const struct live_files *l, struct made *m, size_t file)
{
    AUTO_CLOSE int fd = file_create(l, DRAFT);
    const bool leased = fd >= 0 && fcntl(fd, F_SETLEASE, F_WRLCK) == 0;
    if (fd < 0 || !(leased || made_write(m, file, fd)) ||
        renameat(l->directory_fd, DRAFT, l->directory_fd, made_name(file)) != 0) {
        /* The sentry may not call unlink. */
        (void)renameat(l->directory_fd, DRAFT, l->directory_fd, "discarded");
        return -1;
    }
    return leased ? fd_steal(&fd) : -1;
}

static void files_serve(struct live_files *l, struct made *m)
{
    struct signalfd_siginfo signal;
    (void)!read(l->signal_fd, &signal, sizeof signal);
    l->retry_at_ms = INT64_MAX;
    for (size_t i = 0; i < MADE_FILES; i++) {
        const int old = l->leases[i];
        if (old >= 0 && fcntl(old, F_GETLEASE) == F_WRLCK) {
            continue;
        }
        l->leases[i] = file_renew(l, m, i);
        if (old >= 0) {
            (void)made_write(m, i, old);
            (void)fcntl(old, F_SETLEASE, F_UNLCK); /* A helper may have the descriptor too. */
            (void)close(old);
        }
        if (l->leases[i] < 0) {
            l->retry_at_ms = now_ms() + RETRY_MS;
        }
    }
}

bool live_files_serve_until(struct live_files *l, struct made *m, int fd)
{
    struct pollfd polls[] = {{.fd = fd, .events = POLLIN}, {.fd = l->signal_fd, .events = POLLIN}};
    for (;;) {
        if (polls[1].revents != 0 || now_ms() >= l->retry_at_ms) {
            files_serve(l, m);
        }
        if (polls[0].revents != 0) {
            return true;
        }
        if (poll(polls, 2, l->retry_at_ms == INT64_MAX ? -1 : RETRY_MS) < 0 && errno != EINTR) {
            return false;
        }
    }
}
