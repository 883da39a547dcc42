/* What the tests freeze: `guest ACTION` prepares what the action says, sends "ready", and from then
 * on answers one packet with one packet. Static, as small programs of functions are. */
#include "guest.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { CHANNEL = 3, HEAP_BYTES = 100 << 20, PACKET_BYTES = 8192, THREADS = 8 };
enum { SPARSE_BYTES = 12 << 20 };

static uint64_t served;
static char answer[PACKET_BYTES];
static size_t answer_size;

void must(int good, const char *what)
{
    if (!good) {
        (void)fprintf(stderr, "guest: %s: %s\n", what, strerror(errno));
        _exit(1);
    }
}

void say(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(answer + answer_size, sizeof answer - answer_size, format, arguments);
    va_end(arguments);
    answer_size += (size_t)size;
    must(answer_size < sizeof answer, "answer");
}

/* ---- new: where the kernel puts memory ---- */

static void new_answer(const char *)
{
    void *at = mmap(nullptr, 1 << 20, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(at != MAP_FAILED, "mmap");
    say("%llu", (unsigned long long)(uintptr_t)at);
}

/* ---- heap: much memory ---- */

static uint64_t *heap;

static void heap_prepare(void)
{
    heap = malloc(HEAP_BYTES);
    must(heap != nullptr, "malloc");
    for (size_t i = 0; i < HEAP_BYTES / sizeof *heap; i++) {
        heap[i] = i * 2654435761u;
    }
}

static void heap_answer(const char *)
{
    uint64_t sum = 14695981039346656037u;
    for (size_t i = 0; i < HEAP_BYTES / sizeof *heap; i++) {
        sum = (sum ^ heap[i]) * 1099511628211u;
    }
    say("%llx", (unsigned long long)sum);
}

/* ---- ping: as little as possible ---- */

void ping_answer(const char *question)
{
    say("%s", question);
}

/* ---- threads: each answers in its turn ---- */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t turn_changed = PTHREAD_COND_INITIALIZER;
static int turn = -1;
static __thread uint64_t own;
static pthread_t threads[THREADS];

static void *work(void *argument)
{
    int me = (int)(intptr_t)argument;
    char name[16];
    own = (uint64_t)me * 1000;
    (void)snprintf(name, sizeof name, "worker-%d", me);
    (void)pthread_setname_np(pthread_self(), name);
    (void)pthread_mutex_lock(&lock);
    for (;;) {
        while (turn != me) {
            (void)pthread_cond_wait(&turn_changed, &lock);
        }
        char seen[16] = "";
        (void)pthread_getname_np(pthread_self(), seen, sizeof seen);
        own++;
        say("%s %d %llu\n", seen, gettid(), (unsigned long long)own);
        turn = me + 1;
        (void)pthread_cond_broadcast(&turn_changed);
    }
    return nullptr;
}

static void *end_at_once(void *argument)
{
    return argument;
}

static void threads_prepare(void)
{
    for (intptr_t i = 0; i < THREADS; i++) {
        pthread_t gone; /* leaves a gap in the numbers */
        must(pthread_create(&gone, nullptr, end_at_once, nullptr) == 0, "pthread_create");
        must(pthread_join(gone, nullptr) == 0, "pthread_join");
        must(pthread_create(&threads[i], nullptr, work, (void *)i) == 0, "pthread_create");
    }
}

static void threads_answer(const char *)
{
    (void)pthread_mutex_lock(&lock);
    turn = 0;
    (void)pthread_cond_broadcast(&turn_changed);
    while (turn != THREADS) {
        (void)pthread_cond_wait(&turn_changed, &lock);
    }
    (void)pthread_mutex_unlock(&lock);
    pthread_t more;
    must(pthread_create(&more, nullptr, end_at_once, nullptr) == 0, "pthread_create");
    must(pthread_join(more, nullptr) == 0, "pthread_join");
}

/* ---- files: every kind of descriptor that can be carried ---- */

static const struct {
    unsigned count;
    int flags;
} events_made[] = {
    {7, EFD_SEMAPHORE}, {1, EFD_SEMAPHORE}, {0, EFD_SEMAPHORE}, {5, 0}, {1, 0}, {0, 0}};
enum { EVENTS = countof(events_made) };

static int image_fd, copy_fd, tmp_fd, gone_fd, gone_again_fd, unnamed_fd, memory_fd, epoll_fd,
    null_fd;
static int event_fds[EVENTS];
static int pipe_fds[2], half_pipe[2], pair_fds[2], half_pair[2], stream_fds[2];

static void files_prepare(void)
{
    char text[16];
    must(fcntl(CHANNEL, F_SETFD, FD_CLOEXEC) == 0, "F_SETFD"); /* as runners do */
    image_fd = open("/usr/lib/os-release", O_RDONLY);
    copy_fd = fcntl(image_fd, F_DUPFD, 50);
    must(read(image_fd, text, sizeof text) == sizeof text, "read");
    must(mkdir("/tmp/folder", 0750) == 0, "mkdir");
    tmp_fd = open("/tmp/folder/named", O_RDWR | O_CREAT | O_APPEND, 0640);
    gone_fd = open("/tmp/gone", O_RDWR | O_CREAT, 0600);
    must(write(tmp_fd, "named", 5) == 5 && write(gone_fd, "nameless", 8) == 8, "write");
    gone_again_fd = open("/tmp/gone", O_RDONLY | O_NOFOLLOW);
    must(unlink("/tmp/gone") == 0 && symlink("folder/named", "/tmp/link") == 0 &&
             link("/tmp/folder/named", "/tmp/second") == 0,
         "names");
    unnamed_fd = open("/tmp", O_TMPFILE | O_RDWR | O_NOFOLLOW, 0600); /* tmpfile(3) */
    must(write(unnamed_fd, "unnamed", 7) == 7, "write");
    int sparse_fd = open("/tmp/sparse", O_WRONLY | O_CREAT, 0600);
    must(ftruncate(sparse_fd, SPARSE_BYTES) == 0 &&
             pwrite(sparse_fd, "x", 1, SPARSE_BYTES / 2) == 1,
         "pwrite");
    (void)close(sparse_fd);
    memory_fd = memfd_create("scratch", MFD_CLOEXEC);
    must(write(memory_fd, "in memory", 9) == 9, "write");
    for (int i = 0; i < EVENTS; i++) {
        event_fds[i] = eventfd(events_made[i].count, events_made[i].flags | EFD_NONBLOCK);
    }
    null_fd = open("/dev/null", O_RDWR);
    must(pipe2(pipe_fds, O_NONBLOCK) == 0 && pipe(half_pipe) == 0, "pipe");
    must(write(pipe_fds[1], "unread", 6) == 6 && write(half_pipe[1], "last", 4) == 4, "write");
    (void)close(half_pipe[1]);
    must(socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0, pair_fds) == 0, "socketpair");
    must(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, stream_fds) == 0, "socketpair");
    must(write(pair_fds[0], "one", 3) == 3 && send(pair_fds[0], "", 0, 0) == 0 &&
             write(pair_fds[0], "three", 5) == 5,
         "write");
    must(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, half_pair) == 0, "socketpair");
    must(send(half_pair[1], "", 0, 0) == 0 && write(half_pair[1], "last", 4) == 4, "write");
    (void)close(half_pair[1]);
    must(write(stream_fds[1], "stream", 6) == 6, "write");
    epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    const int watched[] = {pipe_fds[0], event_fds[0], stream_fds[0], CHANNEL};
    for (int i = 0; i < 4; i++) {
        struct epoll_event event = {.events = EPOLLIN,
                                    .data.u64 = 0x1122334455660000u + (unsigned)i};
        must(epoll_ctl(epoll_fd, EPOLL_CTL_ADD, watched[i], &event) == 0, "epoll_ctl");
    }
    must(chdir("/usr/share") == 0, "chdir");
    (void)umask(027);
}

