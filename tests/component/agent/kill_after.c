#include "tests/component/agent/kill_after.h"

#include "common/check.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SECONDS_MAX = 60, STOPS_MAX = 1000000, SYSTEM_CALL_STOP = SIGTRAP | 0x80 };

/* Closes `attached` when no system call of the victim can pass unseen. */
static bool trace(pid_t victim, unsigned long system_call, int attached)
{
    int status;
    if (ptrace(PTRACE_SEIZE, victim, 0L, (long)PTRACE_O_TRACESYSGOOD) != 0 ||
        ptrace(PTRACE_INTERRUPT, victim, 0L, 0L) != 0) {
        return false;
    }
    (void)close(attached);
    bool inside = false;
    for (int i = 0; i < STOPS_MAX && waitpid(victim, &status, __WALL) == victim; i++) {
        struct __ptrace_syscall_info call = {.op = PTRACE_SYSCALL_INFO_NONE};
        bool of_call = WSTOPSIG(status) == SYSTEM_CALL_STOP;
        if (!WIFSTOPPED(status) ||
            (of_call && ptrace(PTRACE_GET_SYSCALL_INFO, victim, sizeof call, &call) < 0)) {
            return false;
        }
        if (call.op == PTRACE_SYSCALL_INFO_ENTRY) {
            inside = call.entry.nr == system_call;
        } else if (call.op == PTRACE_SYSCALL_INFO_EXIT && inside && call.exit.rval > 0) {
            return kill(victim, SIGKILL) == 0;
        }
        long passed_on = of_call || status >> 16 != 0 ? 0 : WSTOPSIG(status);
        if (ptrace(PTRACE_SYSCALL, victim, 0L, passed_on) != 0) {
            return false;
        }
    }
    return false;
}

pid_t kill_after(pid_t victim, unsigned long system_call)
{
    int ends[2];
    CHECK(pipe2(ends, O_CLOEXEC) == 0);
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        (void)alarm(SECONDS_MAX);
        _exit(trace(victim, system_call, ends[1]) ? 0 : 1);
    }
    char none;
    (void)close(ends[1]);
    CHECK(read(ends[0], &none, 1) == 0);
    (void)close(ends[0]);
    return child;
}
