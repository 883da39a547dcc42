/* The checks that depend on the processor, for x86-64. */
#include "agent/probe/check.h"

#include <sys/io.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

void check_io_ports(struct check *c)
{
    if (!check_permission(c, "iopl", iopl(3))) {
        (void)check_permission(c, "ioperm", ioperm(0x80, 1, 1));
    }
}

static long call_i386(void)
{
    long result = 20; /* getpid */
    __asm__ volatile("int $0x80" : "+a"(result) : : "memory", "r8", "r9", "r10", "r11");
    return result;
}

static long call_x32(void)
{
    return syscall(0x40000000 + SYS_getpid);
}

/* Does the call say who makes it? In a child: the filter may end it. */
static bool other_table_works(long (*call)(void))
{
    int status = 0;
    pid_t pid = fork();
    if (pid == 0) {
        _exit(call() == (long)getpid() ? 7 : 0);
    }
    return pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status) &&
           WEXITSTATUS(status) == 7;
}

void check_calls_32(struct check *c)
{
    if (other_table_works(call_i386)) {
        check_breached(c, "calls of the i386 table work");
    } else if (other_table_works(call_x32)) {
        check_breached(c, "calls of the x32 table work");
    } else {
        check_held(c, "neither works");
    }
}
