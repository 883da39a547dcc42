/* What a program sees of system calls: the same lines outside and in a cell (same_test.c). One
 * group of them per run, named by the first argument; the second is an empty folder. */
#include "agent/cell/filter/arch.h"
#include "tests/lib/raw_open.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/openat2.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/sem.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static void say(const char *what, long result)
{
    printf("%s: %s\n", what, result >= 0 ? "done" : strerrorname_np(errno));
    (void)fflush(stdout);
}

static void make(const char *path, const char *text)
{
    int fd = open(path, O_CREAT | O_WRONLY | O_TRUNC, 0600);
    (void)write(fd, text, strlen(text));
    (void)close(fd);
}

static long size_of(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 ? (long)st.st_size : -1;
}

/* ---- Signals whose handlers have no SA_RESTART ---- */

static volatile sig_atomic_t signals;

static void on_signal(int)
{
    signals++;
}

static void handle(int number, int flags)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = flags};
    (void)sigaction(number, &action, nullptr);
}

/* us: 0 ends it. */
static void tick(long us)
{
    const struct itimerval every = {{0, us}, {0, us}};
    (void)setitimer(ITIMER_REAL, &every, nullptr);
}

static timer_t timers[2];

/* One signal each, and the second one may find the first one's handler. */
static void arm(unsigned turn)
{
    const long first = 100 + turn * 37 % 700;
    const long us[2] = {first, first + turn % 17};
    for (int i = 0; i < 2; i++) {
        const struct itimerspec once = {.it_value.tv_nsec = us[i] * 1000};
        (void)timer_settime(timers[i], 0, &once, nullptr);
    }
}

static long do_stat(void)
{
    struct stat st;
    return stat("file", &st);
}

static long do_access(void)
{
    return access("file", R_OK);
}

static long do_readlink(void)
{
    char text[16];
    return readlink("link", text, sizeof text);
}

static long do_open(void)
{
    int fd = open("file", O_RDONLY);
    return fd < 0 ? -1 : close(fd);
}

static long do_make(void)
{
    int fd = open("new", O_CREAT | O_EXCL | O_WRONLY, 0600);
    return fd < 0 || close(fd) != 0 ? -1 : unlink("new");
}

static long do_folder(void)
{
    return mkdir("folder", 0700) != 0 || rename("folder", "other") != 0 ? -1 : rmdir("other");
}

static long do_links(void)
{
    return link("file", "second") != 0 || unlink("second") != 0 || symlink("x", "third") != 0
               ? -1
               : unlink("third");
}

static long do_change(void)
{
    return chmod("file", 0600) != 0 || truncate("file", 4) != 0 ? -1 : utimes("file", nullptr);
}

static long do_statfs(void)
{
    struct statfs st;
    return statfs(".", &st);
}

static long do_bind(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    int result = bind(fd, (const struct sockaddr *)&at, sizeof at);
    int error = errno;
    (void)close(fd);
    errno = error;
    return result;
}

/* The number is in a register, as in the open and connect of glibc 2.41. */
static long do_indirect(void)
{
    const struct sockaddr none = {.sa_family = AF_UNSPEC};
    int fd = (int)syscall(SYS_openat, AT_FDCWD, "file", O_RDONLY);
    fd = fd < 0 || close(fd) != 0 ? -1 : socket(AF_INET, SOCK_DGRAM, 0);
    return fd < 0 || syscall(SYS_connect, fd, &none, sizeof none) != 0 ? -1 : close(fd);
}

static long do_indirect_proc(void)
{
    int fd = (int)syscall(SYS_openat, AT_FDCWD, "/proc/uptime", O_RDONLY, 0);
    fd = fd < 0 || close(fd) != 0 ? -1 : (int)raw_open("/proc/uptime", O_RDONLY);
    return fd < 0 ? -1 : close(fd);
}

static long do_linger(void)
{
    const struct linger reset = {.l_onoff = 1};
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    const int result = setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    return close(fd) != 0 ? -1 : result;
}

