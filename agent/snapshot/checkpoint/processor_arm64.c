/* The kernel sets an interrupted system call back before a tracer sees the thread, so the registers
 * already repeat that call. A call that ends with EINTR instead, such as epoll_wait, has lost its
 * first argument to the result. The program sees that EINTR. */
#include "agent/snapshot/checkpoint/processor.h"

#include "common/check.h"

#include <elf.h>
#include <errno.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/ptrace.h>
#include <sys/uio.h>

#include <asm/ptrace.h>

enum { NUMBER_REGISTER = 8, VECTORS = 32, PREDICATES = 16, NEON_BYTES = 16 };
enum { STREAMING_SET = 0x40b, MATRIX_SET = 0x40c }; /* NT_ARM_SSVE, NT_ARM_ZA: Linux 5.19 */

uint64_t processor_pc(const struct user_regs_struct *r)
{
    return r->pc;
}

uint64_t processor_sp(const struct user_regs_struct *r)
{
    return r->sp;
}

int64_t processor_result(const struct user_regs_struct *r)
{
    return (int64_t)r->regs[0];
}

/* A thread may have stopped right after an indirect branch. With branch target identification, any
 * instruction but a landing pad would then raise SIGILL. */
void processor_jump(struct user_regs_struct *r, uint64_t address)
{
    r->pc = address;
    r->pstate &= ~(unsigned long long)PSR_BTYPE_MASK;
}

void processor_set_call(struct user_regs_struct *r, uint64_t address, long number,
                        const uint64_t arguments[6])
{
    processor_jump(r, address);
    r->regs[NUMBER_REGISTER] = (unsigned long long)number;
    for (size_t i = 0; i < 6; i++) {
        r->regs[i] = arguments[i];
    }
}

struct bytes processor_call_instruction(void)
{
    static const uint8_t code[] = {0x01, 0x00, 0x00, 0xd4}; /* svc #0 */
    return bytes_of(code, sizeof code);
}

/* Reads the first `size` bytes of a register set. False if the machine lacks that set. */
static bool set_read(pid_t tid, uintptr_t set, void *out, size_t size)
{
    struct iovec range = {.iov_base = out, .iov_len = size};
    return ptrace(PTRACE_GETREGSET, tid, (void *)set, &range) == 0;
}

/* ---- SVE and SME ---- */

static bool is_zero(const uint8_t *bytes, size_t size)
{
    return size == 0 || (bytes[0] == 0 && memcmp(bytes, bytes + 1, size - 1) == 0);
}

/* A system call zeroes all that SVE adds to the NEON registers, but newer kernels may still report
 * the thread as a user of SVE. So the content decides. */
static bool uses_sve(pid_t tid)
{
    enum { QUADWORDS_MAX = 16 }; /* of a vector, by the architecture */
    static alignas(16) uint8_t set[SVE_PT_SIZE(QUADWORDS_MAX, SVE_PT_REGS_SVE)];
    struct user_sve_header header;
    if (!set_read(tid, NT_ARM_SVE, set, sizeof set)) {
        return false;
    }
    memcpy(&header, set, sizeof header);
    if ((header.flags & SVE_PT_REGS_MASK) != SVE_PT_REGS_SVE) {
        return false;
    }
    const size_t vector_bytes = header.vl;
    CHECK(vector_bytes >= NEON_BYTES && vector_bytes <= QUADWORDS_MAX * NEON_BYTES);
    const uint8_t *vector = set + SVE_PT_REGS_OFFSET;
    for (size_t i = 0; i < VECTORS; i++, vector += vector_bytes) {
        if (!is_zero(vector + NEON_BYTES, vector_bytes - NEON_BYTES)) {
            return true;
        }
    }
    /* The predicates and the first-fault register follow, with a bit for each byte of a vector. */
    return !is_zero(vector, (PREDICATES + 1) * (vector_bytes / 8));
}

static bool uses_sme(pid_t tid)
{
    struct user_sve_header streaming;
    struct user_za_header matrix;
    if (set_read(tid, STREAMING_SET, &streaming, sizeof streaming) &&
        (streaming.flags & SVE_PT_REGS_MASK) == SVE_PT_REGS_SVE) {
        return true;
    }
    return set_read(tid, MATRIX_SET, &matrix, sizeof matrix) && matrix.size > sizeof matrix;
}

struct status processor_refuse(pid_t tid, struct errmsg *msg)
{
    if (uses_sme(tid)) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "a thread that uses the matrix extension (SME)");
    }
    if (uses_sve(tid)) {
        return status_fail(msg, STATUS_UNAVAILABLE, "a thread that computes with SVE");
    }
    return status_ok();
}

/* ---- The state ---- */

struct status processor_thread_write(const struct frozen_thread *t, struct snapshot_thread *row,
                                     struct snapshot_draft *d, struct errmsg *msg)
{
    struct user_fpsimd_struct neon;
    static_assert(sizeof t->registers == sizeof row->registers, "the same registers");
    memcpy(row->registers, &t->registers, sizeof row->registers);
    if (!set_read(t->tid, NT_ARM_TLS, &row->thread_pointer, sizeof row->thread_pointer) ||
        !set_read(t->tid, NT_PRFPREG, &neon, sizeof neon)) {
        return status_fail(msg, STATUS_IO, "registers: %s", strerror(errno));
    }
    struct snapshot_vectors vectors = {.status = neon.fpsr, .control = neon.fpcr};
    memcpy(vectors.registers, neon.vregs, sizeof vectors.registers);
    d->header.xsave_bytes = sizeof vectors;
    return snapshot_draft_add(d, SNAPSHOT_XSAVE, &vectors, sizeof vectors);
}

static struct status keys_read(pid_t tid, struct snapshot_pointer_keys *out, struct errmsg *msg)
{
    if (!set_read(tid, NT_ARM_PACA_KEYS, out->address, sizeof out->address) ||
        !set_read(tid, NT_ARM_PACG_KEYS, out->generic, sizeof out->generic)) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "a kernel that does not show the keys of pointer authentication (%s)",
                           strerror(errno));
    }
    return status_ok();
}

/* Restored threads inherit the keys from the first thread. A cell lets no thread change its own. */
struct status processor_process_write(struct frozen *f, struct snapshot_draft *d,
                                      struct errmsg *msg)
{
    if ((getauxval(AT_HWCAP) & (HWCAP_PACA | HWCAP_PACG)) == 0) {
        return status_ok();
    }
    CHECK(d->sections[SNAPSHOT_XSAVE].size >= sizeof(struct snapshot_vectors));
    struct snapshot_vectors *first = (void *)d->sections[SNAPSHOT_XSAVE].data;
    TRY(keys_read(f->threads[0].tid, &first->keys, msg));
    first->has_keys = 1;
    for (size_t i = 1; i < f->count; i++) {
        struct snapshot_pointer_keys keys;
        TRY(keys_read(f->threads[i].tid, &keys, msg));
        if (memcmp(&keys, &first->keys, sizeof keys) != 0) {
            return status_fail(msg, STATUS_UNSUPPORTED,
                               "threads with different keys of pointer authentication");
        }
    }
    return status_ok();
}
