/* One byte to descriptor 3, or to standard output where there is no 3, then the end: the smallest
 * static program a bench can wait for. With an argument it stays until it is killed. Without libc,
 * whose start would be most of what is measured. */
#include <sys/syscall.h>

/* Both make a call whose fourth argument is 0. */
#ifdef __x86_64__
static long call(long number, long a, const void *b, long c)
{
    long result = 0;
    register long d __asm__("r10") = 0;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(d)
                     : "rcx", "r11", "memory");
    return result;
}

__asm__(".globl _start\n_start:\n    mov (%rsp), %rdi\n    and $-16, %rsp\n    call begin\n");
#else
static long call(long number, long a, const void *b, long c)
{
    register long x8 __asm__("x8") = number;
    register long x0 __asm__("x0") = a;
    register const void *x1 __asm__("x1") = b;
    register long x2 __asm__("x2") = c;
    register long x3 __asm__("x3") = 0;
    __asm__ volatile("svc #0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3) : "memory");
    return x0;
}

__asm__(".globl _start\n_start:\n    ldr x0, [sp]\n    bl begin\n");
#endif

__attribute__((noreturn, used)) void begin(long argc);

void begin(long argc)
{
    long result = call(SYS_write, 3, "x", 1) == 1 || call(SYS_write, 1, "x", 1) == 1 ? 0 : 1;
    if (argc > 1) {
        (void)call(SYS_ppoll, 0, 0, 0);
    }
    for (;;) {
        (void)call(SYS_exit_group, result, 0, 0);
    }
}
