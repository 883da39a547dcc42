/* The state that CUDA and NCCL create in a process: abstract listeners, a thread that was named
 * through /proc, a raised limit of open files, and a descriptor above the usual limit. */
#include "guest.h"

#include <pthread.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { FILES = 3000, HIGH_FD = FILES - 1 };

/* The addresses differ only in their number of trailing NUL bytes. */
static const struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "\0a\0b"};
static struct {
    int type;
    socklen_t size;
    int fd;
} listeners[] = {
    {SOCK_SEQPACKET, sizeof(sa_family_t) + 4, -1},
    {SOCK_SEQPACKET, sizeof(sa_family_t) + 5, -1},
    {SOCK_STREAM, sizeof address, -1},
};
enum { LISTENERS = countof(listeners) };

static pthread_t thread;

static void *idle(void *unused)
{
    for (;;) {
        (void)pause();
    }
    return unused;
}

static void files_raise(void)
{
    struct rlimit files;
    must(getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur == 1024, "the soft limit");
    files.rlim_cur = FILES;
    must(setrlimit(RLIMIT_NOFILE, &files) == 0, "setrlimit");
}

void driver_prepare(void)
{
    files_raise();
    for (int i = 0; i < LISTENERS; i++) {
        int fd = socket(AF_UNIX, listeners[i].type, 0);
        must(bind(fd, (const struct sockaddr *)&address, listeners[i].size) == 0 &&
                 listen(fd, 128) == 0,
             "listen");
        listeners[i].fd = i == 0 ? dup2(fd, HIGH_FD) : fd;
    }
    must(pthread_create(&thread, nullptr, idle, nullptr) == 0 &&
             pthread_setname_np(thread, "cuda00001400006") == 0,
         "name a thread");
}

void driver_answer(const char *question)
{
    char name[16];
    struct rlimit files;
    must(pthread_getname_np(thread, name, sizeof name) == 0 && strcmp(name, "cuda00001400006") == 0,
         "the thread's name");
    must(getrlimit(RLIMIT_NOFILE, &files) == 0, "getrlimit");
    say("%s files %lu %lu", question, files.rlim_cur, files.rlim_max);
    for (int i = 0; i < LISTENERS; i++) {
        int caller = socket(AF_UNIX, listeners[i].type, 0);
        must(connect(caller, (const struct sockaddr *)&address, listeners[i].size) == 0 &&
                 close(accept(listeners[i].fd, nullptr, nullptr)) == 0 && close(caller) == 0,
             "accept");
    }
}
