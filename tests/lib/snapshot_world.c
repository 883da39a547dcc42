#include "tests/lib/snapshot_world.h"

#include "agent/snapshot/format/state.h"
#include "agent/snapshot/format/touched.h"
#include "tests/lib/snapshot_keys.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <linux/sched.h>

static void must(bool good, const char *what)
{
    if (!good) {
        (void)fprintf(stderr, "snapshot_world: %s: %s\n", what, strerror(errno));
        exit(1);
    }
}

/* In the new process: its own view of files, and its descriptors in their places. */
static void enter(int log_fd, int channel_fd, const struct world_image *image)
{
    int input = open("/dev/null", O_RDONLY);
    /* A restored process has it too: a test that ends early leaves nobody behind. */
    must(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0, "PR_SET_PDEATHSIG");
    must(mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0, "private mounts");
    must(mount("tmpfs", "/tmp", "tmpfs", 0, nullptr) == 0, "mount /tmp");
    must(mount("tmpfs", "/dev/shm", "tmpfs", 0, nullptr) == 0, "mount /dev/shm");
    must(mount("proc", "/proc", "proc", 0, nullptr) == 0, "mount /proc");
    const int from[] = {input,
                        log_fd,
                        log_fd,
                        channel_fd,
                        image != nullptr ? image->state_fd : -1,
                        image != nullptr ? image->memory_fd : -1};
    const int count = image != nullptr ? 6 : 4;
    int high[6];
    for (int i = 0; i < count; i++) {
        high[i] = fcntl(from[i], F_DUPFD_CLOEXEC, 100);
        must(high[i] >= 0, "descriptors");
    }
    for (int i = 0; i < count; i++) {
        must(dup2(high[i], i) == i, "descriptors");
    }
    must(close_range((unsigned)count, ~0U, 0) == 0, "descriptors");
}

static void start(struct world *w, char *const args[], const struct world_image *image)
{
    int ends[2];
    int log[2];
    must(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0, "channel");
    must(pipe2(log, O_CLOEXEC) == 0 && fcntl(log[0], F_SETFL, O_NONBLOCK) == 0, "log");
    *w = (struct world){.channel_fd = ends[0], .log_fd = log[0]};
    struct clone_args clone = {.flags = CLONE_NEWPID | CLONE_NEWNS, .exit_signal = SIGCHLD};
    w->pid = (pid_t)syscall(SYS_clone3, &clone, sizeof clone);
    must(w->pid >= 0, "clone (this needs root)");
    if (w->pid == 0) {
        static char *const environment[] = {"PATH=/usr/bin:/bin", "SKEP_SNAPSHOT=memory", nullptr};
        enter(log[1], ends[1], image);
        must(image == nullptr || snapshot_keys_divert(SNAPSHOT_DESCRIPTOR_CHANNEL),
             "divert the keys");
        (void)execve(args[0], args, environment);
        _exit(127);
    }
    (void)close(ends[1]);
    (void)close(log[1]);
    must(image == nullptr || snapshot_keys_serve(w->channel_fd, image->state_fd), "set the keys");
}

void world_start(struct world *w, char *const args[])
{
    start(w, args, nullptr);
}

void world_restore(struct world *w, const struct world_image *image)
{
    static char *const args[] = {SNAPSHOT_RESTORE_PROGRAM, nullptr};
    start(w, args, image);
}

static void image_open(struct world_image *image)
{
    *image = (struct world_image){
        .state_fd = (int)syscall(SYS_memfd_create, "state", 1U),
        .memory_fd = (int)syscall(SYS_memfd_create, "memory", 1U),
    };
    must(image->state_fd >= 0 && image->memory_fd >= 0, "image");
}

/* Starts skep-checkpoint, with out as its standard output. */
static pid_t begin(pid_t process, const struct world_image *image, int out)
{
    pid_t pid = fork();
    must(pid >= 0, "fork");
    if (pid == 0) {
        char number[16];
        (void)snprintf(number, sizeof number, "%d", (int)process);
        int state = fcntl(image->state_fd, F_DUPFD, 100);
        int memory = fcntl(image->memory_fd, F_DUPFD, 100);
        (void)dup2(out, 1);
        (void)dup2(state, 10);
        (void)dup2(memory, 11);
        (void)execl(SNAPSHOT_CHECKPOINT_PROGRAM, "skep-checkpoint", number, "10", "11",
                    (char *)nullptr);
        _exit(127);
    }
    return pid;
}

