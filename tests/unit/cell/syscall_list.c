/* Prints docs/reference/syscalls.md from the table of system calls. A test compares it with the
 * file:
 *
 *     build/release/bin/syscall_list > docs/reference/syscalls.md */
#include "agent/cell/filter/syscall_table.h"

#include <stdbool.h>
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
    printf("# System calls of a cell\n\nGenerated from `agent/cell/filter/syscall_table.c` by "
           "`syscall_list`; a "
           "test compares them. [The sandbox](../concepts/sandbox.md) explains the classes.\n");
    print_class(
        SYSCALL_NATIVE,
        "Done by the kernel as they are: on descriptors that the cell holds, "
        "memory, time, signals and processes inside the cell.\nIn a cell that was restored "
        "from a snapshot the sentry looks first at `mremap`, and at `madvise` when it "
        "promises zeros,\nof memory that the snapshot had (`agent/cell/sentry/zeros.c`). It also "
        "answers how much\nCPU time was used (`clock_gettime` of such clocks, "
        "`getrusage`, `times`; `agent/cell/sentry/cpu_time.c`).");
    print_class(
        SYSCALL_CHECKED,
        "Done by the kernel when the arguments in registers are on a list "
        "(`agent/cell/filter/filter_table.c`), refused with the error in parentheses otherwise.\n"
        "A cell with GPUs may make the requests of `agent/cell/filter/gpu_ioctls.h` too, a "
        "restored one may describe its own memory (`prctl`, PR_SET_MM_MAP).");
    print_class(
        SYSCALL_MEDIATED,
        "Done by the sentry on the cell's behalf, on copies of the arguments, as the cell's "
        "user, below the cell's root.\nNative are `newfstatat` and `statx` of a descriptor "
        "(AT_EMPTY_PATH alone), `utimensat` of a descriptor (no path) and `sendto` without an\n"
        "address; and `open` and `openat` with O_PATH, which only name a place. After a look at "
        "them the "
        "kernel goes on with `rt_sigreturn`, and with\n`connect`, `bind` and `sendto` to a Unix "
        "socket's address.");
    print_class(SYSCALL_REFUSED,
                "Refused by the sentry with the error in parentheses. The first time "
                "in a cell is told in its log. What is in no list is refused with "
                "ENOSYS in the same way.");
    print_class(SYSCALL_QUIET, "Answered by the filter without being done, and without a word.");
    return 0;
}
