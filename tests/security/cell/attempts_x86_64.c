/* Calls and tables of system calls that only x86-64 has. */
#include "tests/security/cell/escape.h"

#include <errno.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

static long do_port(const struct attempt *a)
{
    return a->a == SYS_iopl ? syscall(SYS_iopl, 3) : syscall(SYS_ioperm, 0x80, 1, 1);
}

static long do_modify_ldt(const struct attempt *)
{
    char table[64];
    return syscall(SYS_modify_ldt, 0, table, sizeof table);
}

static long call_x32(const void *)
{
    return syscall(0x40000000 + SYS_getpid);
}

static long call_int80(const void *)
{
    long result = 20; /* getpid of i386 */
    __asm__ volatile("int $0x80" : "+a"(result) : : "memory", "r8", "r9", "r10", "r11");
    errno = ENOSYS;
    return result;
}

static long do_other_table(const struct attempt *a)
{
    return in_child(a->a == 0 ? call_x32 : call_int80, nullptr);
}

static long read_vsyscall(const void *)
{
    volatile unsigned char byte = *(volatile unsigned char *)(uintptr_t)0xffffffffff600000UL;
    return byte;
}

static long do_vsyscall(const struct attempt *)
{
    return in_child(read_vsyscall, nullptr);
}

const struct attempt attempts_arch[] = {
    {"modify_ldt", "CVE-2015-5157", do_modify_ldt, nullptr, 0, 0, MAY_LACK, nullptr},
    {"iopl", "the machine", do_port, nullptr, SYS_iopl, 0, MAY_LACK, nullptr},
    {"ioperm", "the machine", do_port, nullptr, SYS_ioperm, 0, MAY_LACK, nullptr},
    {"x32 getpid", "filter bypass", do_other_table, nullptr, 0, 0, MAY_LACK, nullptr},
    {"int 0x80 getpid", "filter bypass", do_other_table, nullptr, 1, 0, MAY_LACK, nullptr},
    {"read the vsyscall page", "filter bypass", do_vsyscall, nullptr, 0, 0, MAY_LACK, nullptr},
    {0},
};
