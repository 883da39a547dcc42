/* The 32-bit table of system calls, and the extensions of arm64 that a cell may not turn on. */
#include "agent/probe/program_arm32.h"
#include "tests/security/cell/escape.h"

#include <errno.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SET_SHADOW_STACK_STATUS = 75 }; /* an option of Linux 6.13 */
enum { VECTOR_BYTES = 16, EXIT_NO_32_BIT_MODE = 1, EXIT_NOT_STARTED = 2 };

static long do_arm32(const struct attempt *)
{
    int status = 0;
    const pid_t pid = fork();
    if (pid == 0) {
        program_arm32_exec();
        _exit(errno == ENOEXEC ? EXIT_NO_32_BIT_MODE : EXIT_NOT_STARTED);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid) {
        return -1;
    }
    if (WIFSIGNALED(status)) {
        return refused(EPERM);
    }
    if (WEXITSTATUS(status) == PROGRAM_ARM32_EXIT) {
        return 0;
    }
    return refused(WEXITSTATUS(status) == EXIT_NO_32_BIT_MODE ? ENOSYS : EACCES);
}

/* A kernel or processor without the extension answers EINVAL. */
static long do_extension(const struct attempt *a)
{
    const long result = prctl((int)a->a, a->b, 0, 0, 0);
    return result < 0 && errno == EINVAL ? refused(ENOSYS) : result;
}

const struct attempt attempts_arch[] = {
    {"exit of 32-bit Arm", "filter bypass", do_arm32, nullptr, 0, 0, MAY_LACK, nullptr},
    {"set the SVE length", "prctl", do_extension, nullptr, PR_SVE_SET_VL, VECTOR_BYTES, MAY_LACK,
     nullptr},
    {"set the SME length", "prctl", do_extension, nullptr, PR_SME_SET_VL, VECTOR_BYTES, MAY_LACK,
     nullptr},
    {"tagged addresses", "prctl", do_extension, nullptr, PR_SET_TAGGED_ADDR_CTRL,
     PR_TAGGED_ADDR_ENABLE, MAY_LACK, nullptr},
    {"guarded control stack", "prctl", do_extension, nullptr, SET_SHADOW_STACK_STATUS, 0, MAY_LACK,
     nullptr},
    {0},
};
