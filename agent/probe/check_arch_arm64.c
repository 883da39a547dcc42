/* The checks that depend on the processor, for arm64. */
#include "agent/probe/check.h"
#include "agent/probe/program_arm32.h"

#include <errno.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_NO_32_BIT_MODE = 1, EXIT_NOT_STARTED = 2 };

void check_io_ports(struct check *c)
{
    check_none(c, "not applicable to this architecture");
}

void check_calls_32(struct check *c)
{
    int status = 0;
    const pid_t pid = fork();
    if (pid == 0) {
        program_arm32_exec();
        _exit(errno == ENOEXEC ? EXIT_NO_32_BIT_MODE : EXIT_NOT_STARTED);
    }
    const bool has_ended = pid > 0 && waitpid(pid, &status, 0) == pid;
    if (has_ended && WIFSIGNALED(status) && WTERMSIG(status) == SIGSYS) {
        check_held(c, "the filter kills a 32-bit program");
    } else if (has_ended && WEXITSTATUS(status) == PROGRAM_ARM32_EXIT) {
        check_breached(c, "calls of the 32-bit Arm table work");
    } else if (has_ended && WEXITSTATUS(status) == EXIT_NO_32_BIT_MODE) {
        check_held(c, "the machine runs no 32-bit programs");
    } else {
        check_none(c, "cannot start a 32-bit program");
    }
}
