/* Calls that a signal reached before the sentry did.
 *
 * Until the sentry has received a call, a signal ends the thread's wait (seccomp_unotify(2)):
 *
 *     the thread asks -> a signal comes -> its handler runs -> the call answers EINTR
 *
 * unless the handler was installed with SA_RESTART. Outside, sysinfo(2) and the others never answer
 * so, and no program expects it. Nothing was done yet, so the call can be made again, and the last
 * moment to say so is the handler's return (rt_sigreturn(2)): the registers that the thread goes on
 * with lie on its stack. The sentry sets them back to the instruction that asked, and lets the
 * kernel go on. That is for the program's own good alone: it may write there whatever it likes.
 *
 * A return from a handler can itself be reached by another signal; a program would not survive that
 * EINTR. The return from the other handler has it made again, too.
 *
 * The frame does not hold the call's number, so the sentry reads it from the program's code. That
 * works for the wrappers of C libraries, but not for syscall(2).
 *
 * Sources: seccomp_unotify(2), signal(7), sigreturn(2). */
#include "agent/cell/sentry/restart_x86_64.h"

#include "agent/cell/filter/restored_memory.h"
#include "agent/cell/filter/syscall_table.h"
#include "agent/cell/sentry/detour.h"
#include "agent/cell/sentry/lookups.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <ucontext.h>

enum {
    CALL_BYTES = 2,  /* of the machine's instruction `syscall` */
    CODE_BYTES = 32, /* of a program, up to the end of that instruction */
    NUMBER_BYTES = 4,
    REGISTERS = REG_RIP + 1,
};

/* ---- Which call it was ---- */

/* What an instruction of two registers, or of one and memory, looks like behind its opcode. */
static size_t operands_size(uint8_t modrm)
{
    unsigned mod = modrm >> 6;
    unsigned rm = modrm & 7;
    size_t sib = mod != 3 && rm == 4 ? 1 : 0;
    return 1 + sib + (mod == 1 ? 1 : mod == 2 || (mod == 0 && rm == 5) ? 4 : 0);
}

/* The size of an instruction as compilers put between the call's number and the call: it fills
 * another register than that of the number, or none. 0: something else. */
static size_t argument_size(const uint8_t *at, const uint8_t *end)
{
    uint8_t code[8] = {};
    memcpy(code, at, (size_t)(end - at) < sizeof code ? (size_t)(end - at) : sizeof code);
    size_t rex = (code[0] & 0xf0) == 0x40 ? 1 : 0;
    bool high_register = rex != 0 && (code[0] & 4) != 0; /* r8 and above, by the two fields */
    bool high_operand = rex != 0 && (code[0] & 1) != 0;
    const uint8_t *op = code + rex;
    bool to_operand = op[0] == 0x89 || op[0] == 0x31;                   /* mov, xor */
    bool to_register = op[0] == 0x8b || op[0] == 0x8d || op[0] == 0x33; /* mov, lea, xor */
    if ((to_operand && op[1] >= 0xc0 && ((op[1] & 7) != 0 || high_operand)) ||
        (to_register && ((op[1] >> 3 & 7) != 0 || high_register))) {
        return rex + 1 + operands_size(op[1]);
    }
    if (op[0] == 0x39) { /* cmp */
        return rex + 1 + operands_size(op[1]);
    }
    if (op[0] == 0x0f && (op[1] & 0xf0) == 0x40) { /* cmov */
        return (op[2] >> 3 & 7) != 0 || high_register ? rex + 2 + operands_size(op[2]) : 0;
    }
    bool whole = op[0] > 0xb8 && op[0] <= 0xbf; /* mov $number */
    if (whole || (op[0] == 0xb8 && high_operand)) {
        return rex + 1 + NUMBER_BYTES;
    }
    bool wide = op[0] == 0xc7 && op[1] >= 0xc0 && ((op[1] & 7) != 0 || high_operand);
    return wide ? rex + 2 + NUMBER_BYTES : 0;
}

/* The size of an instruction that says the number: mov $number, %eax or %rax. */
static size_t number_size(const uint8_t *at, const uint8_t *end)
{
    static const uint8_t wide[] = {0x48, 0xc7, 0xc0};
    size_t left = (size_t)(end - at);
    if (left >= 1 + NUMBER_BYTES && at[0] == 0xb8) {
        return 1 + NUMBER_BYTES;
    }
    return left >= sizeof wide + NUMBER_BYTES && memcmp(at, wide, sizeof wide) == 0
               ? sizeof wide + NUMBER_BYTES
               : 0;
}

static bool only_arguments(const uint8_t *at, const uint8_t *end)
{
    while (at < end) {
        size_t size = argument_size(at, end);
        if (size == 0 || size > (size_t)(end - at)) {
            return false;
        }
        at += size;
    }
    return true;
}

long restart_number(const uint8_t *code, size_t size)
{
    static const uint8_t call[CALL_BYTES] = {0x0f, 0x05};
    if (size < CALL_BYTES || memcmp(code + size - CALL_BYTES, call, CALL_BYTES) != 0) {
        return -1;
    }
    const uint8_t *end = code + size - CALL_BYTES;
    for (const uint8_t *at = end; at-- > code;) {
        size_t said = number_size(at, end);
        if (at > code && (at[-1] & 0xf1) == 0x41) {
            continue; /* With this before it, it fills r8. */
        }
        if (said != 0 && only_arguments(at + said, end)) {
            int32_t number = -1;
            memcpy(&number, at + said - NUMBER_BYTES, sizeof number);
            return number;
        }
    }
    return -1;
}

