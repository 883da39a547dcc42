/* Process 1 of a gVisor sandbox: makes the runner's descriptors out of the three that runsc hands
 * in, and becomes the runner.
 *
 *     in:  0 the runner's channel, 1 the log, 2 the supervisor's ear (sandbox.h)
 *     out: 0 /dev/null, 1 and 2 the log, 3 the channel, 4 the ear if it is a socket
 *
 * On 2 it says LAUNCHER_READY before it becomes the runner, and after that only why it could not.
 * Without arguments it has shown that the sandbox works, and exits 0.
 *
 * A static program of its own, since an image need not have our libc. */
#include "agent/gvisor/launcher.h"

#include "agent/cell/common/program_search.h"
#include "common/runner/memory_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CHANNEL_FD = 3, EAR_FD = MEMORY_SOCKET_FD, EXIT_NOT_RUN = 127 };

#define STATX_LIBRARY "/skep-gvisor-statx.so" /* statx_preload.c; beside this program */

extern char **environ;

static int not_run(const char *what)
{
    char text[256];
    int size = snprintf(text, sizeof text, "%c%.160s: %s", LAUNCHER_FAILED, what, strerror(errno));
    (void)!write(EAR_FD, text, (size_t)size);
    return EXIT_NOT_RUN;
}

static bool needs_library(void)
{
    struct statx st;
    const bool is_step = prctl(PR_CAPBSET_READ, CAP_SETFCAP, 0, 0, 0) == 1;
    return is_step ||
           (statx(AT_FDCWD, "/", AT_NO_AUTOMOUNT, STATX_TYPE, &st) != 0 && errno == EINVAL);
}

static void library_preload(const char *program)
{
    static char list[2 * PATH_MAX];
    const char *own = getenv("LD_PRELOAD");
    (void)snprintf(list, sizeof list, "%s%s%.*s" STATX_LIBRARY, own != nullptr ? own : "",
                   own != nullptr ? ":" : "", (int)(basename(program) - program) - 1, program);
    (void)setenv("LD_PRELOAD", list, 1);
}

int main(int argc, char **argv)
{
    struct stat ear;
    const bool keeps_ear = fstat(STDERR_FILENO, &ear) == 0 && S_ISSOCK(ear.st_mode);
    /* The highest first, so that no step overwrites what a later one needs. */
    if (dup3(STDERR_FILENO, EAR_FD, keeps_ear ? 0 : O_CLOEXEC) < 0 ||
        dup2(STDIN_FILENO, CHANNEL_FD) < 0 || dup2(STDOUT_FILENO, STDERR_FILENO) < 0) {
        return not_run("descriptors");
    }
    int null_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (null_fd < 0 || dup2(null_fd, STDIN_FILENO) < 0) {
        return not_run("/dev/null");
    }
    const bool has_directory = argc > 2 && strcmp(argv[1], LAUNCHER_DIRECTORY) == 0;
    if ((keeps_ear || has_directory) && needs_library()) { /* a workstation, or a writable root */
        library_preload(argv[0]);
    }
    if (has_directory) {
        if (chdir(argv[2]) != 0) {
            return not_run(argv[2]);
        }
        argc -= 2;
        argv += 2;
    }
    static char found[PATH_MAX];
    if (argc > 1 && argv[1][0] != '/') {
        if (!program_search(argv[1], environ, found)) {
            (void)dprintf(EAR_FD, "%c%.100s " PROGRAM_NOT_FOUND_TEXT, LAUNCHER_FAILED, argv[1]);
            return EXIT_NOT_RUN;
        }
        argv[1] = found;
    }
    if (argc > 1 && access(argv[1], X_OK) != 0) {
        return not_run(argv[1]);
    }
    const char ready = LAUNCHER_READY;
    if (write(EAR_FD, &ready, 1) != 1) {
        return EXIT_NOT_RUN;
    }
    if (argc == 1) {
        return 0;
    }
    (void)execve(argv[1], argv + 1, environ);
    return not_run(argv[1]);
}
