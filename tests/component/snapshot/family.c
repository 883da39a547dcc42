/* Programs of several processes. */
#include "guest.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TEXT_BYTES = 512 };

/* What a process or thread is asked by, and answers by. */
struct line {
    int questions[2];
    int answers[2];
};

static void line_open(struct line *l)
{
    must(pipe(l->questions) == 0 && pipe(l->answers) == 0, "pipe");
}

/* Hands the text over, and takes it back with more in it. */
static void line_ask(const struct line *l, char text[TEXT_BYTES])
{
    must(write(l->questions[1], text, TEXT_BYTES) == TEXT_BYTES, "ask");
    must(read(l->answers[0], text, TEXT_BYTES) == TEXT_BYTES, "hear the answer");
}

static void line_hear(const struct line *l, char text[TEXT_BYTES])
{
    if (read(l->questions[0], text, TEXT_BYTES) != TEXT_BYTES) {
        _exit(0);
    }
}

static void line_answer(const struct line *l, const char text[TEXT_BYTES])
{
    must(write(l->answers[1], text, TEXT_BYTES) == TEXT_BYTES, "answer");
}

static pid_t start(void (*act)(void))
{
    pid_t pid = fork();
    must(pid >= 0, "fork");
    if (pid == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        act();
        _exit(0);
    }
    return pid;
}

/* ---- family: children, a grandchild, threads between them, sessions and groups ---- */

static struct line child, early, late, grandchild, leader, member;
static pid_t led;

static void describe(const char *who, char text[TEXT_BYTES])
{
    int death = 0;
    size_t size = strlen(text);
    (void)prctl(PR_GET_PDEATHSIG, &death);
    (void)snprintf(text + size, TEXT_BYTES - size, "%s %d of %d group %d session %d death %d\n",
                   who, gettid(), getppid(), getpgid(0), getsid(0), death);
}

static void serve(const char *who, const struct line *l)
{
    for (;;) {
        char text[TEXT_BYTES];
        line_hear(l, text);
        describe(who, text);
        line_answer(l, text);
    }
}

static void *be_thread(void *argument)
{
    serve(argument == &early ? "early thread" : "late thread", argument);
    return nullptr;
}

static void be_grandchild(void)
{
    serve("grandchild", &grandchild);
}

static void be_child(void)
{
    pthread_t thread;
    must(setsid() == getpid(), "setsid");
    must(pthread_create(&thread, nullptr, be_thread, &early) == 0, "pthread_create");
    (void)start(be_grandchild);
    must(pthread_create(&thread, nullptr, be_thread, &late) == 0, "pthread_create");
    for (;;) {
        char text[TEXT_BYTES];
        line_hear(&child, text);
        describe("child", text);
        line_ask(&early, text);
        line_ask(&grandchild, text);
        line_ask(&late, text);
        line_answer(&child, text);
    }
}

static void be_leader(void)
{
    must(setpgid(0, 0) == 0, "setpgid");
    serve("leader", &leader);
}

static void be_member(void)
{
    must(setpgid(0, led) == 0, "setpgid");
    serve("member", &member);
}

static void do_nothing(void)
{
}

void family_prepare(void)
{
    struct line *const lines[] = {&child, &early, &late, &grandchild, &leader, &member};
    char text[TEXT_BYTES] = "";
    for (size_t i = 0; i < countof(lines); i++) {
        line_open(lines[i]);
    }
    (void)start(be_child);
    /* Numbers are given in order: the next comes when all these are there. */
    line_ask(&child, text);
    must(waitpid(start(do_nothing), nullptr, 0) > 0, "leave a gap");
    led = start(be_leader);
    line_ask(&leader, text);
    (void)start(be_member);
    line_ask(&member, text);
}

void family_answer(const char *)
{
    char text[TEXT_BYTES] = "";
    line_ask(&child, text);
    line_ask(&leader, text);
    line_ask(&member, text);
    say("%s", text);
}

/* ---- sharing: memory, positions, and sets of descriptors ---- */

struct board {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    int turn; /* 0: the parent's, 1: the child's */
    int sum;
};

static struct board *board;
static uint8_t *with_descriptor, *without_name, *with_name;
static int text_fd, memory_fd, epoll_fd, event_fd, listener_fd, pair_fds[2];
static const struct sockaddr_un listener_name = {.sun_family = AF_UNIX,
                                                 .sun_path = "/tmp/listener"};
