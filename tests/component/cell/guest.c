/* What tests run inside a cell: a static program, one action per run, named by its first argument.
 * */
#include "agent/snapshot/format/layout.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

extern char **environ;

/* The tests write the numbers; a wrong one is 0. */
static long number(const char *text)
{
    return text != nullptr ? strtol(text, nullptr, 10) : 0;
}

static int do_hello(const char *)
{
    (void)!write(1, "hello\n", 6);
    return 0;
}

static int do_exit(const char *argument)
{
    return (int)number(argument);
}

static int do_segv(const char *)
{
    *(volatile int *)(uintptr_t)8 = 1;
    return 0;
}

static int do_spin(const char *)
{
    printf("spinning\n");
    fflush(stdout);
    volatile bool spins = true;
    while (spins) {
    }
    return 0;
}

static int do_hog(const char *)
{
    for (;;) {
        char *p =
            mmap(nullptr, 1 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (p == MAP_FAILED) {
            printf("refused\n");
            return 3;
        }
        memset(p, 1, 1 << 20);
    }
}

/* The memory limit hits a child; process 1 only waits. */
static int do_hog_child(const char *argument)
{
    if (fork() == 0) {
        return do_hog(argument);
    }
    for (;;) {
        pause();
    }
    return 0;
}

/* Children fork too, as a bomb does. */
static int do_bomb(const char *)
{
    int refused = 0;
    for (int i = 0; i < 200; i++) {
        pid_t pid = fork();
        if (pid == 0) {
            for (;;) {
                if (fork() < 0) {
                    pause();
                }
            }
        }
        refused += pid < 0 ? 1 : 0;
    }
    printf("refused %d\n", refused);
    return 0;
}

static int do_fill(const char *argument)
{
    char block[4096] = {1};
    size_t total = 0;
    int error = 0;
    for (int file = 0; error == 0; file++) {
        char path[64];
        snprintf(path, sizeof path, "%s/f%d", argument, file);
        int fd = open(path, O_CREAT | O_WRONLY, 0600);
        if (fd < 0) {
            error = errno;
            break;
        }
        for (int i = 0; i < 256 && error == 0; i++) {
            ssize_t n = write(fd, block, sizeof block);
            error = n < 0 ? errno : 0;
            total += n > 0 ? (size_t)n : 0;
        }
        close(fd);
    }
    printf("filled %zu: %s\n", total, strerror(error));
    return 0;
}

static int do_inodes(const char *argument)
{
    long made = 0;
    for (;; made++) {
        char path[64];
        snprintf(path, sizeof path, "%s/i%ld", argument, made);
        int fd = open(path, O_CREAT | O_WRONLY, 0600);
        if (fd < 0) {
            break;
        }
        close(fd);
    }
    printf("made %ld: %s\n", made, strerror(errno));
    return made < 100000 ? 0 : 1;
}

/* A file larger than the limit, which SIGXFSZ ends. */
static int do_big_file(const char *)
{
    int fd = open("/tmp/big", O_CREAT | O_WRONLY, 0600);
    return ftruncate(fd, 1LL << 40) == 0 ? 0 : 1;
}

static const char *truncated(long long size)
{
    return truncate("/tmp/named", size) == 0 ? "done" : strerror(errno);
}

/* The same by path: the limit is the process's own, also a lowered one. */
static int do_big_named_file(const char *argument)
{
    struct rlimit limit = {};
    long long most = number(argument);
    (void)close(open("/tmp/named", O_CREAT | O_WRONLY, 0600));
    printf("limit: %s\n", truncated(most));
    printf("above: %s\n", truncated(most + 1));
    printf("huge: %s\n", truncated(1LL << 40));
    printf("negative: %s\n", truncated(-1));
    (void)getrlimit(RLIMIT_FSIZE, &limit);
    limit.rlim_cur = 4096;
    (void)setrlimit(RLIMIT_FSIZE, &limit);
    printf("smaller: %s\n", truncated(8192));
    printf("larger again: %s\n", truncated(8193));
    (void)fflush(stdout);
    if (fork() == 0) {
        (void)truncated(8193);
        _exit(0);
    }
    int status = 0;
    (void)wait(&status);
    printf("child: %s\n", WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "ended");
    return 0;
}

static int do_print(const char *argument)
{
    static char block[65536];
    memset(block, 'x', sizeof block);
    for (size_t k = 63; k < sizeof block; k += 64) {
        block[k] = '\n';
    }
    long left = number(argument);
    while (left > 0) {
        ssize_t n = write(1, block, left < (long)sizeof block ? (size_t)left : sizeof block);
        if (n <= 0) {
            return 1;
        }
        left -= n;
    }
    (void)!write(1, "the end\n", 8);
    return 0;
}

static int do_fds(const char *)
{
    DIR *dir = opendir("/proc/self/fd");
    if (dir == nullptr) {
        return 1;
    }
    int own = dirfd(dir);
    const struct dirent *entry;
    while ((entry = readdir(dir)) != nullptr) {
        if (entry->d_name[0] != '.' && number(entry->d_name) != own) {
            char link[300];
            char target[256] = "";
            snprintf(link, sizeof link, "/proc/self/fd/%s", entry->d_name);
            (void)!readlink(link, target, sizeof target - 1);
            printf("fd %s %.6s\n", entry->d_name, target);
        }
    }
    return 0;
}

/* What descriptors 4 and 5 hold. */
static int do_restored(const char *)
{
    for (int fd = 4; fd <= 5; fd++) {
        char text[32] = "";
        ssize_t size = pread(fd, text, sizeof text - 1, 0);
        printf("%d: %s\n", fd, size >= 0 ? text : strerror(errno));
    }
    return 0;
}

static int do_environment(const char *)
{
    for (char **e = environ; *e != nullptr; e++) {
        printf("env %s\n", *e);
    }
    char name[128];
    char folder[256];
    gethostname(name, sizeof name);
    printf("host %s\nfolder %s\npid %d\nuid %d\ngid %d\ngroups %d\n", name,
           getcwd(folder, sizeof folder), getpid(), getuid(), getgid(), getgroups(0, nullptr));
    sigset_t mask;
    sigprocmask(SIG_SETMASK, nullptr, &mask);
    printf("term %s pipe %s\n", sigismember(&mask, SIGTERM) ? "blocked" : "open",
           signal(SIGPIPE, SIG_DFL) == SIG_DFL ? "default" : "ignored");
    return 0;
}

static int do_connect(const char *argument)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons((uint16_t)number(argument))};
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    int error = connect(fd, (struct sockaddr *)&to, sizeof to) == 0 ? 0 : errno;
    printf("host: %s\n", strerror(error));
    /* Its own loopback works. */
    struct sockaddr_in own = {.sin_family = AF_INET};
    own.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof own;
    int server = socket(AF_INET, SOCK_STREAM, 0);
    int client = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(server, (struct sockaddr *)&own, sizeof own) != 0 || listen(server, 1) != 0 ||
        getsockname(server, (struct sockaddr *)&own, &size) != 0) {
        printf("own: %s\n", strerror(errno));
        return 1;
    }
    error = connect(client, (struct sockaddr *)&own, size) == 0 ? 0 : errno;
    printf("own: %s\n", strerror(error));
    return 0;
}