void world_checkpoint(pid_t process, struct world_image *image)
{
    int out[2];
    image_open(image);
    must(pipe2(out, O_CLOEXEC) == 0, "pipe");
    pid_t pid = begin(process, image, out[1]);
    (void)close(out[1]);
    size_t size = 0;
    for (ssize_t got = 1; got > 0; size += got > 0 ? (size_t)got : 0) {
        got = read(out[0], image->said + size, sizeof image->said - 1 - size);
    }
    image->said[strcspn(image->said, "\n")] = '\0';
    (void)close(out[0]);
    int state = 0;
    must(waitpid(pid, &state, 0) == pid, "wait for skep-checkpoint");
    image->exit_code = WIFEXITED(state) ? WEXITSTATUS(state) : 128 + WTERMSIG(state);
}

void world_checkpoint_killed(pid_t process)
{
    struct world_image image;
    struct stat memory = {};
    int state = 0;
    image_open(&image);
    pid_t pid = begin(process, &image, 2);
    while (memory.st_size == 0 && waitpid(pid, &state, WNOHANG) == 0) {
        must(fstat(image.memory_fd, &memory) == 0, "memory");
    }
    must(memory.st_size != 0, "skep-checkpoint copies nothing");
    (void)kill(pid, SIGKILL);
    must(waitpid(pid, &state, 0) == pid, "wait for skep-checkpoint");
    world_image_close(&image);
}

/* Appends the ranges; false: the process is not there yet. */
static bool read_touched(struct bytes state, pid_t pid, struct buffer *ranges)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%d/pagemap", (int)pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    must(fd >= 0, path);
    struct status s = snapshot_touched_read(fd, state, ranges);
    (void)close(fd);
    return status_is_ok(s);
}

static size_t touched(const struct world_image *image, pid_t pid, bool learn)
{
    struct stat st;
    struct errmsg msg;
    struct buffer ranges = {};
    struct buffer learnt = {};
    must(fstat(image->state_fd, &st) == 0, "state");
    void *at = mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, image->state_fd, 0);
    must(at != MAP_FAILED, "state");
    const struct bytes state = bytes_of(at, (size_t)st.st_size);
    size_t count =
        read_touched(state, pid, &ranges) ? ranges.size / sizeof(struct snapshot_range) : 0;
    if (learn) {
        struct status s =
            snapshot_state_set_ranges(state, (const void *)ranges.data, count, &learnt, &msg);
        must(status_is_ok(s) && ftruncate(image->state_fd, (off_t)learnt.size) == 0 &&
                 pwrite(image->state_fd, learnt.data, learnt.size, 0) == (ssize_t)learnt.size,
             "state");
    }
    (void)munmap(at, (size_t)st.st_size);
    buffer_close(&ranges);
    buffer_close(&learnt);
    return count;
}

size_t world_image_touched(const struct world_image *image, pid_t pid)
{
    return touched(image, pid, false);
}

size_t world_image_learn(const struct world_image *image, pid_t pid)
{
    return touched(image, pid, true);
}

void world_image_close(struct world_image *image)
{
    (void)close(image->state_fd);
    (void)close(image->memory_fd);
}

ssize_t world_receive(const struct world *w, char *answer, size_t size)
{
    struct pollfd wait = {.fd = w->channel_fd, .events = POLLIN};
    int ready = poll(&wait, 1, WORLD_DEADLINE_MS);
    must(ready >= 0, "poll");
    if (ready == 0) {
        char text[WORLD_TEXT_BYTES];
        world_log(w, text, sizeof text);
        (void)fprintf(stderr, "snapshot_world: no answer; the log: %s\n", text);
        exit(1);
    }
    ssize_t got = recv(w->channel_fd, answer, size, 0);
    return got > 0 ? got : -1;
}

ssize_t world_ask(const struct world *w, const char *question, char *answer, size_t size)
{
    if (send(w->channel_fd, question, strlen(question), MSG_NOSIGNAL) < 0) {
        return -1;
    }
    return world_receive(w, answer, size);
}

void world_log(const struct world *w, char *text, size_t size)
{
    ssize_t got = read(w->log_fd, text, size - 1);
    text[got > 0 ? got : 0] = '\0';
}

int world_stop(struct world *w)
{
    int state = 0;
    (void)kill(w->pid, SIGKILL);
    must(waitpid(w->pid, &state, __WALL) == w->pid, "wait for a process");
    (void)close(w->channel_fd);
    (void)close(w->log_fd);
    return state;
}