static void say_read(const char *name, int fd)
{
    char text[64];
    ssize_t got = read(fd, text, sizeof text);
    say("%s %zd %.*s fl %x fd %x\n", name, got, got > 0 ? (int)got : 0, text, fcntl(fd, F_GETFL),
        fcntl(fd, F_GETFD));
}

static void files_answer(const char *question)
{
    char text[256];
    struct epoll_event events[8];
    int ready = epoll_wait(epoll_fd, events, 8, 0);
    uint64_t sum = 0;
    for (int i = 0; i < ready; i++) {
        sum += events[i].data.u64 * events[i].events;
    }
    say("epoll %d %llx\n", ready, (unsigned long long)sum);
    say_read("image", image_fd);
    say_read("copy", copy_fd); /* goes on where the other one stopped */
    must(write(tmp_fd, "+", 1) == 1 && lseek(tmp_fd, 0, SEEK_SET) == 0, "write");
    say_read("tmp", tmp_fd);
    int second = open("/tmp/second", O_RDONLY);
    say_read("second", second);
    (void)close(second);
    struct stat sparse;
    must(stat("/tmp/sparse", &sparse) == 0, "stat");
    say("sparse %lld of %lld\n", (long long)sparse.st_blocks, (long long)sparse.st_size);
    int link = open("/tmp/link", O_RDONLY);
    say_read("link", link);
    (void)close(link);
    say("position %ld\n", (long)lseek(gone_fd, 0, SEEK_CUR));
    (void)lseek(gone_fd, 0, SEEK_SET);
    say_read("gone", gone_fd);
    must(pwrite(gone_fd, question, 1, 0) == 1, "pwrite");
    ssize_t size = pread(gone_again_fd, text, sizeof text, 0);
    say("again %.*s\n", (int)size, text);
    size = pread(unnamed_fd, text, sizeof text, 0);
    say("unnamed %.*s position %ld\n", (int)size, text, (long)lseek(unnamed_fd, 0, SEEK_CUR));
    (void)lseek(memory_fd, 3, SEEK_SET);
    say_read("memory", memory_fd);
    for (int i = 0; i < EVENTS; i++) {
        uint64_t count = 0;
        ssize_t got = read(event_fds[i], &count, sizeof count);
        say("event %zd %llu\n", got, (unsigned long long)count);
    }
    say_read("null", null_fd);
    say_read("pipe", pipe_fds[0]);
    say_read("half", half_pipe[0]);
    say_read("half", half_pipe[0]);
    for (int i = 0; i < 3; i++) {
        say_read("pair", pair_fds[1]);
        say_read("half", half_pair[0]);
    }
    say_read("stream", stream_fds[0]);
    must(write(pair_fds[1], "x", 1) == 1 && write(stream_fds[0], "y", 1) == 1, "write");
    say_read("back", pair_fds[0]);
    say_read("back", stream_fds[1]);
    must(write(half_pipe[0], "z", 1) == -1, "write to a reading end");
    mode_t mask = umask(0);
    say("%s %o\n", getcwd(text, sizeof text), mask);
    int next = open("/dev/null", O_RDONLY); /* nothing of the restorer is left open */
    say("next %d channel %d\n", next, fcntl(CHANNEL, F_GETFD));
}