/* Ports that outside belong to root alone. */
static int do_ports(const char *)
{
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_port = htons(80)};
    int error = bind(socket(AF_INET, SOCK_STREAM, 0), (struct sockaddr *)&own, sizeof own);
    printf("port 80: %s\n", error == 0 ? "bound" : strerror(errno));
    return 0;
}

/* What only the owner of a network namespace may do. */
static int do_netpower(const char *)
{
    struct ifreq request = {.ifr_name = "lo"};
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    printf("raw %s\n", socket(AF_INET, SOCK_RAW, IPPROTO_ICMP) < 0 ? "no" : "yes");
    printf("packet %s\n", socket(AF_PACKET, SOCK_RAW, 0) < 0 ? "no" : "yes");
    struct sockaddr_in address = {.sin_family = AF_INET};
    address.sin_addr.s_addr = htonl(0x0a000001);
    memcpy(&request.ifr_addr, &address, sizeof address);
    printf("address %s\n", ioctl(fd, SIOCSIFADDR, &request) < 0 ? "no" : "yes");
    request.ifr_flags = 0;
    printf("down %s\n", ioctl(fd, SIOCSIFFLAGS, &request) < 0 ? "no" : "yes");
    return 0;
}

static int do_stubborn(const char *)
{
    signal(SIGTERM, SIG_IGN);
    printf("deaf\n");
    fflush(stdout);
    for (;;) {
        pause();
    }
    return 0;
}