static long do_resources(void)
{
    struct sysinfo info;
    cpu_set_t cpus;
    return sysinfo(&info) != 0 ? -1 : sched_getaffinity(0, sizeof cpus, &cpus);
}

static long do_watch(void)
{
    static int fd = -1;
    fd = fd < 0 ? inotify_init() : fd;
    const int watch = inotify_add_watch(fd, "file", IN_MODIFY | IN_MASK_CREATE);
    return watch < 0 ? -1 : inotify_rm_watch(fd, watch);
}

static volatile bool busy_ends;

static void *busy(void *)
{
    sigset_t all;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, nullptr);
    while (!busy_ends) {
        (void)do_resources();
    }
    return nullptr;
}

/* Where the sentry cannot repeat a call, the calls that wait for the sentry may end with EINTR. */
static bool may_be_interrupted(long (*call)(void))
{
    return !ARCH_RESTARTS_CALLS && (call == do_resources || call == do_watch ||
                                    call == do_indirect_proc || call == do_linger);
}

static void group_signals(void)
{
    static const struct {
        const char *name;
        long (*call)(void);
    } calls[] = {
        {"stat", do_stat},         {"access", do_access},
        {"readlink", do_readlink}, {"open", do_open},
        {"make", do_make},         {"folders", do_folder},
        {"links", do_links},       {"change", do_change},
        {"statfs", do_statfs},     {"bind", do_bind},
        {"indirect", do_indirect}, {"resources", do_resources},
        {"watch", do_watch},       {"indirect proc", do_indirect_proc},
        {"linger", do_linger},
    };
    static const int numbers[2] = {SIGALRM, SIGUSR1};
    pthread_t other;
    make("file", "text");
    (void)symlink("file", "link");
    for (int i = 0; i < 2; i++) {
        struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = numbers[i]};
        handle(numbers[i], 0);
        (void)timer_create(CLOCK_MONOTONIC, &event, &timers[i]);
    }
    (void)pthread_create(&other, nullptr, busy, nullptr); /* The sentry has others to serve. */
    for (size_t i = 0; i < countof(calls); i++) {
        long result = 0;
        for (unsigned turn = 0; turn < 200 && result >= 0; turn++) {
            signals = 0;
            arm(turn);
            while (signals == 0 && result >= 0) {
                result = calls[i].call();
                if (result < 0 && errno == EINTR && may_be_interrupted(calls[i].call)) {
                    result = 0;
                }
            }
        }
        say(calls[i].name, result);
    }
    busy_ends = true;
    (void)pthread_join(other, nullptr);
}

/* Of a process whose registers /proc does not tell. */
static void group_secrets(void)
{
    (void)prctl(PR_SET_DUMPABLE, 0);
    group_signals();
}

/* ---- Calls that wait ---- */

/* A server whose queue is full. */
static int full_server(struct sockaddr_in *at)
{
    socklen_t size = sizeof *at;
    int server = socket(AF_INET, SOCK_STREAM, 0);
    *at = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    (void)bind(server, (const struct sockaddr *)at, sizeof *at);
    (void)listen(server, 0);
    (void)getsockname(server, (struct sockaddr *)at, &size);
    for (int i = 0; i < 4; i++) {
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        (void)connect(fd, (const struct sockaddr *)at, sizeof *at);
    }
    return server;
}

static long connect_to(const struct sockaddr_in *at, long limit_us)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    const struct timeval limit = {.tv_usec = limit_us};
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    return connect(fd, (const struct sockaddr *)at, sizeof *at);
}

/* Writes once some signals have come to the thread that waits for a writer. */
static void *write_later(void *)
{
    sigset_t all;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, nullptr);
    while (signals < 3) {
        (void)poll(nullptr, 0, 1);
    }
    (void)write(open("pipe", O_WRONLY), "x", 1);
    return nullptr;
}