/* ---- redirected: input and output that are no longer those of the start ---- */

static int out_fd, log_fd;

static void redirected_prepare(void)
{
    out_fd = open("/tmp/out", O_WRONLY | O_CREAT, 0600);
    log_fd = dup(STDOUT_FILENO);
    must(pipe(pipe_fds) == 0 && dup2(pipe_fds[0], STDIN_FILENO) == STDIN_FILENO, "input");
    must(dup2(out_fd, STDOUT_FILENO) == STDOUT_FILENO, "dup2");
    must(dup2(out_fd, STDERR_FILENO) == STDERR_FILENO, "dup2");
}

static void redirected_answer(const char *question)
{
    char text[64];
    must(write(pipe_fds[1], question, 1) == 1 && read(STDIN_FILENO, text, 1) == 1, "input");
    must(write(out_fd, text, 1) == 1 && write(STDOUT_FILENO, "o", 1) == 1 &&
             write(STDERR_FILENO, "e", 1) == 1 && write(log_fd, "logged\n", 7) == 7,
         "output");
    int fd = open("/tmp/out", O_RDONLY);
    say_read("out", fd);
    (void)close(fd);
}

/* ---- mapped: files whose memory nobody else maps ---- */

enum { MAPPED = 3 };
static uint8_t *mapped[MAPPED];