static void on_term(int)
{
    _exit(7);
}

static int do_polite(const char *)
{
    signal(SIGTERM, on_term);
    printf("listening\n");
    fflush(stdout);
    for (;;) {
        pause();
    }
    return 0;
}

/* Answers every packet of the runner channel with itself until the channel ends, or with an
 * argument until it is asked to stop. */
static int do_echo(const char *argument)
{
    if (argument != nullptr) {
        signal(SIGTERM, on_term);
    }
    char packet[1024];
    for (;;) {
        ssize_t n = recv(3, packet, sizeof packet, 0);
        if (n < 0 && errno == EINTR) { /* gVisor interrupts calls that wait when it restores. */
            continue;
        }
        if (n <= 0) {
            return 9;
        }
        if (send(3, packet, (size_t)n, 0) != n) {
            return 8;
        }
    }
}

/* Grandchildren that outlive process 1's will. */
static int do_orphans(const char *)
{
    for (int i = 0; i < 3; i++) {
        if (fork() == 0) {
            setsid();
            signal(SIGTERM, SIG_IGN);
            for (;;) {
                pause();
            }
        }
    }
    return 0;
}

static int do_close_output(const char *)
{
    close(1);
    close(2);
    send(3, "x", 1, 0);
    for (;;) {
        pause();
    }
    return 0;
}

/* What the mounts of a cell allow and Landlock does not. */
static int do_write_proc(const char *)
{
    int fd = open("/proc/self/oom_score_adj", O_WRONLY);
    printf("proc: %s\n", fd >= 0 && write(fd, "900", 3) == 3 ? "written" : strerror(errno));
    fd = open("/tmp/a", O_WRONLY | O_CREAT, 0600);
    printf("tmp: %s\n", fd >= 0 && write(fd, "x", 1) == 1 ? "written" : strerror(errno));
    mkdir("/tmp/b", 0700);
    printf("rename: %s\n", rename("/tmp/a", "/tmp/b/a") == 0 ? "done" : strerror(errno));
    fd = open("/dev/null", O_WRONLY | O_TRUNC);
    printf("null: %s\n", fd >= 0 && write(fd, "x", 1) == 1 ? "written" : strerror(errno));
    return 0;
}

/* Every name at the top of /proc that is no process, and what is in /. */
/* Has the sentry do something, says so, and stays. */
static int do_serve(const char *)
{
    printf("%s\n", sysinfo(&(struct sysinfo){}) == 0 ? "served" : "refused");
    (void)fflush(stdout);
    for (;;) {
        pause();
    }
    return 0;
}

/* Calls that are refused, one of them twice. */
static int do_forbidden(const char *)
{
    for (int i = 0; i < 2; i++) {
        (void)syscall(SYS_ptrace, i, 0, 0, 0);
        (void)syscall(SYS_mount, 0, 0, 0, 0, 0);
        (void)syscall(SYS_msgget, 0, 0);
        (void)syscall(SYS_mbind, 0, 0, 0, 0, 0, 0);
        (void)syscall(SYS_setxattr, "/tmp", "user.a", "", 0, 0);
        (void)syscall(9999);
        (void)ioctl(i, 0x1234);
        (void)ioctl(i, 0x1235);
        (void)socket(AF_PACKET, SOCK_RAW, 0);
        (void)mknod("/tmp/a", S_IFCHR, 0);
        (void)socket(AF_INET, SOCK_STREAM, IPPROTO_MPTCP);
        (void)mmap(nullptr, 2 << 20, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_HUGETLB, -1, 0);
    }
    return 0;
}