static struct line sharer;

static void *share(int fd)
{
    void *at = mmap(nullptr, PAGE, PROT_READ | PROT_WRITE,
                    MAP_SHARED | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0);
    must(at != MAP_FAILED, "mmap");
    return at;
}

/* The child's number for the pair's end is another one's in the parent. */
static void be_sharer(void)
{
    int mine = dup2(pair_fds[1], text_fd + 100);
    (void)close(pair_fds[0]);
    (void)close(pair_fds[1]);
    must(dup2(event_fd, pair_fds[0]) == pair_fds[0], "dup2");
    for (;;) {
        char text[TEXT_BYTES];
        char piece[9] = "";
        struct epoll_event event = {};
        line_hear(&sharer, text);
        (void)pthread_mutex_lock(&board->lock);
        while (board->turn != 1) {
            (void)pthread_cond_wait(&board->changed, &board->lock);
        }
        board->sum += 10;
        board->turn = 0;
        (void)pthread_cond_broadcast(&board->changed);
        (void)pthread_mutex_unlock(&board->lock);
        must(read(text_fd, piece, 8) == 8, "read");
        must(epoll_wait(epoll_fd, &event, 1, -1) == 1, "epoll_wait");
        with_descriptor[1]++;
        without_name[1]++;
        with_name[1]++;
        uint64_t one = 1;
        must(write(pair_fds[0], &one, sizeof one) == sizeof one, "write to the eventfd");
        must(write(mine, piece, 8) == 8, "write to the pair");
        int caller = accept(listener_fd, nullptr, nullptr);
        must(caller >= 0 && write(caller, piece, 1) == 1 && close(caller) == 0, "accept");
        (void)snprintf(text, sizeof text, "%s %llx %d %d %d", piece,
                       (unsigned long long)event.data.u64, with_descriptor[0], without_name[0],
                       with_name[0]);
        line_answer(&sharer, text);
    }
}

static void board_open(void)
{
    pthread_mutexattr_t lock;
    pthread_condattr_t changed;
    board = share(-1);
    (void)pthread_mutexattr_init(&lock);
    (void)pthread_condattr_init(&changed);
    (void)pthread_mutexattr_setpshared(&lock, PTHREAD_PROCESS_SHARED);
    (void)pthread_condattr_setpshared(&changed, PTHREAD_PROCESS_SHARED);
    (void)pthread_mutex_init(&board->lock, &lock);
    (void)pthread_cond_init(&board->changed, &changed);
}

void sharing_prepare(void)
{
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = 0xabcdef};
    board_open();
    line_open(&sharer);
    text_fd = open("/tmp/text", O_RDWR | O_CREAT, 0600);
    must(ftruncate(text_fd, (off_t)PAGE) == 0, "ftruncate");
    with_name = share(text_fd);
    for (size_t i = 0; i < PAGE; i++) {
        with_name[i] = (uint8_t)('a' + i % 26);
    }
    memory_fd = memfd_create("arena", MFD_CLOEXEC);
    int gone = open("/dev/shm/gone", O_RDWR | O_CREAT, 0600);
    must(ftruncate(memory_fd, (off_t)PAGE) == 0 && ftruncate(gone, (off_t)PAGE) == 0, "ftruncate");
    with_descriptor = share(memory_fd);
    without_name = share(gone);
    must(unlink("/dev/shm/gone") == 0 && close(gone) == 0, "unlink");
    must(socketpair(AF_UNIX, SOCK_STREAM, 0, pair_fds) == 0, "socketpair");
    event_fd = eventfd(5, 0);
    epoll_fd = epoll_create1(0);
    must(epoll_ctl(epoll_fd, EPOLL_CTL_ADD, event_fd, &event) == 0, "epoll_ctl");
    listener_fd = socket(AF_UNIX, SOCK_STREAM, 0);
    must(bind(listener_fd, (const struct sockaddr *)&listener_name, sizeof listener_name) == 0 &&
             chmod(listener_name.sun_path, 0640) == 0 && listen(listener_fd, 5) == 0,
         "listen");
    (void)start(be_sharer);
    (void)close(listener_fd);
}