static void mapped_prepare(void)
{
    const int fds[MAPPED] = {open("/tmp/mapped", O_RDWR | O_CREAT, 0600),
                             open("/tmp/mapped-gone", O_RDWR | O_CREAT, 0600),
                             memfd_create("mapped", 0)};
    for (int i = 0; i < MAPPED; i++) {
        must(ftruncate(fds[i], 4096) == 0, "ftruncate");
        mapped[i] = mmap(nullptr, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fds[i], 0);
        must(mapped[i] != MAP_FAILED, "mmap");
        mapped[i][0] = (uint8_t)(10 * i);
    }
    must(unlink("/tmp/mapped-gone") == 0 && close(fds[0]) == 0 && close(fds[1]) == 0, "close");
    /* Whoever has this one cannot write to the memory. */
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fds[2]);
    memory_fd = open(path, O_RDONLY);
    must(memory_fd >= 0 && close(fds[2]) == 0, "open again");
}

static void mapped_answer(const char *)
{
    uint8_t seen[2] = {0, 0};
    int fd = open("/tmp/mapped", O_RDONLY);
    for (int i = 0; i < MAPPED; i++) {
        mapped[i][0]++;
    }
    must(pread(fd, &seen[0], 1, 0) == 1 && pread(memory_fd, &seen[1], 1, 0) == 1, "pread");
    say("%d %d %d, in the files %d %d\n", mapped[0][0], mapped[1][0], mapped[2][0], seen[0],
        seen[1]);
    (void)close(fd);
}

/* ---- mirrored: one memory at two addresses ---- */

enum { MIRRORS = 3 };
static uint8_t *mirrors[MIRRORS][2];

/* A ring whose end is its beginning, memory that is written to here and run there, and one that has
 * no file. */