static int do_many_forbidden(const char *)
{
    for (int i = 0; i < 200; i++) {
        (void)ioctl(0, 0x1200 + i);
        (void)syscall(9000 + i);
    }
    return 0;
}

/* Reads the start of a file or a directory, also through descriptors that only name it, and opens
 * it for writing. Nothing is written. */
static int do_reach(const char *path)
{
    const unsigned long long how[3] = {O_PATH};
    char own[32];
    char data[512] = "";
    int reads = 0;
    snprintf(own, sizeof own, "/proc/self/fd/%d", open(path, O_PATH));
    const int fds[] = {open(path, O_RDONLY), open(path, O_RDONLY | O_NONBLOCK), open(own, O_RDONLY),
                       (int)syscall(SYS_openat2, AT_FDCWD, path, how, sizeof how)};
    for (size_t i = 0; i < countof(fds); i++) {
        reads |= read(fds[i], data, sizeof data - 1) >= 0 || errno == EISDIR;
    }
    int writes = open(path, O_WRONLY | O_CREAT, 0666) >= 0 || open(own, O_RDWR) >= 0;
    printf("access %c%c\n%s", reads ? 'r' : '-', writes ? 'w' : '-', data);
    return 0;
}

static int do_name(const char *path)
{
    char name[16] = "";
    if (fork() == 0) {
        printf("child: %zd\n", write(open("/proc/1/comm", O_WRONLY), "other", 5));
        return 0;
    }
    wait(nullptr);
    write(open(path, O_WRONLY | O_CREAT | O_TRUNC, 0666), "renamed", 7);
    prctl(PR_GET_NAME, name);
    printf("name: %s\n", name);
    return 0;
}

/* Requests of NVIDIA's driver (RM_ALLOC, REGISTER_FD, UVM_INITIALIZE), made of a device that does
 * not know them. */
static int do_ask_gpu(const char *argument)
{
    static const unsigned long requests[] = {0xc030462b, 0xc00446c9, 0x30000001};
    int fd = open(argument, O_RDWR | O_CLOEXEC);
    for (size_t i = 0; i < countof(requests); i++) {
        char room[64] = "";
        printf("%#lx: %s\n", requests[i],
               ioctl(fd, requests[i], room) == 0 ? "done" : strerror(errno));
    }
    return 0;
}

/* ---- Memory given back, as a restored process has it: a private map of a memory file ---- */

enum { PAGES = 64, THREADS = 4, ROUNDS = 50 };
#define PAGE ((size_t)getpagesize())

