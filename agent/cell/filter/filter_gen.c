/* Runs at build time: writes filter_program.c, the cell's seccomp programs as constants.
 *
 *     cell_filter_gen OUTPUT */
#include "agent/cell/filter/filter_table.h"
#include "common/cleanup.h"

#include <linux/filter.h>
#include <seccomp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum { INSTRUCTIONS_MAX = 4096 }; /* BPF_MAXINSNS */
enum { CALLS_MAX = 512 };

/* Programs by number: of cells with the bits of these, the sentry's two, and SET_ID. */
enum { GPU = 1, RESTORED = 2, INTERFACES = 4, TERMINAL = 8 };
enum { SENTRY = 16, SET_ID = 18, PROGRAMS_COUNT = 19 };

static struct status program_export(unsigned number, int fd, struct errmsg *msg)
{
    if (number == SET_ID) {
        return filter_export_set_id(fd, msg);
    }
    if (number >= SENTRY) {
        return filter_export_sentry(number > SENTRY, fd, msg);
    }
    const struct filter_kind kind = {.gpu = (number & GPU) != 0,
                                     .restored = (number & RESTORED) != 0,
                                     .interfaces = (number & INTERFACES) != 0,
                                     .terminal = (number & TERMINAL) != 0};
    return filter_export(kind, fd, msg);
}

/* 0: it could not be made. */
static size_t program_make(unsigned number, struct sock_filter *program)
{
    AUTO_CLOSE int fd = memfd_create("filter", MFD_CLOEXEC);
    struct errmsg msg = {""};
    if (fd < 0 || !status_is_ok(program_export(number, fd, &msg))) {
        (void)fprintf(stderr, "cell_filter_gen: %s\n", msg.text);
        return 0;
    }
    ssize_t size = pread(fd, program, INSTRUCTIONS_MAX * sizeof program[0], 0);
    size_t count = size > 0 ? (size_t)size / sizeof program[0] : 0;
    if (count == 0 || count == INSTRUCTIONS_MAX) {
        (void)fprintf(stderr, "cell_filter_gen: a program of %zu instructions\n", count);
        return 0;
    }
    return count;
}

static void program_print(FILE *out, unsigned number, const struct sock_filter *program,
                          size_t count)
{
    (void)fprintf(out, "\nstatic const struct sock_filter program_%u[] = {\n", number);
    for (size_t i = 0; i < count; i++) {
        (void)fprintf(out, "    {0x%02x, %u, %u, 0x%08x},\n", program[i].code, program[i].jt,
                      program[i].jf, program[i].k);
    }
    (void)fprintf(out, "};\n");
}

/* The names are arrays, because a table of pointers would be relocated at each start. */
static void names_print(FILE *out)
{
    (void)fprintf(out, "\nstatic const char names[%d][32] = {\n", CALLS_MAX);
    for (int number = 0; number < CALLS_MAX; number++) {
        char *name = seccomp_syscall_resolve_num_arch(SCMP_ARCH_NATIVE, number);
        (void)fprintf(out, "    \"%.31s\",\n", name != nullptr ? name : "");
        free(name);
    }
    (void)fprintf(out,
                  "};\n\nconst char *filter_call_name(int number)\n"
                  "{\n    return number >= 0 && number < %d ? names[number] : \"\";\n}\n",
                  CALLS_MAX);
}

static const char head[] = "/* Made by cell_filter_gen from agent/cell/filter_*.c. */\n"
                           "#include \"agent/cell/filter/filter.h\"\n";
static const char tail[] =
    "};\n\n"
    "const struct filter *filter_choose(bool gpu, bool restored, bool interfaces, bool terminal)\n"
    "{\n    return &filters[(gpu ? 1 : 0) + (restored ? 2 : 0) + (interfaces ? 4 : 0) +\n"
    "                    (terminal ? 8 : 0)];\n}\n\n"
    "const struct filter *filter_of_sentry(bool restored)\n"
    "{\n    return &filters[16 + (restored ? 1 : 0)];\n}\n\n"
    "const struct filter *filter_of_set_id(void)\n"
    "{\n    return &filters[18];\n}\n";

int main(int argc, char **argv)
{
    static struct sock_filter program[INSTRUCTIONS_MAX];
    size_t sizes[PROGRAMS_COUNT];
    if (argc != 2) {
        (void)fprintf(stderr, "usage: cell_filter_gen OUTPUT\n");
        return 2;
    }
    AUTO_FILE FILE *out = fopen(argv[1], "we");
    if (out == nullptr) {
        (void)fprintf(stderr, "cell_filter_gen: cannot write %s\n", argv[1]);
        return 1;
    }
    (void)fputs(head, out);
    for (unsigned i = 0; i < PROGRAMS_COUNT; i++) {
        sizes[i] = program_make(i, program);
        if (sizes[i] == 0) {
            return 1;
        }
        program_print(out, i, program, sizes[i]);
    }
    (void)fputs("\nstatic const struct filter filters[] = {\n", out);
    for (unsigned i = 0; i < PROGRAMS_COUNT; i++) {
        bool restored = i < SENTRY && (i & RESTORED) != 0;
        (void)fprintf(out, "    {program_%u, %zu, %s},\n", i, sizes[i],
                      restored ? "true" : "false");
    }
    (void)fputs(tail, out);
    names_print(out);
    return ferror(out) != 0 || fflush(out) != 0 ? 1 : 0;
}