static void mirrored_prepare(void)
{
    int ring = open("/dev/shm/ring", O_RDWR | O_CREAT, 0600);
    int code = memfd_create("code", 0);
    must(ftruncate(ring, (off_t)PAGE) == 0 && ftruncate(code, (off_t)PAGE) == 0, "ftruncate");
    uint8_t *at = mmap(nullptr, 2 * PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (size_t i = 0; i < 2; i++) {
        mirrors[0][i] =
            mmap(at + i * PAGE, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, ring, 0);
        mirrors[1][i] =
            mmap(nullptr, PAGE, PROT_READ | (i == 0 ? PROT_WRITE : PROT_EXEC), MAP_SHARED, code, 0);
    }
    mirrors[2][0] = mmap(nullptr, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    mirrors[2][1] = mremap(mirrors[2][0], 0, PAGE, MREMAP_MAYMOVE); /* one more (mremap(2)) */
    must(unlink("/dev/shm/ring") == 0 && close(ring) == 0 && close(code) == 0, "close");
}

static void mirrored_answer(const char *)
{
    for (int i = 0; i < MIRRORS; i++) {
        must(mirrors[i][0] != MAP_FAILED && mirrors[i][1] != MAP_FAILED, "mmap");
        mirrors[i][0][0]++;
        say("%d %d\n", mirrors[i][0][0], mirrors[i][1][0]);
    }
}

/* ---- signals: handlers, masks, stacks, timers, and memory with special rules ---- */

static volatile sig_atomic_t caught, on_own_stack;
static uint8_t *wiped;
static uint8_t *shared;
static char signal_stack[65536];

static void on_signal(int number)
{
    char here;
    caught += number;
    on_own_stack = &here >= signal_stack && &here < signal_stack + sizeof signal_stack;
}

static void signals_prepare(void)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_ONSTACK | SA_RESTART};
    const stack_t stack = {.ss_sp = signal_stack, .ss_size = sizeof signal_stack};
    sigset_t blocked;
    must(sigaltstack(&stack, nullptr) == 0, "sigaltstack");
    must(sigaction(SIGUSR1, &action, nullptr) == 0, "sigaction");
    must(sigaction(SIGALRM, &action, nullptr) == 0, "sigaction");
    (void)signal(SIGPIPE, SIG_IGN);
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGUSR2);
    (void)sigprocmask(SIG_BLOCK, &blocked, nullptr);
    const struct itimerval timer = {.it_value = {.tv_sec = 3600}, .it_interval = {.tv_usec = 5000}};
    must(setitimer(ITIMER_REAL, &timer, nullptr) == 0, "setitimer");
    const struct rlimit files = {.rlim_cur = 100, .rlim_max = 200};
    must(setrlimit(RLIMIT_NOFILE, &files) == 0, "setrlimit");
    wiped = mmap(nullptr, 2 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    shared = mmap(nullptr, 2 * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    must(wiped != MAP_FAILED && shared != MAP_FAILED, "mmap");
    must(madvise(wiped, 2 * PAGE, MADV_WIPEONFORK) == 0, "madvise");
    memset(wiped, 9, 2 * PAGE);
    shared[PAGE] = 77;
}

/* Grows the stack by about a megabyte. */
static uint64_t deep(int depth)
{
    volatile char room[4096];
    memset((char *)(uintptr_t)room, depth, sizeof room);
    return depth == 0 ? 0 : deep(depth - 1) + (uint64_t)room[depth];
}

static void signals_answer(const char *)
{
    struct sigaction action;
    struct itimerval timer;
    sigset_t blocked;
    caught = 0;
    (void)raise(SIGUSR1);
    (void)sigaction(SIGPIPE, nullptr, &action);
    (void)sigprocmask(SIG_BLOCK, nullptr, &blocked);
    (void)getitimer(ITIMER_REAL, &timer);
    say("caught %d own stack %d ignored %d blocked %d\n", caught, on_own_stack,
        action.sa_handler == SIG_IGN, sigismember(&blocked, SIGUSR2));
    struct rlimit files;
    (void)getrlimit(RLIMIT_NOFILE, &files);
    say("limits %llu %llu\n", (unsigned long long)files.rlim_cur,
        (unsigned long long)files.rlim_max);
    say("timer %d %ld\n", timer.it_value.tv_sec > 3000, (long)timer.it_interval.tv_usec);
    say("stack %llu\n", (unsigned long long)deep(100));
    void *before = sbrk(0);
    must(sbrk(1 << 20) == before, "sbrk");
    memset(before, 1, 1 << 20);
    must(sbrk(-(1 << 20)) == (char *)before + (1 << 20), "sbrk");
    pid_t child = fork();
    if (child == 0) {
        shared[0] = 42;
        _exit(0);
    }
    must(child > 0 && waitpid(child, nullptr, 0) == child, "fork");
    say("shared %d %d\n", shared[0], shared[PAGE]);
    double x = 0.1;
    for (int i = 0; i < 1000; i++) {
        x = x * 1.7 - (double)(int)(x * 1.7);
    }
    say("float %.17g time %d\n", x, time(nullptr) > 1000000000);
    shared[0] = 0;
}

/* ---- advice: memory that is given back reads as zeros ---- */

enum { ADVICE_BYTES = 4 << 20 };
static uint8_t *advised;
static uint8_t *moved;

static uint8_t *sevens(void)
{
    uint8_t *p =
        mmap(nullptr, ADVICE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(p != MAP_FAILED, "mmap");
    memset(p, 7, ADVICE_BYTES);
    return p;
}

static void advice_prepare(void)
{
    advised = sevens();
    /* Apart from the other one, so that they are no single map. */
    must(mmap(nullptr, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED, "mmap");
    moved = sevens();
}

static void advice_answer(const char *)
{
    unsigned sum = 0;
    int result = madvise(advised + PAGE, 1 << 20, MADV_DONTNEED);
    for (size_t i = 0; i < ADVICE_BYTES; i++) {
        sum += advised[i];
    }
    moved = mremap(moved, ADVICE_BYTES, ADVICE_BYTES / 2, MREMAP_MAYMOVE);
    must(moved != MAP_FAILED, "mremap");
    say("result %d sum %u last %u\n", result, sum, moved[ADVICE_BYTES / 2 - 1]);
    moved = sevens();
}

/* ---- files that a program has left behind ---- */

static void leftovers_prepare(void)
{
    const struct sockaddr_un name = {.sun_family = AF_UNIX, .sun_path = "/tmp/handshake"};
    const int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    must(bind(fd, (const struct sockaddr *)&name, sizeof name) == 0 && close(fd) == 0, "bind");
    must(mkfifo("/tmp/fifo", 0640) == 0, "mkfifo");
}

static void leftovers_answer(const char *question)
{
    struct stat fifo;
    must(stat("/tmp/fifo", &fifo) == 0, "stat");
    say("%s %o", question, fifo.st_mode);
}

/* ---- what cannot be carried ---- */

static int tcp(void)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    must(fd >= 0, "socket");
    return fd;
}

static void unbound_prepare(void)
{
    (void)tcp();
}

static void udp_prepare(void)
{
    must(socket(AF_INET, SOCK_DGRAM, 0) >= 0, "socket");
}

static void unix_prepare(void)
{
    must(socket(AF_UNIX, SOCK_DGRAM, 0) >= 0, "socket");
}

static void shut_prepare(void)
{
    int fds[2];
    must(socketpair(AF_UNIX, SOCK_STREAM, 0, fds) == 0 && shutdown(fds[1], SHUT_WR) == 0, "shut");
}

/* One end is a server's, which hears everybody. */
static void client_prepare(void)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    socklen_t size = sizeof name.sun_family; /* The kernel chooses a name. */
    int client = socket(AF_UNIX, SOCK_DGRAM, 0);
    int server = socket(AF_UNIX, SOCK_DGRAM, 0);
    must(bind(server, (const struct sockaddr *)&name, size) == 0, "bind");
    size = sizeof name;
    must(getsockname(server, (struct sockaddr *)&name, &size) == 0 &&
             connect(client, (const struct sockaddr *)&name, size) == 0,
         "connect");
}

static void caller_prepare(void)
{
    const struct sockaddr_un name = {.sun_family = AF_UNIX, .sun_path = "/tmp/listener"};
    int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    int caller = socket(AF_UNIX, SOCK_STREAM, 0);
    must(bind(listener, (const struct sockaddr *)&name, sizeof name) == 0 &&
             listen(listener, 1) == 0 &&
             connect(caller, (const struct sockaddr *)&name, sizeof name) == 0,
         "connect");
}

static void timerfd_prepare(void)
{
    must(timerfd_create(CLOCK_MONOTONIC, 0) >= 0, "timerfd");
}

static void timer_prepare(void)
{
    timer_t timer;
    struct sigevent event = {.sigev_notify = SIGEV_NONE};
    must(timer_create(CLOCK_MONOTONIC, &event, &timer) == 0, "timer_create");
}

static void inotify_prepare(void)
{
    must(inotify_init() >= 0, "inotify");
}

static void signalfd_prepare(void)
{
    sigset_t none;
    (void)sigemptyset(&none);
    must(signalfd(-1, &none, 0) >= 0, "signalfd");
}

static void pending_prepare(void)
{
    sigset_t blocked;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGUSR2);
    (void)sigprocmask(SIG_BLOCK, &blocked, nullptr);
    (void)raise(SIGUSR2);
}

