#include "agent/cell/sentry/live_files.h"

#include "common/check.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <sys/inotify.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum {
    AGE_MS_MAX = 1000,
    HELD_MS = 5000,    /* top keeps its files open, and reads them every three seconds */
    SEARCH_MS = 60000, /* a search may wait for the reader of its output */
};

static int64_t now_ms(void)
{
    struct timespec now = {};
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static bool lease_take(const struct live_file *f)
{
    return fcntl(f->fd, F_SETLEASE, F_WRLCK) == 0;
}

bool live_files_open(struct live_files *l)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGIO);
    (void)sigprocmask(SIG_BLOCK, &signals, nullptr);
    for (size_t i = 0; i < MADE_FILES; i++) {
        struct live_file *f = &l->files[i];
        char path[32];
        (void)snprintf(path, sizeof path, "proc/%s", made_name(i));
        *f = (struct live_file){.fd = openat(l->directory_fd, path, O_WRONLY | O_CLOEXEC)};
        if (f->fd < 0 || fchmod(f->fd, 0444) != 0) {
            return false;
        }
        f->state = lease_take(f) ? LIVE_LEASED : LIVE_AWAKE;
    }
    l->watch_fd = -1;
    l->signal_fd = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
    return l->signal_fd >= 0;
}

static void file_refresh(struct live_file *f, struct made *m, size_t file)
{
    const bool is_whole = made_write(m, file, f->fd);
    if (f->state == LIVE_LEASED) {
        (void)fcntl(f->fd, F_SETLEASE, F_UNLCK);
    }
    f->state = is_whole && made_is_constant(file) ? LIVE_FINAL : LIVE_AWAKE;
    f->due_ms = now_ms() + AGE_MS_MAX;
}

static void file_wake(struct live_file *f, struct made *m, size_t file, int64_t wanted_ms)
{
    if (f->wanted_ms < wanted_ms) {
        f->wanted_ms = wanted_ms;
    }
    if (f->state == LIVE_LEASED || f->state == LIVE_WATCHED) {
        file_refresh(f, m, file);
    }
}

void live_files_wake(struct live_files *l, struct made *m, size_t file)
{
    CHECK(file < MADE_FILES);
    file_wake(&l->files[file], m, file, now_ms());
}

void live_files_wake_for_search(struct live_files *l, struct made *m)
{
    const int64_t until_ms = now_ms() + SEARCH_MS;
    for (size_t i = 0; i < MADE_FILES; i++) {
        file_wake(&l->files[i], m, i, until_ms);
    }
}

/* A user has few inotify instances, so only a cell that needs one takes one. */
static bool watch_add(struct live_files *l, const struct live_file *f)
{
    if (l->watch_fd < 0) {
        l->watch_fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    }
    char name[32]; /* The sentry's working directory is the host's /proc. */
    (void)snprintf(name, sizeof name, "self/fd/%d", f->fd);
    return inotify_add_watch(l->watch_fd, name,
                             IN_OPEN | IN_ACCESS | IN_CLOSE_NOWRITE | IN_ONESHOT) >= 0;
}

/* Lets an AWAKE file sleep if nobody has asked for it lately, and writes it otherwise. */
static void file_tick(struct live_files *l, struct made *m, size_t file)
{
    struct live_file *f = &l->files[file];
    const int64_t unwanted_ms = now_ms() - f->wanted_ms;
    if (unwanted_ms >= AGE_MS_MAX && lease_take(f)) {
        f->state = LIVE_LEASED;
        return;
    }
    const bool is_held_idle = unwanted_ms >= HELD_MS && errno == EAGAIN;
    file_refresh(f, m, file);
    if (!is_held_idle || f->state != LIVE_AWAKE || !watch_add(l, f)) {
        return;
    }
    /* The holder may have closed the file before the watch was there. */
    f->state = lease_take(f) ? LIVE_LEASED : LIVE_WATCHED;
}

static void opens_serve(struct live_files *l, struct made *m)
{
    struct signalfd_siginfo signal;
    (void)!read(l->signal_fd, &signal, sizeof signal);
    for (size_t i = 0; i < MADE_FILES; i++) {
        const struct live_file *f = &l->files[i];
        if (f->state == LIVE_LEASED && fcntl(f->fd, F_GETLEASE) != F_WRLCK) {
            live_files_wake(l, m, i);
        }
    }
}

static void uses_serve(struct live_files *l, struct made *m)
{
    char events[2 * MADE_FILES * sizeof(struct inotify_event)]; /* a use, and the watch's end */
    (void)!read(l->watch_fd, events, sizeof events);
    for (size_t i = 0; i < MADE_FILES; i++) {
        if (l->files[i].state == LIVE_WATCHED) {
            live_files_wake(l, m, i);
        }
    }
}

/* Returns the time until the next tick, or -1 if all files sleep. */
static int ticks_serve(struct live_files *l, struct made *m)
{
    int wait_ms = -1;
    for (size_t i = 0; i < MADE_FILES; i++) {
        const struct live_file *f = &l->files[i];
        if (f->state == LIVE_AWAKE && f->due_ms <= now_ms()) {
            file_tick(l, m, i);
        }
        if (f->state != LIVE_AWAKE) {
            continue;
        }
        const int64_t left_ms = f->due_ms - now_ms();
        if (wait_ms < 0 || left_ms < wait_ms) {
            wait_ms = left_ms > 0 ? (int)left_ms : 0;
        }
    }
    return wait_ms;
}

bool live_files_serve_until(struct live_files *l, struct made *m, int fd)
{
    for (;;) {
        const int wait_ms = ticks_serve(l, m);
        struct pollfd polls[] = {{.fd = fd, .events = POLLIN},
                                 {.fd = l->signal_fd, .events = POLLIN},
                                 {.fd = l->watch_fd, .events = POLLIN}};
        if (poll(polls, countof(polls), wait_ms) < 0 && errno != EINTR) {
            return false;
        }
        if (polls[1].revents != 0) {
            opens_serve(l, m);
        }
        if (polls[2].revents != 0) {
            uses_serve(l, m);
        }
        if (polls[0].revents != 0) {
            return true;
        }
    }
}