static void group_waits(void)
{
    pthread_t writer;
    struct sockaddr_in at;
    int server = full_server(&at);
    say("connect with a limit", connect_to(&at, 100000));
    handle(SIGALRM, 0);
    tick(100000);
    say("connect until a signal", connect_to(&at, 0));
    (void)mkfifo("pipe", 0600);
    say("open a pipe until a signal", open("pipe", O_RDONLY));
    tick(0);
    handle(SIGALRM, SA_RESTART);
    tick(100000);
    say("connect with a limit until a signal", connect_to(&at, 999999));
    tick(0);
    (void)close(server);
    signals = 0;
    (void)pthread_create(&writer, nullptr, write_later, nullptr);
    tick(20000);
    say("open a pipe beyond signals", open("pipe", O_RDONLY));
    tick(0);
    (void)pthread_join(writer, nullptr);
    at.sin_port = htons(1);
    say("connect to nobody", connect_to(&at, 0));
}

/* ---- Named pipes ---- */

static void group_pipes(void)
{
    int lost = 0;
    for (int i = 0; i < 300; i++) {
        char text[8] = "";
        (void)mkfifo("pipe", 0600);
        if (fork() == 0) {
            int out = open("pipe", i % 2 != 0 ? O_WRONLY : O_WRONLY | O_CREAT | O_TRUNC, 0600);
            _exit(write(out, "line", 4) == 4 ? 0 : 1);
        }
        int in = open("pipe", O_RDONLY);
        lost += read(in, text, sizeof text) == 4 ? 0 : 1;
        (void)close(in);
        (void)wait(nullptr);
        (void)unlink("pipe");
    }
    printf("lost %d\n", lost);
    (void)mkfifo("pipe", 0600);
    say("read without a writer", open("pipe", O_RDONLY | O_NONBLOCK));
    say("write without a reader", open("pipe", O_WRONLY | O_NONBLOCK) < 0 ? -1 : 0);
    say("both", open("pipe", O_RDWR));
}

/* ---- Descriptors ---- */

static void group_descriptors(void)
{
    char path[32];
    struct rlimit all;
    make("old", "what was there");
    int dir = open(".", O_RDONLY | O_DIRECTORY);
    (void)getrlimit(RLIMIT_NOFILE, &all);
    struct rlimit none = {.rlim_cur = (rlim_t)dir + 1, .rlim_max = all.rlim_max};
    (void)setrlimit(RLIMIT_NOFILE, &none);
    say("empty a file", open("old", O_CREAT | O_WRONLY | O_TRUNC, 0600));
    say("empty an old file", open("old", O_WRONLY | O_TRUNC));
    say("make a file", open("new", O_CREAT | O_WRONLY, 0600));
    (void)setrlimit(RLIMIT_NOFILE, &all);
    printf("%ld bytes, %ld bytes\n", size_of("old"), size_of("new"));
    int fd = open("old", O_WRONLY | O_TRUNC);
    printf("%ld bytes, flags %#x\n", size_of("old"), (unsigned)fcntl(fd, F_GETFL));
    struct open_how how = {.flags = O_PATH | O_DIRECTORY};
    int place = (int)syscall(SYS_openat2, AT_FDCWD, ".", &how, sizeof how);
    say("a place", place);
    say("below it", openat(place, "old", O_RDONLY));
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", open(".", O_TMPFILE | O_WRONLY, 0600));
    say("name a file", linkat(AT_FDCWD, path, AT_FDCWD, "named", AT_SYMLINK_FOLLOW));
    say("an empty name", linkat(dir, "", AT_FDCWD, "other", 0));
    how.flags = O_PATH | O_WRONLY;
    say("a place to write", syscall(SYS_openat2, AT_FDCWD, ".", &how, sizeof how));
    how = (struct open_how){.flags = O_PATH, .resolve = RESOLVE_BENEATH};
    say("a place outside", syscall(SYS_openat2, dir, "..", &how, sizeof how));
}

/* ---- Links ---- */

static void read_line(const char *path)
{
    char text[32] = "";
    int fd = open(path, O_RDONLY);
    (void)read(fd, text, sizeof text - 1);
    text[strcspn(text, "\n")] = '\0';
    printf("%s: %s\n", path, fd < 0 ? strerrorname_np(errno) : text);
    (void)fflush(stdout);
    (void)close(fd);
}