static void lock_prepare(void)
{
    must(flock(memfd_create("locked", 0), LOCK_EX) == 0, "flock");
}

static void async_prepare(void)
{
    int ends[2];
    must(pipe(ends) == 0 && fcntl(ends[0], F_SETFL, O_ASYNC) == 0, "O_ASYNC");
}

static void window_prepare(void)
{
    void *at = (void *)0x100000100000;
    must(mmap(at, 4096, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == at, "mmap");
}

static const struct action actions[] = {
    {"ping", nullptr, ping_answer},
    {"new", nullptr, new_answer},
    {"heap", heap_prepare, heap_answer},
    {"held", heap_prepare, ping_answer},
    {"threads", threads_prepare, threads_answer},
    {"files", files_prepare, files_answer},
    {"redirected", redirected_prepare, redirected_answer},
    {"mapped", mapped_prepare, mapped_answer},
    {"mirrored", mirrored_prepare, mirrored_answer},
    {"signals", signals_prepare, signals_answer},
    {"advice", advice_prepare, advice_answer},
    {"anonymous", anonymous_prepare, anonymous_answer},
    {"between", between_prepare, between_answer},
    {"traits", traits_prepare, traits_answer},
    {"told", told_prepare, told_answer},
    {"listeners", listeners_prepare, listeners_answer},
    {"connections", connections_prepare, connections_answer},
    {"backlog", backlog_prepare, ping_answer},
    {"congested", congested_prepare, ping_answer},
    {"urgent", urgent_prepare, ping_answer},
    {"leftovers", leftovers_prepare, leftovers_answer},
    {"driver", driver_prepare, driver_answer},
    {"unaccepted", unaccepted_prepare, ping_answer},
    {"unbound", unbound_prepare, ping_answer},
    {"udp", udp_prepare, ping_answer},
    {"unix", unix_prepare, ping_answer},
    {"shut", shut_prepare, ping_answer},
    {"client", client_prepare, ping_answer},
    {"caller", caller_prepare, ping_answer},
    {"timerfd", timerfd_prepare, ping_answer},
    {"timer", timer_prepare, ping_answer},
    {"inotify", inotify_prepare, ping_answer},
    {"signalfd", signalfd_prepare, ping_answer},
    {"pending", pending_prepare, ping_answer},
    {"lock", lock_prepare, ping_answer},
    {"async", async_prepare, ping_answer},
    {"family", family_prepare, family_answer},
    {"sharing", sharing_prepare, sharing_answer},
    {"ends", ends_prepare, ends_answer},
    {"orphan", orphan_prepare, ping_answer},
    {"stopped", stopped_prepare, ping_answer},
    {"gap", gap_prepare, ping_answer},
    {"window", window_prepare, ping_answer},
    {nullptr, nullptr, nullptr},
};

static const struct action *action_find(const struct action *table, const char *name)
{
    for (; table->name != nullptr; table++) {
        if (strcmp(table->name, name) == 0) {
            return table;
        }
    }
    return nullptr;
}

int main(int argc, char **argv)
{
    const char *name = argc == 2 ? argv[1] : "";
    const struct action *action = action_find(actions, name);
    if (action == nullptr) {
        action = action_find(processor_actions, name);
    }
    must(action != nullptr, "usage: guest ACTION");
    if (action->prepare != nullptr) {
        action->prepare();
    }
    must(send(CHANNEL, "ready", 5, 0) == 5, "send");
    for (;;) {
        char question[PACKET_BYTES];
        ssize_t got = recv(CHANNEL, question, sizeof question - 1, 0);
        if (got <= 0) {
            return 0;
        }
        question[got] = '\0';
        answer_size = 0;
        action->answer(question);
        say(" %llu", (unsigned long long)++served);
        must(send(CHANNEL, answer, answer_size, 0) == (ssize_t)answer_size, "send");
    }
}