/* What skep-restore leaves mapped, of a process that had no files in its memory. */
static void map_state(void)
{
    struct snapshot_header *state = mmap((void *)SNAPSHOT_STATE_AT, PAGE, PROT_READ | PROT_WRITE,
                                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
    memcpy(state->magic, SNAPSHOT_MAGIC, sizeof state->magic);
    state->part_bytes = PAGE;
}

/* PAGES pages of 'x', the last of them of another kind: anonymous. They lie where a process that is
 * frozen has its memory: new memory of a restored one is not looked at. */
static char *map_snapshot(void)
{
    static uintptr_t next = 0x700000000000;
    uintptr_t start = __atomic_fetch_add(&next, PAGES * PAGE, __ATOMIC_RELAXED);
    char page[PAGE];
    int fd = memfd_create("memory", MFD_CLOEXEC);
    memset(page, 'x', sizeof page);
    for (int i = 0; i < PAGES; i++) {
        (void)!write(fd, page, sizeof page);
    }
    char *at = mmap((void *)start, PAGES * PAGE, PROT_READ | PROT_WRITE,
                    MAP_PRIVATE | MAP_FIXED_NOREPLACE, fd, 0);
    (void)close(fd);
    (void)mmap(at + (PAGES - 1) * PAGE, PAGE, PROT_READ | PROT_WRITE,
               MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
    memset(at + (PAGES - 1) * PAGE, 'x', PAGE);
    return at;
}

/* "x.x" for pages 0, 1 and 2: what is in the first byte of each, a dot for 0. */
static void print_pages(const char *what, const char *at, int first, int count)
{
    printf("%s: ", what);
    for (int i = first; i < first + count; i++) {
        printf("%c", at[i * PAGE] == 0 ? '.' : at[i * PAGE]);
    }
    printf("\n");
}

static volatile sig_atomic_t alarms;

static void on_alarm(int)
{
    alarms++;
}

/* One at a time: on a slow machine a timer that repeats is faster than a handler's return. */
static void alarm_soon(void)
{
    const struct itimerval soon = {.it_value = {.tv_usec = 200}};
    struct itimerval left;
    if (getitimer(ITIMER_REAL, &left) == 0 && !timerisset(&left.it_value)) {
        (void)setitimer(ITIMER_REAL, &soon, nullptr);
    }
}

static void *give_back_often(void *bad)
{
    for (int i = 0; i < ROUNDS; i++) {
        alarm_soon();
        char *at = map_snapshot();
        at[PAGE] = 'y';
        if (madvise(at, 9 * PAGE, i % 2 == 0 ? MADV_DONTNEED : MADV_FREE) != 0 || at[PAGE] != 0 ||
            at[8 * PAGE] != 0 || at[9 * PAGE] != 'x') {
            __atomic_add_fetch((int *)bad, 1, __ATOMIC_RELAXED);
        }
        (void)munmap(at, PAGES * PAGE);
    }
    return nullptr;
}

static int do_give_back(const char *)
{
    map_state();
    char *at = map_snapshot();
    at[0] = 'w';
    at[PAGE] = 'w';
    (void)mprotect(at + 2 * PAGE, PAGE, PROT_NONE);
    (void)mprotect(at + 4 * PAGE, PAGE, PROT_READ);
    int result = madvise(at + PAGE, 2 * PAGE, MADV_DONTNEED);
    result |= mprotect(at + 2 * PAGE, PAGE, PROT_READ | PROT_WRITE);
    print_pages("dontneed", at, 0, 4);
    result |= madvise(at + 4 * PAGE, 2 * PAGE, MADV_DONTNEED);
    print_pages("only read", at, 4, 2);
    at[PAGE] = 'n';
    result |= madvise(at + PAGE, PAGE, MADV_DONTNEED);
    print_pages("again", at, 0, 4);
    result |= madvise(at + (PAGES - 4) * PAGE, 4 * PAGE, MADV_DONTNEED);
    print_pages("with others", at, PAGES - 6, 6);
    result |= madvise(at, PAGES * PAGE, MADV_WILLNEED);
    printf("results: %d\n", result);
    printf("odd address: %d\n", madvise(at + 1, PAGE, MADV_DONTNEED) == 0 ? 0 : errno);
    (void)munmap(at + 8 * PAGE, PAGE);
    printf("hole: %d\n", madvise(at + 7 * PAGE, 3 * PAGE, MADV_DONTNEED) == 0 ? 0 : errno);
    print_pages("beside it", at, 6, 2);
    /* Threads at once, and signals all the time. */
    pthread_t threads[THREADS];
    int bad = 0;
    (void)signal(SIGALRM, on_alarm);
    for (int i = 0; i < THREADS; i++) {
        (void)pthread_create(&threads[i], nullptr, give_back_often, &bad);
    }
    for (int i = 0; i < THREADS; i++) {
        (void)pthread_join(threads[i], nullptr);
    }
    printf("threads: %d bad, alarms: %s\n", bad, alarms > 0 ? "yes" : "no");
    return 0;
}

/* Children that are killed while memory in many parts is given back for them: each can be
 * reaped. */
static int do_give_back_killed(const char *)
{
    map_state();
    int reaped = 0;
    for (int i = 0; i < 100; i++) {
        pid_t pid = fork();
        if (pid == 0) {
            for (;;) {
                char *at = map_snapshot();
                for (int k = 0; k < PAGES; k += 2) {
                    (void)mprotect(at + k * PAGE, PAGE, PROT_NONE);
                }
                (void)madvise(at, PAGES * PAGE, MADV_DONTNEED);
                (void)munmap(at, PAGES * PAGE);
            }
        }
        const struct timespec a_little = {.tv_nsec = 40000 * i};
        (void)nanosleep(&a_little, nullptr);
        (void)kill(pid, SIGKILL);
        reaped += waitpid(pid, nullptr, 0) == pid;
    }
    printf("reaped: %d\n", reaped);
    return 0;
}

static void *look_often(void *stop)
{
    while (__atomic_load_n((int *)stop, __ATOMIC_RELAXED) == 0) {
        (void)access("/tmp", F_OK);
    }
    return nullptr;
}

/* How many of the opens of a named pipe went wrong while another thread had calls served. */
static int open_often(void)
{
    pthread_t thread;
    int stop = 0;
    int wrong = 0;
    int writer = open("/tmp/fifo", O_RDWR);
    (void)pthread_create(&thread, nullptr, look_often, &stop);
    for (int i = 0; i < 2000; i++) {
        int fd = open("/tmp/fifo", O_RDONLY);
        wrong += fd <= writer;
        if (fd > writer) {
            (void)close(fd);
        }
    }
    __atomic_store_n(&stop, 1, __ATOMIC_RELAXED);
    (void)pthread_join(thread, nullptr);
    (void)close(writer);
    return wrong;
}

/* What was served wrongly once. */
static int do_odd_opens(const char *)
{
    (void)mkfifo("/tmp/fifo", 0600);
    printf("wrong: %d\n", open_often());
    pid_t pid = fork();
    if (pid == 0) {
        _exit(open("/tmp/fifo", O_RDONLY));
    }
    int fd = -1;
    for (int i = 0; i < 10000 && fd < 0; i++) { /* Until somebody waits there. */
        fd = open("/tmp/fifo", O_WRONLY | O_NONBLOCK);
        (void)sched_yield();
    }
    printf("a reader: %s\n", fd >= 0 ? "yes" : "no");
    (void)close(fd);
    (void)waitpid(pid, nullptr, 0);
    pid = fork();
    if (pid == 0) {
        _exit(open("/tmp/fifo", O_RDONLY));
    }
    const struct timespec a_little = {.tv_nsec = 50 * 1000 * 1000};
    (void)nanosleep(&a_little, nullptr);
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, nullptr, 0);
    printf("after its end: %s\n",
           open("/tmp/fifo", O_WRONLY | O_NONBLOCK) >= 0 ? "still" : strerror(errno));
    int folder = open("/tmp", O_RDONLY | O_DIRECTORY);
    (void)prctl(PR_SET_DUMPABLE, 0);
    printf("undumpable: %s\n",
           openat(folder, "new", O_CREAT | O_WRONLY, 0600) >= 0 ? "opens" : strerror(errno));
    return 0;
}

static void print_processors(void)
{
    cpu_set_t set;
    pid_t child = fork();
    if (child == 0) {
        pause();
    }
    int own = sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set) : -1;
    int its = sched_getaffinity(child, sizeof set, &set) == 0 ? CPU_COUNT(&set) : -1;
    printf("processors %d of a child %d\n", own, its);
    (void)kill(child, SIGKILL);
    (void)wait(nullptr);
}

