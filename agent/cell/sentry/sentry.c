#include "agent/cell/sentry/sentry.h"

#include "agent/cell/common/cell.h"
#include "agent/cell/common/fd_packet.h"
#include "agent/cell/filter/filter.h"
#include "agent/cell/filter/requests.h"
#include "agent/cell/sentry/calls.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    DESCRIPTORS_MAX = 256,
    FIRST_FREE_FD = 3,
    NEEDED_FDS = 3,
    NOTICE_BYTES_MAX = 1024, /* of the kernel's structures, which may grow */
    LOOK_MS = 50,            /* between two looks at signals for threads that wait */
    HELPER_END = SIGUSR1,    /* ends a helper that has not done its call yet */
};

const char *sentry_step_name(enum sentry_step step)
{
    static const char *const names[SENTRY_STEPS_COUNT_] = {
        [SENTRY_STEP_LISTENER] = "take the notification descriptor",
        [SENTRY_STEP_NAMESPACES] = "enter the cell's namespaces",
        [SENTRY_STEP_IDENTITY] = "become the cell's user",
        [SENTRY_STEP_PRIVILEGES] = "drop privileges",
        [SENTRY_STEP_FILTER] = "install its own filter",
        [SENTRY_STEP_SERVE] = "receive notifications",
    };
    return step < SENTRY_STEPS_COUNT_ ? names[step] : "?";
}

/* ---- Answers ---- */

