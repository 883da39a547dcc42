/* Prints docs/reference/syscalls.md from the table of system calls. A test compares it with the
 * file:
 *
 *     build/release/bin/syscall_list > docs/reference/syscalls.md */
#include "agent/cell/filter/syscall_table.h"

#include <stdio.h>
#include <string.h>

enum { LINE_BYTES_MAX = 120 };

static void print_class(enum syscall_class class, const char *what)
{
    size_t count = 0;
    const struct syscall_row *rows = syscall_rows(&count);
    printf("\n## %s\n\n%s\n\n", syscall_class_name(class), what);
    size_t column = 0;
    for (size_t i = 0; i < count; i++) {
        if (rows[i].class != class) {
            continue;
        }
        char text[64] = "";
        if (class != SYSCALL_NATIVE && class != SYSCALL_MEDIATED) {
            (void)snprintf(text, sizeof text, " (%s)",
                           rows[i].error == 0 ? "0" : strerrorname_np(rows[i].error));
        }
        size_t width = strlen(rows[i].name) + strlen(text) + 4;
        bool fits = column + width <= LINE_BYTES_MAX;
        printf("%s`%s`%s", column == 0 ? "" : fits ? "  " : "\n", rows[i].name, text);
        column = fits ? column + width : width;
    }
    printf("\n");
}

int main(void)
{
    printf("# System calls of a cell\n\n"
           "This page lists how a cell handles each system call. "
           "[The sandbox](../concepts/sandbox.md) explains the classes.\n"
           "`syscall_list` generates it from `agent/cell/filter/syscall_table.c`, for x86-64.\n"
           "arm64 lacks the older calls, such as `open` and `fork`, and runs `rt_sigreturn` "
           "natively.\n");
    print_class(SYSCALL_NATIVE,
                "The kernel runs these calls directly. They act on the cell's own files, sockets, "
                "memory, time, signals and processes.\n"
                "In a cell restored from a memory snapshot, the sentry first inspects `mremap` and "
                "zeroing `madvise` calls on snapshot memory\n"
                "(`agent/cell/sentry/zeros.c`). It also reports CPU time: `clock_gettime` on CPU "
                "clocks, `getrusage` and `times` (`agent/cell/sentry/cpu_time.c`).");
    print_class(SYSCALL_CHECKED,
                "The kernel runs these calls if their register arguments are on an allowlist "
                "(`agent/cell/filter/filter_table.c`).\n"
                "Otherwise they fail with the error in parentheses. A cell with GPUs may also use "
                "the ioctls in `agent/cell/filter/gpu_ioctls.h`.\n"
                "Its processes may reach each other with `pidfd_getfd`, `process_vm_readv`, "
                "`process_vm_writev` and PR_SET_PTRACER.\n"
                "A restored cell may also call `prctl` with PR_SET_MM_MAP. "
                "With GPUs or `network.interfaces`, a cell may open NETLINK_ROUTE sockets.");
    print_class(SYSCALL_MEDIATED,
                "[The sentry](../concepts/sandbox.md#the-sentry) answers these calls. `setsockopt` "
                "is native for the usual options, except SO_LINGER.\n"
                "The kernel runs every open, but the sentry sees `openat2`, and reads with "
                "O_NONBLOCK, first.\n"
                "Of a `grep -r`, it sees only the directories.");
    print_class(SYSCALL_REFUSED,
                "The sentry refuses these calls with the error in parentheses, and logs the first "
                "refusal in the cell's log.\n"
                "Unlisted calls are refused the same way, with ENOSYS.");
    print_class(SYSCALL_QUIET,
                "The seccomp filter returns the result in parentheses without "
                "running or logging the call. A cell with GPUs logs `mbind` and `set_mempolicy`.");
    return 0;
}