void sharing_answer(const char *)
{
    char text[TEXT_BYTES] = "";
    char piece[9] = "";
    uint64_t count = 0;
    struct stat file;
    int caller = socket(AF_UNIX, SOCK_STREAM, 0);
    must(connect(caller, (const struct sockaddr *)&listener_name, sizeof listener_name) == 0 &&
             stat(listener_name.sun_path, &file) == 0,
         "connect");
    must(write(sharer.questions[1], text, sizeof text) == sizeof text, "ask");
    with_descriptor[0]++;
    without_name[0]++;
    with_name[0]++;
    (void)pthread_mutex_lock(&board->lock);
    board->turn = 1;
    (void)pthread_cond_broadcast(&board->changed);
    while (board->turn != 0) {
        (void)pthread_cond_wait(&board->changed, &board->lock);
    }
    int sum = ++board->sum;
    (void)pthread_mutex_unlock(&board->lock);
    must(read(sharer.answers[0], text, sizeof text) == sizeof text, "hear the answer");
    must(read(pair_fds[0], piece, 8) == 8, "read from the pair");
    must(read(event_fd, &count, sizeof count) == sizeof count, "read the eventfd");
    must(write(event_fd, &count, sizeof count) == sizeof count, "write the eventfd");
    char called = '\0';
    must(read(caller, &called, 1) == 1 && close(caller) == 0, "hear the listener");
    say("listener %o %c ", file.st_mode, called);
    uint8_t byte = 0;
    must(pread(memory_fd, &byte, 1, 1) == 1, "pread");
    say("%s | %s sum %d count %llu position %ld memory %d %d %d %d\n", text, piece, sum,
        (unsigned long long)count, (long)lseek(text_fd, 0, SEEK_CUR), byte, with_descriptor[1],
        without_name[1], with_name[1]);
}

/* ---- ends: children that end, before and after ---- */

static volatile sig_atomic_t told;
static pid_t exited, killed, living;
static struct line mortal;

static void on_child(int)
{
    told++;
}

static void exit_with_seven(void)
{
    _exit(7);
}

static void end_by_signal(void)
{
    (void)raise(SIGTERM);
}

/* The answer is its end. */
static void be_mortal(void)
{
    char text[TEXT_BYTES];
    line_hear(&mortal, text);
    _exit(42);
}

static void await_end(pid_t pid)
{
    siginfo_t info;
    must(waitid(P_PID, (id_t)pid, &info, WEXITED | WNOWAIT) == 0, "waitid");
}

void ends_prepare(void)
{
    const struct sigaction action = {.sa_handler = on_child, .sa_flags = SA_RESTART};
    must(sigaction(SIGCHLD, &action, nullptr) == 0, "sigaction");
    line_open(&mortal);
    exited = start(exit_with_seven);
    killed = start(end_by_signal);
    await_end(exited);
    await_end(killed);
    living = start(be_mortal);
    told = 0;
}

void ends_answer(const char *)
{
    pid_t *const children[] = {&exited, &killed, &living};
    char text[TEXT_BYTES] = "";
    must(write(mortal.questions[1], text, sizeof text) == sizeof text, "ask");
    await_end(living);
    for (size_t i = 0; i < 3; i++) {
        int status = 0;
        if (*children[i] == 0) {
            continue;
        }
        pid_t pid = waitpid(*children[i], &status, 0);
        say("%s %x\n", pid == *children[i] ? "ended" : "unknown", (unsigned)status);
    }
    say("told %d none left %d\n", told, waitpid(-1, nullptr, WNOHANG) == -1);
    exited = 0;
    killed = 0;
    told = 0;
    living = start(be_mortal);
}

/* ---- what cannot be carried ---- */

static void wait_forever(void)
{
    for (;;) {
        (void)pause();
    }
}

void orphan_prepare(void)
{
    pid_t pid = fork();
    if (pid == 0) {
        must(setsid() == getpid(), "setsid");
        if (fork() == 0) {
            wait_forever();
        }
        _exit(0);
    }
    must(waitpid(pid, nullptr, 0) == pid, "waitpid");
}

void stopped_prepare(void)
{
    pid_t pid = start(wait_forever);
    must(kill(pid, SIGSTOP) == 0 && waitpid(pid, nullptr, WUNTRACED) == pid, "stop a process");
}

/* Needs root in its own namespace, as the tests without a cell have it. */
void gap_prepare(void)
{
    int fd = open("/proc/sys/kernel/ns_last_pid", O_WRONLY);
    must(fd >= 0 && write(fd, "8999", 4) == 4 && close(fd) == 0, "ns_last_pid");
    (void)start(wait_forever);
}