static void send_value(const struct sentry *s, uint64_t id, int64_t value)
{
    struct seccomp_notif_resp response = {
        .id = id,
        .val = value >= 0 ? value : 0,
        .error = value < 0 ? (int)value : 0,
    };
    /* ENOENT: whoever asked has been killed. */
    (void)ioctl(s->listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

void sentry_answer(struct sentry *s, uint64_t id, struct answer a)
{
    if (a.later) {
        return;
    }
    if (a.go_on) {
        struct seccomp_notif_resp response = {.id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        (void)ioctl(s->listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
        return;
    }
    if (a.fd < 0) {
        send_value(s, id, a.value);
        return;
    }
    struct seccomp_notif_addfd add = {
        .id = id,
        .flags = a.fd_empties ? 0 : SECCOMP_ADDFD_FLAG_SEND,
        .srcfd = (uint32_t)a.fd,
        .newfd_flags = a.fd_cloexec ? O_CLOEXEC : 0,
    };
    /* EMFILE is the process's own limit. */
    int number = ioctl(s->listener, SECCOMP_IOCTL_NOTIF_ADDFD, &add);
    if (number < 0 && errno != ENOENT) {
        send_value(s, id, -errno);
    } else if (number >= 0 && a.fd_empties) {
        (void)!ftruncate(a.fd, 0);
        send_value(s, id, number);
    }
    (void)close(a.fd);
}

/* ---- Calls that take time ---- */

static bool is_waiting(const struct sentry *s, uint64_t id)
{
    return ioctl(s->listener, SECCOMP_IOCTL_NOTIF_ID_VALID, &id) == 0;
}

static void wait_end(struct sentry *s, size_t at)
{
    (void)close(s->waits[at].fd);
    s->waits[at] = s->waits[--s->waits_count];
}

struct answer sentry_wait(struct sentry *s, const struct wait *w)
{
    for (size_t i = s->waits_count; s->waits_count == SENTRY_WAITS_MAX && i > 0; i--) {
        if (!is_waiting(s, s->waits[i - 1].id)) {
            wait_end(s, i - 1);
        }
    }
    if (s->waits_count == SENTRY_WAITS_MAX) {
        (void)close(w->fd);
        return refuse(s, SYS_connect, ENOBUFS, "too many are waiting");
    }
    s->waits[s->waits_count++] = *w;
    return answer_later();
}

/* A signal that the thread would take now: outside, it would end its wait. */
static void interrupt(struct sentry *s, uint64_t id, pid_t tid, uint64_t at, int error)
{
    restart_leave(s, tid, at);
    send_value(s, id, error);
}

static void waits_go_on(struct sentry *s, bool look)
{
    for (size_t i = s->waits_count; i > 0; i--) {
        const struct wait *w = &s->waits[i - 1];
        int result = 0;
        if (wait_step(w, &result)) {
            send_value(s, w->id, result);
            wait_end(s, i - 1);
        } else if (look && guest_has_signal(&w->guest)) {
            /* One with a time limit is not made again, which would begin a new one (signal(7)). */
            interrupt(s, w->id, w->guest.tid, w->at,
                      w->until_ms == INT64_MAX ? -ANSWER_INTERRUPTED : -EINTR);
            wait_end(s, i - 1);
        } else if (!is_waiting(s, w->id)) {
            wait_end(s, i - 1);
        }
    }
}

/* Ends a helper before anything else is done: a named pipe has no reader then. One that has done
 * its call answers first. */
static void helper_end(const struct helper *h)
{
    siginfo_t info = {0};
    (void)syscall(SYS_pidfd_send_signal, h->pidfd, HELPER_END, NULL, 0);
    (void)waitid(P_PIDFD, (id_t)h->pidfd, &info, WEXITED);
}

static void helpers_reap(struct sentry *s, bool look)
{
    for (size_t i = s->helpers_count; i > 0; i--) {
        struct helper *h = &s->helpers[i - 1];
        siginfo_t info = {0};
        bool waits = is_waiting(s, h->id);
        bool ends = !waits || (look && !h->sends && guest_has_signal(&h->guest));
        if (ends) {
            helper_end(h);
        }
        if (ends && waits && is_waiting(s, h->id)) {
            interrupt(s, h->id, h->guest.tid, h->at, -ANSWER_INTERRUPTED);
        }
        if (ends ||
            (waitid(P_PIDFD, (id_t)h->pidfd, &info, WEXITED | WNOHANG) == 0 && info.si_pid != 0)) {
            (void)close(h->pidfd);
            *h = s->helpers[--s->helpers_count];
        }
    }
}

static void help(struct sentry *s, const struct call *c, handler *run, pid_t parent)
{
    for (size_t i = 0; i < s->waits_count; i++) {
        (void)close(s->waits[i].fd); /* Whoever closes its own sees it closed. */
    }
    if (prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) == 0 && getppid() == parent) {
        sigset_t end;
        struct answer a = run(s, c);
        /* From here on nobody waits for it any more, as the kernel sees it; but a descriptor that
         * is on its way would be lost with the helper, and the call answer 0. */
        (void)sigemptyset(&end);
        (void)sigaddset(&end, HELPER_END);
        (void)sigprocmask(SIG_BLOCK, &end, NULL);
        sentry_answer(s, c->id, a);
    }
    _exit(0);
}

struct answer sentry_help(struct sentry *s, const struct call *c, handler *run)
{
    helpers_reap(s, false);
    if (s->helpers_count == SENTRY_HELPERS_MAX) {
        return refuse(s, c->number, EAGAIN, "too many are waiting");
    }
    if (s->interruptible) {
        restart_leave(s, c->guest.tid, c->at);
    }
    pid_t parent = getpid();
    int pidfd = -1;
    long pid = syscall(SYS_clone, REQUEST_CLONE_HELPER, NULL, &pidfd, NULL, 0);
    if (pid < 0) {
        return answer(-EAGAIN);
    }
    if (pid == 0) {
        help(s, c, run, parent);
    }
    s->helpers[s->helpers_count++] = (struct helper){.id = c->id,
                                                     .guest = c->guest,
                                                     .at = c->at,
                                                     .pidfd = pidfd,
                                                     .sends = c->number == SYS_sendto};
    return answer_later();
}

/* ---- The loop ---- */

int64_t sentry_clock_ms(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Waits until there is a notification; meanwhile connections go on, and signals are looked for. */
static void await(struct sentry *s)
{
    while (s->waits_count > 0 || s->helpers_count > 0) {
        struct pollfd polls[1 + SENTRY_WAITS_MAX];
        int64_t next_ms = s->look_at_ms;
        polls[0] = (struct pollfd){.fd = s->listener, .events = POLLIN};
        for (size_t i = 0; i < s->waits_count; i++) {
            const struct wait *w = &s->waits[i];
            polls[i + 1] = (struct pollfd){.fd = w->fd, .events = POLLOUT};
            next_ms = w->until_ms < next_ms ? w->until_ms : next_ms;
        }
        int64_t left_ms = next_ms - sentry_clock_ms();
        int ready = poll(polls, (nfds_t)s->waits_count + 1, left_ms > 0 ? (int)left_ms : 0);
        if (ready < 0 && errno != EINTR) {
            _exit(SENTRY_EXIT_STEP + SENTRY_STEP_SERVE);
        }
        bool look = sentry_clock_ms() >= s->look_at_ms;
        waits_go_on(s, look);
        if (look) {
            helpers_reap(s, true);
            s->look_at_ms = sentry_clock_ms() + LOOK_MS;
        }
        if (ready > 0 && polls[0].revents != 0) {
            return;
        }
    }
}

/* The last process of the cell has ended. Asking on would be answered at once, for ever: skep-cell
 * needs the processor to notice. */
static bool is_over(const struct sentry *s)
{
    struct pollfd listener = {.fd = s->listener};
    return poll(&listener, 1, 0) == 1 && (listener.revents & POLLHUP) != 0;
}

static void serve(struct sentry *s)
{
    union {
        struct seccomp_notif notice;
        uint8_t room[NOTICE_BYTES_MAX];
    } in;
    for (;;) {
        await(s);
        memset(&in, 0, sizeof in.notice);
        if (ioctl(s->listener, SECCOMP_IOCTL_NOTIF_RECV, &in.notice) != 0) {
            if (errno == ENOENT && is_over(s)) {
                _exit(0);
            }
            if (errno == EINTR || errno == ENOENT) {
                continue; /* ENOENT: whoever asked has been killed. */
            }
            _exit(SENTRY_EXIT_STEP + SENTRY_STEP_SERVE);
        }
        uint64_t arguments[6];
        for (size_t i = 0; i < 6; i++) {
            arguments[i] = in.notice.data.args[i];
        }
        const struct call c = {
            .id = in.notice.id,
            .guest = {.proc_fd = s->proc_fd,
                      .tid = (pid_t)in.notice.pid,
                      .made = &s->made,
                      .secrets_watched = s->secrets_watched,
                      .may_have_left = s->interruptible,
                      .listener = s->listener,
                      .call = in.notice.id},
            .number = in.notice.data.nr,
            .a = arguments,
            .at = in.notice.data.instruction_pointer,
        };
        helpers_reap(s, false);
        if (c.number != SYS_rt_sigreturn) {
            restart_forget(s, c.guest.tid, c.at);
        }
        if (s->interruptible && interruptible_passes(&c)) {
            sentry_answer(s, c.id, answer_go_on());
            continue;
        }
        handler *run = call_handler(c.number);
        sentry_answer(s, c.id, run != NULL && c.guest.tid > 0 ? run(s, &c) : call_refuse(s, &c));
    }
}

/* ---- The beginning ---- */

static void step_check(enum sentry_step step, bool good)
{
    if (!good) {
        (void)fprintf(stderr, "skep-cell: sentry: %s: %s\n", sentry_step_name(step),
                      strerror(errno));
        _exit(SENTRY_EXIT_STEP + (int)step);
    }
}

static int listener_take(int socket_fd, struct sentry_cell *cell)
{
    struct fd_packet packet;
    bool good =
        fd_packet_receive(socket_fd, cell, sizeof *cell, 0, &packet) == (ssize_t)sizeof *cell &&
        packet.fds_count == 1;
    if (!good) {
        fd_packet_close(&packet);
    }
    return good ? packet.fds[0] : -1;
}

/* Only what is served with stays open. */
static bool descriptors_keep(struct sentry *s)
{
    int *kept[] = {&s->listener, &s->proc_fd, &s->log_fd, &s->made.memory_fd, &s->made.cpu_fd};
    size_t count = NEEDED_FDS;
    for (size_t i = NEEDED_FDS; i < sizeof kept / sizeof kept[0]; i++) {
        if (*kept[i] >= 0) { /* There may be no control group, or not with that controller. */
            kept[count++] = kept[i];
        }
    }
    for (size_t i = 0; i < count; i++) {
        *kept[i] = fcntl(*kept[i], F_DUPFD_CLOEXEC, DESCRIPTORS_MAX);
        if (*kept[i] < 0) {
            return false;
        }
    }
    if (close_range(FIRST_FREE_FD, DESCRIPTORS_MAX - 1, 0) != 0) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        *kept[i] = fcntl(*kept[i], F_DUPFD_CLOEXEC, FIRST_FREE_FD);
        if (*kept[i] < 0) {
            return false;
        }
    }
    return close_range(DESCRIPTORS_MAX, ~0U, 0) == 0;
}

/* The one right that stays: to read and write memory and descriptors of the cell's processes, which
 * are in the user namespace that it holds for. */
static bool privileges_drop(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[2] = {{0}};
    const uint32_t kept = 1U << CAP_SYS_PTRACE;
    data[0].permitted = kept;
    data[0].effective = kept;
    struct rlimit files = {.rlim_cur = DESCRIPTORS_MAX, .rlim_max = DESCRIPTORS_MAX};
    for (unsigned long cap = 0; cap < 64 && prctl(PR_CAPBSET_DROP, cap, 0, 0, 0) == 0;) {
        cap++;
    }
    return prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0) == 0 &&
           syscall(SYS_capset, &header, data) == 0 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0 && setrlimit(RLIMIT_NOFILE, &files) == 0;
}

static bool identity_take(void)
{
    return setresgid(CELL_INSIDE_UID, CELL_INSIDE_UID, CELL_INSIDE_UID) == 0 &&
           setresuid(CELL_INSIDE_UID, CELL_INSIDE_UID, CELL_INSIDE_UID) == 0;
}

static bool filter_enter(const struct filter *f)
{
    struct sock_fprog program = {
        .len = f->size,
        .filter = (struct sock_filter *)(uintptr_t)f->code,
    };
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &program) == 0;
}

/* All memory files are on one file system, which only the kernel mounts. */
static bool memory_device_find(struct sentry *s)
{
    struct stat st;
    int fd = memfd_create("device", MFD_CLOEXEC);
    bool found = fd >= 0 && fstat(fd, &st) == 0;
    if (found) {
        s->memory_device = st.st_dev;
    }
    (void)close(fd);
    return found;
}

/* Takes the listener from the socket that stands in its place, and fits to the kind of the cell.
 * Until the socket ends process 1 still is in this memory, on its way to its exec: nothing here may
 * fail and go on, since there is one errno. */
static void listener_await(struct sentry *s, struct bytes shared)
{
    int socket_fd = s->listener;
    char none = 0;
    struct sentry_cell cell = {.kind = SENTRY_PLAIN};
    s->listener = listener_take(socket_fd, &cell);
    if (s->listener < 0) {
        _exit(0); /* Process 1 has ended. */
    }
    s->kind = cell.kind;
    s->secrets_watched = cell.secrets_watched;
    s->interruptible = cell.interruptible;
    s->made.restored = cell.kind == SENTRY_RESTORED;
    s->made.gpu = cell.gpu;
    memcpy(s->made.host, cell.host, sizeof cell.host);
    made_limit(&s->made, cell.memory_bytes, cell.cpu_millis);
    step_check(SENTRY_STEP_SERVE, s->kind != SENTRY_RESTORED || memory_device_find(s));
    step_check(SENTRY_STEP_FILTER, filter_enter(filter_of_sentry(s->kind == SENTRY_RESTORED)));
    (void)!read(socket_fd, &none, 1);
    (void)close(socket_fd);
    (void)munmap((void *)(uintptr_t)shared.data, shared.size); /* The program's words. */
}

void sentry_run(const struct sentry_start *start)
{
    static struct sentry s;
    pid_t parent = getppid();
    s = (struct sentry){.proc_fd = start->proc_fd, .log_fd = start->log_fd};
    made_begin(&s.made, start->memory_fd, start->cpu_fd);
    step_check(SENTRY_STEP_LISTENER, prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) == 0);
    char root = 0;
    if (read(start->socket_fd, &root, 1) != 1) {
        _exit(0); /* Process 1 has ended before its walls stood; skep-cell tells why. */
    }
    if (start->drop_groups) {
        step_check(SENTRY_STEP_IDENTITY, setgroups(0, NULL) == 0);
    }
    step_check(SENTRY_STEP_NAMESPACES, setns(start->user_fd, CLONE_NEWUSER) == 0 &&
                                           setns(start->mount_fd, CLONE_NEWNS) == 0);
    struct stat proc;
    step_check(SENTRY_STEP_NAMESPACES, stat("/proc", &proc) == 0);
    s.proc_device = proc.st_dev;
    step_check(SENTRY_STEP_IDENTITY, identity_take());
    s.listener = start->socket_fd; /* In whose place it comes. */
    step_check(SENTRY_STEP_PRIVILEGES, descriptors_keep(&s) && privileges_drop());
    /* The change of user has cleared it. */
    step_check(SENTRY_STEP_PRIVILEGES,
               prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) == 0 && getppid() == parent);
    (void)umask(0);
    (void)!write(s.listener, &root, 1); /* Process 1 goes on, if it is there. */
    listener_await(&s, start->shared);
    uint64_t flags = SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP;
    /* Kernels before 6.6: without. */
    (void)ioctl(s.listener, SECCOMP_IOCTL_NOTIF_SET_FLAGS, flags);
    serve(&s);
    _exit(0);
}
