#include "agent/runners/exec/memory_guard.h"

#include "common/file.h"
#include "common/runner/memory_socket.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

int memory_guard_open(struct memory_kills *kills)
{
    struct stat st;
    /* Only process 1 is sure to see no process outside its sandbox. */
    const bool given = getpid() == 1 && fstat(MEMORY_SOCKET_FD, &st) == 0 && S_ISSOCK(st.st_mode) &&
                       fcntl(MEMORY_SOCKET_FD, F_SETFD, FD_CLOEXEC) == 0;
    const char *limit = getenv("SKEP_MEMORY");
    if (given && limit != nullptr) {
        kills->memory.limit_bytes = strtoull(limit, nullptr, 10);
    }
    return given ? MEMORY_SOCKET_FD : -1;
}

static unsigned long resident_pages(long pid)
{
    char path[48], text[128];
    (void)snprintf(path, sizeof path, "/proc/%ld/statm", pid);
    return file_read_text(AT_FDCWD, path, 0, text, sizeof text)
               ? strtoul(text + strcspn(text, " "), nullptr, 10)
               : 0;
}

/* 0: there is no process but the runner. */
static pid_t largest_find(void)
{
    DIR *all = opendir("/proc");
    pid_t largest = 0;
    unsigned long most = 0;
    if (all == nullptr) {
        return 0;
    }
    for (const struct dirent *e = readdir(all); e != nullptr; e = readdir(all)) {
        const long pid = strtol(e->d_name, nullptr, 10);
        const unsigned long pages = pid > 1 ? resident_pages(pid) : 0;
        if (pages > most) {
            most = pages;
            largest = (pid_t)pid;
        }
    }
    (void)closedir(all);
    return largest;
}

void memory_guard_serve(int *fd, struct memory_kills *kills)
{
    char reason[MEMORY_SOCKET_REASON_BYTES] = "";
    const char answer = MEMORY_SOCKET_ANSWER;
    const ssize_t size = recv(*fd, reason, sizeof reason - 1, MSG_DONTWAIT);
    if (size > 0) {
        const pid_t pid = largest_find();
        if (pid > 1 && kill(pid, SIGKILL) == 0) {
            memory_kills_note(kills, reason);
        }
        (void)send(*fd, &answer, 1, MSG_DONTWAIT | MSG_NOSIGNAL);
    } else if (size == 0 || (errno != EAGAIN && errno != EINTR)) {
        (void)close(*fd);
        *fd = -1;
    }
}