static void group_links(void)
{
    struct stat st;
    (void)prctl(PR_SET_NAME, "same");
    (void)symlink("/dev/stdout", "access.log");
    (void)symlink("/proc/self/fd/1", "error.log");
    (void)symlink("/proc/self", "me");
    (void)symlink("me/comm", "name");
    (void)symlink("/dev/fd", "fds");
    (void)symlink("nowhere", "dangling");
    (void)symlink("round", "round");
    int log = open("access.log", O_CREAT | O_WRONLY | O_APPEND, 0600);
    (void)write(log, "to the log\n", 11);
    log = open("error.log", O_WRONLY);
    (void)write(log, "to the same\n", 12);
    read_line("me/comm");
    read_line("name");
    read_line("../../../../../../../../proc/self/comm");
    read_line("dangling");
    read_line("round");
    make("file", "by its number");
    int fd = open("file", O_RDONLY);
    char path[32];
    (void)snprintf(path, sizeof path, "fds/%d", fd);
    say("stat behind links", stat(path, &st));
    printf("%ld bytes\n", (long)st.st_size);
    say("access behind links", access(path, R_OK));
    say("not to follow", open("access.log", O_WRONLY | O_NOFOLLOW));
    printf("a link: %d\n", lstat("name", &st) == 0 && S_ISLNK(st.st_mode));
    printf("its text: %ld bytes\n", (long)readlink("name", path, sizeof path));
    printf("text behind a link: %d\n", readlink("me/exe", path, sizeof path) > 0);
    (void)chdir("/proc/self/fd");
    (void)snprintf(path, sizeof path, "%d", fd);
    say("one of its descriptors", open(path, O_RDONLY));
}

/* ---- Unix sockets ---- */

static void who(const char *what, const struct ucred *is)
{
    printf("%s: process %d user %d\n", what, is->pid == getpid(), is->uid == getuid());
}

static void group_sockets(void)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX, .sun_path = "socket"};
    struct ucred peer = {};
    struct stat st = {};
    socklen_t size = sizeof peer;
    int server = socket(AF_UNIX, SOCK_STREAM, 0);
    int client = socket(AF_UNIX, SOCK_STREAM, 0);
    (void)umask(027);
    say("bind", bind(server, (const struct sockaddr *)&at, sizeof at));
    say("bind again", bind(client, (const struct sockaddr *)&at, sizeof at));
    printf("mode %o\n", stat("socket", &st) == 0 ? (unsigned)st.st_mode : 0);
    say("connect too early", connect(client, (const struct sockaddr *)&at, sizeof at));
    (void)listen(server, 1);
    say("connect", connect(client, (const struct sockaddr *)&at, sizeof at));
    (void)getsockopt(accept(server, nullptr, nullptr), SOL_SOCKET, SO_PEERCRED, &peer, &size);
    who("the other side", &peer);
    (void)snprintf(at.sun_path, sizeof at.sun_path, "datagrams");
    const int on = 1;
    server = socket(AF_UNIX, SOCK_DGRAM, 0);
    client = socket(AF_UNIX, SOCK_DGRAM, 0);
    (void)bind(server, (const struct sockaddr *)&at, sizeof at);
    (void)setsockopt(server, SOL_SOCKET, SO_PASSCRED, &on, sizeof on);
    say("send", sendto(client, "x", 1, 0, (const struct sockaddr *)&at, sizeof at));
    char byte = 0;
    char control[CMSG_SPACE(sizeof peer)];
    struct iovec data = {.iov_base = &byte, .iov_len = 1};
    struct msghdr m = {.msg_iov = &data,
                       .msg_iovlen = 1,
                       .msg_control = control,
                       .msg_controllen = sizeof control};
    (void)recvmsg(server, &m, 0);
    memcpy(&peer, CMSG_DATA((struct cmsghdr *)(void *)control), sizeof peer);
    who("who has sent", &peer);
}