/* What the filter sends here, whatever the answer is; what the kernel does itself may mean its
 * EINTR. Most opens are the kernel's: see open_number. */
static bool comes_here(long number)
{
    if (number == SYS_open || number == SYS_openat) {
        return false;
    }
    const struct syscall_row *row = syscall_find((int)number);
    return call_handler((int)number) != nullptr || row == nullptr || row->class == SYSCALL_REFUSED;
}

static bool names_live_file(const struct sentry_call *c, greg_t address)
{
    for (size_t i = 0; i < MADE_FILES; i++) {
        char live[32];
        char path[sizeof live];
        const size_t size = (size_t)snprintf(live, sizeof live, "/proc/%s", made_name(i)) + 1;
        if (guest_read(&c->guest, (uint64_t)address, path, size) == 0 &&
            memcmp(path, live, size) == 0) {
            return true;
        }
    }
    return false;
}

enum { LARGE_FILE = 0100000 }; /* O_LARGEFILE, which musl adds to each open */

/* The flags of all opens that the filter may send to the sentry (open_rules). */
static bool are_mediated_flags(greg_t flags)
{
    const bool is_opendir = (flags & (O_DIRECTORY | O_NOCTTY)) == O_DIRECTORY;
    return (flags & (O_NONBLOCK | O_ACCMODE)) == O_NONBLOCK && !is_opendir;
}

/* Stricter, since the argument may belong to another call. */
static bool are_nonblocking_flags(greg_t argument)
{
    const greg_t others = O_CLOEXEC | O_NOFOLLOW | O_NOCTTY | O_NOATIME | O_DIRECTORY | LARGE_FILE;
    return (argument & ~others) == O_NONBLOCK && are_mediated_flags(argument);
}

static bool are_openat2_arguments(const struct sentry_call *c, const greg_t *registers)
{
    struct open_how how;
    return registers[REG_R10] == sizeof how &&
           guest_read(&c->guest, (uint64_t)registers[REG_RDX], &how, sizeof how) == 0 &&
           how.flags <= UINT32_MAX && how.mode <= ALLPERMS && how.resolve <= UINT8_MAX;
}

/* Returns the number of an open that has waited for the sentry (opens.c) or for one of its leases
 * (live_files.h), or -1. `number` is -1 with syscall(2), musl and glibc 2.41, which pass it in a
 * register. Then only arguments that no other call has identify an open. */
static long open_number(const struct sentry_call *c, long number, const greg_t *registers)
{
    const greg_t first = registers[REG_RDI], second = registers[REG_RSI];
    if ((number == SYS_open && are_mediated_flags(second)) ||
        (number == SYS_openat && are_mediated_flags(registers[REG_RDX]))) {
        return number;
    }
    if (number < 0 && are_openat2_arguments(c, registers)) {
        return SYS_openat2;
    }
    const bool is_openat = number == SYS_openat || (number < 0 && (int)first == AT_FDCWD);
    if (is_openat && (are_nonblocking_flags(registers[REG_RDX]) || names_live_file(c, second))) {
        return SYS_openat;
    }
    if (number < 0 && (second & LARGE_FILE) != 0 && are_nonblocking_flags(second)) {
        return SYS_open;
    }
    return (number == SYS_open || number < 0) && names_live_file(c, first) ? SYS_open : -1;
}

/* ---- The return ---- */

static long number_of(const struct sentry_call *c, uint64_t at)
{
    uint8_t code[CODE_BYTES];
    if (at == c->at) {
        return c->number; /* It has returned from the same place. */
    }
    return guest_read(&c->guest, at - sizeof code, code, sizeof code) == 0
               ? restart_number(code, sizeof code)
               : -1;
}

struct signal_return {
    const struct sentry_call *call;
    bool notes_lookups; /* lookups.h */
};

/* stack: where the handler's frame lies. */
static void repair(const struct signal_return *r, uint64_t stack)
{
    const struct sentry_call *c = r->call;
    greg_t registers[REGISTERS];
    uint64_t at = stack + offsetof(ucontext_t, uc_mcontext.gregs);
    if (guest_read(&c->guest, at, registers, sizeof registers) != 0 ||
        registers[REG_RAX] != -EINTR || registers[REG_RCX] != registers[REG_RIP]) {
        return; /* A call leaves its own address in that register. */
    }
    long number = number_of(c, (uint64_t)registers[REG_RIP]);
    if (number < 0 || !(comes_here(number) || (r->notes_lookups && lookups_have(number)))) {
        number = open_number(c, number, registers);
    }
    if (number >= 0) {
        registers[REG_RAX] = number;
        registers[REG_RIP] -= CALL_BYTES;
        (void)guest_write(&c->guest, at, registers, sizeof registers);
    }
}

static int64_t repair_by_detour(struct detour *d, const void *plan)
{
    repair(plan, d->asked->rsp);
    d->first = RESTORED_RETURN_MARK;
    return DETOUR_ASK_AGAIN;
}

/* /proc does not tell where the stack of an undumpable process is (prctl(2)): its registers do. */
struct answer call_rt_sigreturn(struct sentry *s, const struct sentry_call *c)
{
    const struct signal_return r = {c, s->lookups_fd >= 0};
    uint64_t stack = 0;
    int error = guest_stack_read(&c->guest, &stack);
    if (error == 0) {
        repair(&r, stack);
    } else if (error == -EACCES) {
        struct answer a = detour_take(s, c, repair_by_detour, &r);
        return a.later ? a : answer_go_on();
    }
    return answer_go_on();
}