static void print_file(const char *path)
{
    struct stat st = {};
    char line[64] = "";
    FILE *f = fopen(path, "r");
    if (f == nullptr || stat(path, &st) != 0 || fgets(line, sizeof line, f) == nullptr) {
        printf("%s: %s\n", path, strerror(errno));
        return;
    }
    fclose(f);
    /* Behind the name of the machine's first line stand numbers that change. */
    line[strcspn(line, strcmp(path, "/proc/stat") == 0 ? " \n" : "\n")] = '\0';
    printf("%s %o '%s'\n", path, st.st_mode, line);
}

/* What it is told of the machine. */
static int do_machine(const char *)
{
    static const char *const files[] = {"/proc/meminfo",
                                        "/proc/stat",
                                        "//proc/./cpuinfo",
                                        "/sys/devices/system/cpu/online",
                                        "/proc/sys/kernel/ostype",
                                        "/proc/sys/kernel/hostname",
                                        "/proc/kcore"};
    struct sysinfo info = {};
    char link[8];
    char line[64];
    cpu_set_t set;
    setbuf(stdout, nullptr); /* Children have nothing to print again. */
    (void)sysinfo(&info);
    printf("sysinfo %lu\n", info.totalram * info.mem_unit);
    print_processors();
    printf("nobody: %s\n", sched_getaffinity(4000, sizeof set, &set) == 0 ? "?" : strerror(errno));
    CPU_ZERO(&set);
    CPU_SET(0, &set);
    printf("moved: %s\n", sched_setaffinity(0, sizeof set, &set) == 0 ? "done" : strerror(errno));
    print_processors();
    for (size_t i = 0; i < countof(files); i++) {
        print_file(files[i]);
    }
    printf("writing: %s\n", open("/proc/meminfo", O_RDWR) >= 0 ? "done" : strerror(errno));
    printf("link: %s\n",
           readlink("/proc/meminfo", link, sizeof link) >= 0 ? "yes" : strerror(errno));
    FILE *hosts = fopen("/etc/hosts", "r");
    for (const char *before = "hosts: "; fgets(line, sizeof line, hosts) != nullptr;
         before = ", ") {
        line[strcspn(line, "\n")] = '\0';
        printf("%s%s", before, line);
    }
    printf("\n");
    return 0;
}