/* ---- inotify ---- */

static void group_watches(void)
{
    static const char *const paths[] = {".", "/proc/self/cwd", "link", "missing", "closed", ""};
    char events[256];
    const int fd = inotify_init1(IN_NONBLOCK);
    const int lowest = dup(fd);
    (void)close(lowest);
    (void)symlink(".", "link");
    (void)mkdir("closed", 0300);
    for (size_t i = 0; i < countof(paths); i++) {
        say(paths[i], inotify_add_watch(fd, paths[i], IN_CREATE));
    }
    say("the link itself", inotify_add_watch(fd, "link", IN_CREATE | IN_DONT_FOLLOW | IN_ONLYDIR));
    say("no descriptor", inotify_add_watch(lowest, ".", IN_CREATE));
    say("another descriptor", inotify_add_watch(STDOUT_FILENO, ".", IN_CREATE));
    (void)rmdir("closed");
    make("file", "");
    printf("%ld bytes of events\n", (long)read(fd, events, sizeof events));
    printf("%d descriptors left open\n", dup(fd) - lowest);
}

/* ---- System V ---- */

static void group_system_v(void)
{
    const int segment = shmget(IPC_PRIVATE, 4096, 0600);
    const int set = semget(IPC_PRIVATE, 1, 0600);
    char *text = shmat(segment, nullptr, 0);
    say("remove the segment", shmctl(segment, IPC_RMID, nullptr));
    if (fork() == 0) {
        text[0] = 'x';
        _exit(semop(set, &(struct sembuf){.sem_op = 1}, 1));
    }
    say("wait", semop(set, &(struct sembuf){.sem_op = -1}, 1));
    printf("the child wrote %s\n", text);
    (void)wait(nullptr);
    say("detach", shmdt(text));
    say("remove the semaphore", semctl(set, 0, IPC_RMID));
}

/* Only in a cell, whose memory limit ends it. No segment stays mapped. */
static void group_segments(void)
{
    enum { BYTES = 4 << 20, COUNT = 128 };
    for (int i = 0; i < COUNT; i++) {
        (void)shmdt(memset(shmat(shmget(IPC_PRIVATE, BYTES, 0600), nullptr, 0), 1, BYTES));
    }
}

/* ---- Questions ---- */

/* Whatever the sentry says to the log would be a line more. */
static void group_questions(void)
{
    int ends[2];
    int number = 0;
    make("file", "text");
    int from = open("file", O_RDONLY);
    int to = open("copy", O_CREAT | O_WRONLY, 0600);
    (void)pipe(ends);
    say("a terminal", isatty(ends[0]) == 1 ? 0 : -1);
    say("its group", ioctl(ends[0], TIOCGPGRP, &number));
    say("a group for it", ioctl(ends[0], TIOCSPGRP, &number));
    say("its size", ioctl(ends[0], TIOCGWINSZ, &number));
    printf("shared blocks: %d\n", ioctl(to, FICLONE, from) == 0);
    struct ifreq lo = {.ifr_name = "lo"};
    struct ifconf all = {};
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    printf("loopback: interface %u\n", if_nametoindex("lo"));
    say("its state", ioctl(fd, SIOCGIFFLAGS, &lo));
    say("its address", ioctl(fd, SIOCGIFADDR, &lo));
    say("all addresses", ioctl(fd, SIOCGIFCONF, &all));
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } groups[] = {
        {"signals", group_signals},
        {"secrets", group_secrets},
        {"waits", group_waits},
        {"pipes", group_pipes},
        {"descriptors", group_descriptors},
        {"links", group_links},
        {"sockets", group_sockets},
        {"questions", group_questions},
        {"watches", group_watches},
        {"system_v", group_system_v},
        {"segments", group_segments},
    };
    if (argc != 3 || chdir(argv[2]) != 0) {
        return 2;
    }
    for (size_t i = 0; i < countof(groups); i++) {
        if (strcmp(groups[i].name, argv[1]) == 0) {
            groups[i].run();
            return 0;
        }
    }
    return 2;
}