static int do_list_proc(const char *)
{
    struct dirent **entries = nullptr;
    const int proc = open("/proc", O_PATH);
    const int count = scandir("/proc", &entries, nullptr, alphasort);
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;
        if (name[strspn(name, ".0123456789")] != '\0' && openat(proc, name, O_RDONLY) >= 0) {
            printf("%s ", name);
        }
    }
    return 0;
}

static const struct {
    const char *name;
    int (*run)(const char *argument);
} actions[] = {
    {"hello", do_hello},
    {"exit", do_exit},
    {"segv", do_segv},
    {"spin", do_spin},
    {"hog", do_hog},
    {"hog_child", do_hog_child},
    {"bomb", do_bomb},
    {"fill", do_fill},
    {"inodes", do_inodes},
    {"big_file", do_big_file},
    {"big_named_file", do_big_named_file},
    {"print", do_print},
    {"fds", do_fds},
    {"restored", do_restored},
    {"environment", do_environment},
    {"connect", do_connect},
    {"netpower", do_netpower},
    {"ports", do_ports},
    {"stubborn", do_stubborn},
    {"polite", do_polite},
    {"echo", do_echo},
    {"orphans", do_orphans},
    {"close_output", do_close_output},
    {"write_proc", do_write_proc},
    {"list_proc", do_list_proc},
    {"machine", do_machine},
    {"give_back", do_give_back},
    {"give_back_killed", do_give_back_killed},
    {"odd_opens", do_odd_opens},
    {"serve", do_serve},
    {"ask_gpu", do_ask_gpu},
    {"reach", do_reach},
    {"name", do_name},
    {"many_forbidden", do_many_forbidden},
    {"forbidden", do_forbidden},
};

int main(int argc, char **argv)
{
    for (size_t i = 0; argc > 1 && i < countof(actions); i++) {
        if (strcmp(argv[1], actions[i].name) == 0) {
            return actions[i].run(argc > 2 ? argv[2] : nullptr);
        }
    }
    return 64;
}
