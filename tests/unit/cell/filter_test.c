/* The finished seccomp program, run by a small interpreter of classic BPF (as much of it as
 * libseccomp writes): what it answers to calls that no test may really make. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/filter/arch.h"
#include "agent/cell/filter/filter.h"
#include "agent/cell/filter/gpu_ioctls.h"
#include "agent/cell/filter/restored_memory.h"
#include "agent/cell/filter/syscall_table.h"
#include "agent/cell/sentry/calls.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/bpf_common.h>
#include <linux/sched.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>

static bool jumps(const struct sock_filter *i, uint32_t a)
{
    switch (BPF_OP(i->code)) {
    case BPF_JEQ:
        return a == i->k;
    case BPF_JGT:
        return a > i->k;
    case BPF_JGE:
        return a >= i->k;
    case BPF_JSET:
        return (a & i->k) != 0;
    default:
        fail_msg("unknown jump %x", i->code);
        return false;
    }
}

static uint32_t run_of(const struct filter *f, const struct seccomp_data *data)
{
    uint32_t a = 0;
    for (size_t at = 0; at < f->size; at++) {
        const struct sock_filter *i = &f->code[at];
        switch (BPF_CLASS(i->code)) {
        case BPF_LD:
            assert_true(i->k + sizeof a <= sizeof *data);
            memcpy(&a, (const char *)data + i->k, sizeof a);
            break;
        case BPF_ALU:
            assert_int_equal(BPF_OP(i->code), BPF_AND);
            a &= i->k;
            break;
        case BPF_JMP:
            if (BPF_OP(i->code) == BPF_JA) {
                at += i->k;
            } else {
                at += jumps(i, a) ? i->jt : i->jf;
            }
            break;
        case BPF_RET:
            return i->k;
        default:
            fail_msg("unknown instruction %x", i->code);
        }
    }
    fail_msg("the program ran past its end");
    return 0;
}

/* Of an ordinary cell. */
static uint32_t run(const struct seccomp_data *data)
{
    return run_of(filter_choose(false, false, false, false), data);
}

static uint32_t ask_of(const struct filter *f, long number, uint64_t a0, uint64_t a1, uint64_t a2)
{
    struct seccomp_data data = {.nr = (int)number, .arch = ARCH_AUDIT, .args = {a0, a1, a2}};
    return run_of(f, &data);
}

static uint32_t ask(long number, uint64_t a0, uint64_t a1, uint64_t a2)
{
    return ask_of(filter_choose(false, false, false, false), number, a0, a1, a2);
}

#define ALLOWED SECCOMP_RET_ALLOW
#define ANSWERED(error) (SECCOMP_RET_ERRNO | (uint32_t)(error))
#define TO_SENTRY SECCOMP_RET_USER_NOTIF

static void assert_refused(long number, int error)
{
    const struct syscall_row *row = syscall_find((int)number);
    assert_non_null(row);
    assert_int_equal(row->error, error);
    assert_true(row->class == SYSCALL_REFUSED || row->class == SYSCALL_CHECKED);
    assert_null(call_handler((int)number));
}

static void ordinary_calls_are_allowed(void **)
{
    static const long calls[] = {SYS_read,    SYS_write,     SYS_fstat,        SYS_mmap,
                                 SYS_futex,   SYS_execve,    SYS_exit_group,   SYS_sendmsg,
                                 SYS_recvmsg, SYS_getrandom, SYS_clock_gettime};
    for (size_t i = 0; i < countof(calls); i++) {
        assert_int_equal(ask(calls[i], 0, 0, 0), ALLOWED);
    }
}

static void dangerous_calls_are_refused(void **)
{
    static const long calls[] = {
        SYS_mount,   SYS_umount2,     SYS_unshare, SYS_setns,       SYS_ptrace,
        SYS_bpf,     SYS_keyctl,      SYS_chroot,  SYS_init_module, SYS_perf_event_open,
        SYS_fsopen,  SYS_open_tree,   SYS_reboot,  SYS_userfaultfd, SYS_process_vm_writev,
        SYS_seccomp, SYS_pidfd_getfd,
    };
    for (size_t i = 0; i < countof(calls); i++) {
        assert_int_equal(ask(calls[i], 0, 0, 0), TO_SENTRY);
        assert_refused(calls[i], EPERM);
    }
}

static void only_route_sockets_come_with_interfaces(void **)
{
    assert_int_equal(ask(SYS_socket, AF_NETLINK, SOCK_RAW, 0), TO_SENTRY);
    for (unsigned kind = 0; kind < 4; kind++) {
        const struct filter *f = filter_choose((kind & 1) != 0, (kind & 2) != 0, true, false);
        for (uint64_t protocol = 0; protocol < 32; protocol++) {
            assert_int_equal(ask_of(f, SYS_socket, AF_NETLINK, SOCK_RAW, protocol),
                             protocol == 0 ? ALLOWED : TO_SENTRY);
        }
        assert_int_equal(ask_of(f, SYS_socket, AF_PACKET, SOCK_RAW, 0), TO_SENTRY);
    }
}

static void terminals_come_without_forged_input(void **)
{
    static const uint64_t refused[] = {TIOCSTI, TIOCSETD, TIOCLINUX, TIOCCONS, TIOCGPTPEER};
    const uint64_t high = UINT64_C(0xffffffff) << 32;
    assert_int_equal(ask(SYS_ioctl, 3, TIOCGPTN, 0), TO_SENTRY);
    for (unsigned kind = 0; kind < 8; kind++) {
        const struct filter *f =
            filter_choose((kind & 1) != 0, (kind & 2) != 0, (kind & 4) != 0, true);
        assert_int_equal(ask_of(f, SYS_ioctl, 3, TIOCGPTN, 0), ALLOWED);
        assert_int_equal(ask_of(f, SYS_ioctl, 3, TIOCGPTN | high, 0), ALLOWED); /* from musl */
        for (size_t i = 0; i < countof(refused); i++) {
            assert_int_equal(ask_of(f, SYS_ioctl, 3, refused[i], 0), TO_SENTRY);
            assert_int_equal(ask_of(f, SYS_ioctl, 3, refused[i] | high, 0), TO_SENTRY);
        }
    }
}

static void numa_hints_are_refused_without_a_line(void **)
{
    assert_int_equal(ask(SYS_mbind, 0, 0, 0), ANSWERED(EPERM));
    assert_int_equal(ask(SYS_set_mempolicy, 0, 0, 0), ANSWERED(EPERM));
}

static void calls_with_an_older_way_do_not_exist(void **)
{
    assert_int_equal(ask(SYS_clone3, 0, 0, 0), ANSWERED(ENOSYS));
    assert_int_equal(ask(SYS_io_uring_setup, 0, 0, 0), TO_SENTRY);
    assert_refused(SYS_io_uring_setup, ENOSYS);
}

/* Also those that the kernel will only have tomorrow. */
static void unknown_calls_do_not_exist(void **)
{
    for (long number = 470; number < 2000; number++) {
        assert_int_equal(ask(number, 0, 0, 0), TO_SENTRY);
        assert_null(call_handler((int)number));
        assert_null(syscall_find((int)number));
    }
}

/* What the sentry does in restored cells, and the kernel in all others. */
static bool is_restored_only(long number)
{
    return number == SYS_madvise || number == SYS_mremap || number == SYS_clock_gettime ||
           number == SYS_getrusage || number == SYS_times;
}

static void mediated_calls_have_a_handler(void **)
{
    size_t count = 0;
    const struct syscall_row *rows = syscall_rows(&count);
    for (size_t i = 0; i < count; i++) {
        bool mediated = rows[i].class == SYSCALL_MEDIATED;
        bool restored = is_restored_only(rows[i].number);
        bool served = mediated || restored; /* in restored cells */
        served |= ask_of(filter_of_set_id(), rows[i].number, 3, S_ISUID, S_ISUID) == TO_SENTRY;
        served |= rows[i].class == SYSCALL_REFUSED && strstr(rows[i].name, "xattr") != nullptr;
        served |= rows[i].number == SYS_prctl && ARCH_AUDIT == AUDIT_ARCH_AARCH64; /* its keys */
        assert_int_equal(served, call_handler(rows[i].number) != nullptr);
        bool partly = rows[i].number == SYS_setsockopt || strcmp(rows[i].name, "open") == 0 ||
                      rows[i].number == SYS_openat;
        if (mediated && !partly) { /* the tests below */
            assert_int_equal(ask(rows[i].number, 1, 1, 1), TO_SENTRY);
        }
        assert_ptr_equal(syscall_find(rows[i].number), &rows[i]); /* each has one row */
    }
}

static void calls_with_paths_and_addresses_are_native(void **)
{
    enum { FCHMODAT2 = 452 };
    static const int calls[] = {SYS_openat,     SYS_newfstatat, SYS_statx,
                                SYS_readlinkat, SYS_renameat2,  FCHMODAT2,
                                SYS_connect,    SYS_bind,       SYS_sendto};
    for (size_t i = 0; i < countof(calls); i++) {
        const struct seccomp_data data = {
            .nr = calls[i], .arch = ARCH_AUDIT, .args = {1, 1, 1, 1, 1}};
        assert_int_equal(run(&data), ALLOWED);
    }
    assert_int_equal(ask_of(filter_of_set_id(), FCHMODAT2, 3, 1, S_ISUID), ANSWERED(ENOSYS));
}

static void only_a_nonblocking_read_of_a_file_goes_to_the_sentry(void **)
{
    static const uint64_t native[] = {O_RDONLY, O_NOFOLLOW | O_CLOEXEC, O_NONBLOCK | O_DIRECTORY,
                                      O_NONBLOCK | O_WRONLY, O_NONBLOCK | O_RDWR};
    for (size_t i = 0; i < countof(native); i++) {
        assert_int_equal(ask(SYS_openat, 1, 1, native[i]), ALLOWED);
    }
    assert_int_equal(ask(SYS_openat, 1, 1, O_NONBLOCK | O_NOFOLLOW), TO_SENTRY);
}

static void the_opens_of_a_recursive_search_are_native(void **)
{
    const uint64_t flags = O_NONBLOCK | O_NOFOLLOW | O_NOCTTY;
    assert_int_equal(ask(SYS_openat, 5, 1, flags), ALLOWED);
    assert_int_equal(ask(SYS_openat, 5, 1, flags | O_CLOEXEC), TO_SENTRY);
    assert_int_equal(ask(SYS_openat, 5, 1, flags | O_DIRECTORY), TO_SENTRY);
    assert_int_equal(ask(SYS_openat, (uint32_t)AT_FDCWD, 1, flags), TO_SENTRY);
    assert_int_equal(ask(SYS_openat, (uint64_t)AT_FDCWD, 1, flags), TO_SENTRY);
}

static void no_device_is_created(void **)
{
    static const uint64_t types[] = {0, S_IFREG, S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK};
    for (size_t i = 0; i < countof(types); i++) {
        const uint32_t expected = S_ISCHR(types[i]) || S_ISBLK(types[i]) ? TO_SENTRY : ALLOWED;
        assert_int_equal(ask(SYS_mknodat, 3, 1, types[i] | 0644), expected);
    }
    assert_refused(SYS_mknodat, EPERM);
}

static void the_kernel_decides_about_dropping_root(void **)
{
    assert_int_equal(ask(SYS_setgroups, 0, 0, 0), ALLOWED);
    assert_int_equal(ask(SYS_prctl, PR_SET_KEEPCAPS, 1, 0), ALLOWED);
    assert_int_equal(ask(SYS_prctl, PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0), ALLOWED);
}

/* Only what lets others wait for a socket's end; the kernel looks at 32 bits. */
static void socket_options_are_native_but_one(void **)
{
    const uint64_t high = UINT64_C(5) << 32;
    for (uint64_t option = 0; option < 128; option++) {
        uint32_t expected = option == SO_LINGER ? TO_SENTRY : ALLOWED;
        assert_int_equal(ask(SYS_setsockopt, 3, SOL_SOCKET, option), expected);
        assert_int_equal(ask(SYS_setsockopt, 3, high | SOL_SOCKET, high | option), expected);
        assert_int_equal(ask(SYS_setsockopt, 3, IPPROTO_TCP, option), ALLOWED);
    }
}

static void files_are_not_watched_or_leased(void **)
{
    for (uint64_t command = 0; command < 1100; command++) {
        bool refused = (command >= F_SETLEASE && command <= 1027) || command > 1038;
        assert_int_equal(ask(SYS_fcntl, 3, command, 0), refused ? TO_SENTRY : ALLOWED);
    }
    assert_int_equal(ask(SYS_fcntl, 3, (UINT64_C(1) << 32) | F_NOTIFY, 0), TO_SENTRY);
    assert_refused(SYS_fcntl, EINVAL);
}

static void huge_pages_are_not_for_cells(void **)
{
    const uint64_t flags = MAP_PRIVATE | MAP_ANONYMOUS;
    struct seccomp_data data = {.nr = SYS_mmap, .arch = ARCH_AUDIT, .args = {0, 4096, 3, flags}};
    assert_int_equal(run(&data), ALLOWED);
    data.args[3] = flags | MAP_HUGETLB;
    assert_int_equal(run(&data), TO_SENTRY);
    assert_refused(SYS_mmap, ENOMEM);
    assert_int_equal(ask(SYS_shmget, 0, 4096, IPC_CREAT | IPC_EXCL | 0600), ALLOWED);
    assert_int_equal(ask(SYS_shmget, 0, 4096, IPC_CREAT | SHM_HUGETLB), TO_SENTRY);
    assert_int_equal(ask(SYS_memfd_create, 0, MFD_CLOEXEC | MFD_ALLOW_SEALING, 0), ALLOWED);
    assert_int_equal(ask(SYS_memfd_create, 0, MFD_CLOEXEC | MFD_HUGETLB, 0), TO_SENTRY);
    assert_refused(SYS_memfd_create, EINVAL);
}

static void clone_may_make_threads_and_no_namespaces(void **)
{
    assert_int_equal(ask(SYS_clone, 17, 0, 0), ALLOWED);
    assert_int_equal(ask(SYS_clone,
                         CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD |
                             CLONE_SYSVSEM | CLONE_SETTLS,
                         0, 0),
                     ALLOWED);
    static const uint64_t flags[] = {CLONE_NEWNS,   CLONE_NEWCGROUP, CLONE_NEWUTS, CLONE_NEWIPC,
                                     CLONE_NEWUSER, CLONE_NEWPID,    CLONE_NEWNET};
    for (size_t i = 0; i < countof(flags); i++) {
        assert_int_equal(ask(SYS_clone, flags[i] | 17, 0, 0), TO_SENTRY);
        assert_int_equal(ask(SYS_clone, flags[i] | CLONE_VM | (1ULL << 40), 0, 0), TO_SENTRY);
    }
}

static void sockets_are_unix_tcp_and_udp(void **)
{
    assert_int_equal(ask(SYS_socket, AF_UNIX, SOCK_STREAM, 0), ALLOWED);
    assert_int_equal(ask(SYS_socket, AF_INET, SOCK_STREAM, 6), ALLOWED);
    assert_int_equal(ask(SYS_socket, AF_INET6, SOCK_DGRAM, 17), ALLOWED);
    assert_int_equal(ask(SYS_socket, AF_INET, SOCK_STREAM, 132), TO_SENTRY);
    for (uint64_t family = 0; family < 64; family++) {
        if (family != AF_UNIX && family != AF_INET && family != AF_INET6) {
            assert_int_equal(ask(SYS_socket, family, SOCK_STREAM, 0), TO_SENTRY);
        }
    }
    assert_int_equal(ask(SYS_socketpair, AF_UNIX, SOCK_STREAM, 0), ALLOWED);
    assert_int_equal(ask(SYS_socketpair, AF_INET, SOCK_STREAM, 0), TO_SENTRY);
}

/* The kernel looks at 32 bits of an ioctl's number: no upper bit may turn a refused one into an
 * allowed. */
static void terminals_cannot_be_typed_into(void **)
{
    assert_int_equal(ask(SYS_ioctl, 0, TCGETS, 0), ALLOWED);
    assert_int_equal(ask(SYS_ioctl, 0, FIONREAD, 0), ALLOWED);
    assert_int_not_equal(ask(SYS_ioctl, 0, TIOCSTI, 0), ALLOWED);
    assert_int_not_equal(ask(SYS_ioctl, 0, (1ULL << 32) | TIOCSTI, 0), ALLOWED);
    assert_int_not_equal(ask(SYS_ioctl, 0, 0x541c, 0), ALLOWED);
}

static void personality_stays(void **)
{
    assert_int_equal(ask(SYS_personality, 0, 0, 0), ALLOWED);
    assert_int_equal(ask(SYS_personality, 0xffffffff, 0, 0), ALLOWED);
    assert_int_not_equal(ask(SYS_personality, 0x0040000, 0, 0), ALLOWED);
}

static void flushing_every_disk_succeeds_without_doing_it(void **)
{
    assert_int_equal(ask(SYS_sync, 0, 0, 0), ANSWERED(0));
    assert_int_equal(ask(SYS_syncfs, 0, 0, 0), ANSWERED(0));
}

/* Where the parts of its own memory are; nothing else of PR_SET_MM, and nobody else. */
static void a_restorer_may_describe_its_memory(void **)
{
    for (int gpu = 0; gpu < 2; gpu++) {
        const struct filter *plain = filter_choose(gpu != 0, false, false, false);
        const struct filter *restored = filter_choose(gpu != 0, true, false, false);
        for (uint64_t part = 0; part < 20; part++) {
            bool allowed = part == PR_SET_MM_MAP || part == PR_SET_MM_MAP_SIZE;
            assert_int_equal(ask_of(plain, SYS_prctl, PR_SET_MM, part, 0), TO_SENTRY);
            assert_int_equal(ask_of(restored, SYS_prctl, PR_SET_MM, part, 0),
                             allowed ? ALLOWED : TO_SENTRY);
        }
    }
}

/* Of what it gives back, a restored process must find zeros; numbers that are not known yet may
 * promise that too. */
static void a_restored_process_has_the_sentry_look_at_zeros(void **)
{
    for (uint64_t advice = 0; advice < 200; advice++) {
        bool looked_at = advice == MADV_DONTNEED || advice == MADV_FREE || advice >= 24 ||
                         (advice > MADV_DONTNEED && advice < MADV_FREE);
        assert_int_equal(ask(SYS_madvise, 4096, 4096, advice), ALLOWED);
        assert_int_equal(
            ask_of(filter_choose(false, true, false, false), SYS_madvise, 4096, 4096, advice),
            looked_at ? TO_SENTRY : ALLOWED);
    }
    /* The kernel takes 32 bits of it. */
    assert_int_equal(ask_of(filter_choose(false, true, false, false), SYS_madvise, 4096, 4096,
                            (UINT64_C(1) << 32) + MADV_DONTNEED),
                     TO_SENTRY);
}

/* What grows must grow by zeros, and sizes cannot be compared here. The sixth argument is for those
 * who know what they do. */
static void a_restored_process_has_the_sentry_look_at_growth(void **)
{
    struct seccomp_data data = {
        .nr = SYS_mremap, .arch = ARCH_AUDIT, .args = {4096, 4096, 8192, MREMAP_MAYMOVE}};
    for (int gpu = 0; gpu < 2; gpu++) {
        const struct filter *restored = filter_choose(gpu != 0, true, false, false);
        data.args[5] = 0;
        assert_int_equal(run_of(filter_choose(gpu != 0, false, false, false), &data), ALLOWED);
        assert_int_equal(run_of(restored, &data), TO_SENTRY);
        data.args[5] = RESTORED_REMAP_MARK;
        assert_int_equal(run_of(restored, &data), ALLOWED);
        data.args[5] = (uint32_t)RESTORED_REMAP_MARK;
        assert_int_equal(run_of(restored, &data), TO_SENTRY);
    }
}

/* All other clocks are as fast as ever. */
static void a_restored_process_asks_the_sentry_how_long_it_computed(void **)
{
    const struct filter *restored = filter_choose(false, true, false, false);
    for (uint64_t clock = 0; clock < 16; clock++) {
        bool computed = clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
        assert_int_equal(ask_of(restored, SYS_clock_gettime, clock, 4096, 0),
                         computed ? TO_SENTRY : ALLOWED);
    }
    assert_int_equal(ask_of(restored, SYS_clock_gettime, (uint32_t)-6, 4096, 0), ALLOWED);
    assert_int_equal(ask_of(restored, SYS_getrusage, RUSAGE_SELF, 4096, 0), TO_SENTRY);
    assert_int_equal(ask_of(restored, SYS_getrusage, RUSAGE_THREAD, 4096, 0), TO_SENTRY);
    assert_int_equal(ask_of(restored, SYS_getrusage, (uint64_t)-1, 4096, 0), ALLOWED);
    assert_int_equal(ask_of(restored, SYS_times, 4096, 0, 0), TO_SENTRY);
}

/* Memory of the snapshot's is never there. */
static void new_memory_of_a_restored_process_needs_no_look(void **)
{
    const uint64_t start = RESTORED_NEW_VALUE;
    const uint64_t last = start + ~RESTORED_NEW_BITS;
    const struct {
        uint64_t address;
        uint32_t answer;
    } rows[] = {{start - 1, TO_SENTRY},
                {start, ALLOWED},
                {last, ALLOWED},
                {last + 1, TO_SENTRY},
                {RESTORED_NEW_VALUE_LOW - 1, TO_SENTRY},
                {RESTORED_NEW_VALUE_LOW, ALLOWED},
                {start | UINT64_C(1) << 63, TO_SENTRY}};
    const struct filter *restored = filter_choose(false, true, false, false);
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(ask_of(restored, SYS_mremap, rows[i].address, 4096, 8192), rows[i].answer);
        assert_int_equal(ask_of(restored, SYS_madvise, rows[i].address, 4096, MADV_DONTNEED),
                         rows[i].answer);
    }
}

static bool gpu_request(uint32_t request)
{
    static const uint32_t numbers[] = {
#define NUMBER(name, number) number,
        GPU_IOCTLS(NUMBER)};
    static const uint32_t bare[] = {GPU_UVM_IOCTLS(NUMBER)};
#undef NUMBER
    for (size_t i = 0; i < countof(numbers); i++) {
        if ((request & 0xffff) == (GPU_IOCTL_TYPE << 8 | numbers[i])) {
            return true;
        }
    }
    for (size_t i = 0; i < countof(bare); i++) {
        if (request == bare[i]) {
            return true;
        }
    }
    return false;
}

/* Every type and number, with and without a size; and no number more than the driver's. */
static void gpus_are_asked_in_cells_that_have_them(void **)
{
    static const uint32_t uppers[] = {0, 0xc0200000, 0x30000000, 0x40040000};
    for (size_t u = 0; u < countof(uppers); u++) {
        for (uint32_t low = 0; low < 0x10000; low++) {
            uint32_t request = uppers[u] | low;
            uint32_t plain = ask(SYS_ioctl, 3, request, 0);
            uint32_t gpu =
                ask_of(filter_choose(true, false, false, false), SYS_ioctl, 3, request, 0);
            if (gpu != (gpu_request(request) ? ALLOWED : plain)) {
                fail_msg("ioctl %#x is answered with %#x", request, gpu);
            }
        }
    }
}

static bool is_for_gpu_workers(long number)
{
    return number == SYS_pidfd_getfd || number == SYS_process_vm_readv ||
           number == SYS_process_vm_writev;
}

static void only_gpu_cells_let_workers_reach_each_other(void **)
{
    const struct filter *gpu = filter_choose(true, false, false, false);
    for (long number = 0; number < 500; number++) {
        if (is_for_gpu_workers(number)) {
            assert_int_equal(ask_of(gpu, number, 0, 0, 0), ALLOWED);
            assert_int_not_equal(ask(number, 0, 0, 0), ALLOWED);
        }
    }
    assert_int_equal(ask_of(gpu, SYS_prctl, PR_SET_PTRACER, 0, 0), ALLOWED);
    assert_int_not_equal(ask(SYS_prctl, PR_SET_PTRACER, 0, 0), ALLOWED);
    assert_int_not_equal(ask_of(gpu, SYS_ptrace, 0, 0, 0), ALLOWED);
}

/* Whatever the kind of cell. */
static void kinds_agree_on_the_rest(void **)
{
    for (int kind = 1; kind < 4; kind++) {
        const struct filter *f = filter_choose((kind & 1) != 0, (kind & 2) != 0, false, false);
        for (long number = 0; number < 500; number++) {
            for (uint64_t a = 0; a < 40; a++) {
                if ((number == SYS_prctl && a == PR_SET_MM) || is_restored_only(number) ||
                    ((number == SYS_ioctl || is_for_gpu_workers(number)) && (kind & 1) != 0)) {
                    continue;
                }
                const bool logged =
                    (kind & 1) != 0 && (number == SYS_mbind || number == SYS_set_mempolicy);
                assert_int_equal(ask_of(f, number, a, a, a),
                                 logged ? SECCOMP_RET_USER_NOTIF : ask(number, a, a, a));
            }
        }
    }
}

/* Whoever took over the sentry finds no way to more: each of these ends it. */
static void the_sentry_may_not_do_more_than_it_does(void **)
{
    static const long never[] = {
        SYS_execve,
        SYS_execveat,
        SYS_socket,
        SYS_socketpair,
        SYS_mprotect,
        SYS_connect,
        SYS_sendto,
        SYS_unlinkat,
        SYS_linkat,
        SYS_fchownat,
        SYS_prlimit64,
        SYS_mount,
        SYS_unshare,
        SYS_setns,
        SYS_kill,
        SYS_bpf,
        SYS_seccomp,
        SYS_setuid,
        SYS_setresuid,
        SYS_capset,
        SYS_chroot,
        SYS_pivot_root,
        SYS_clone3,
        SYS_keyctl,
        SYS_userfaultfd,
        SYS_setrlimit,
        SYS_sendmsg,
        SYS_recvmsg,
        SYS_accept4,
        SYS_listen,
        SYS_open_by_handle_at,
        SYS_io_uring_setup,
        SYS_perf_event_open,
    };
    for (int restored = 0; restored < 2; restored++) {
        const struct filter *f = filter_of_sentry(restored != 0);
        for (size_t i = 0; i < countof(never); i++) {
            assert_int_equal(ask_of(f, never[i], 0, 0, 0), SECCOMP_RET_KILL_PROCESS);
        }
        for (long number = 450; number < 1000; number++) {
            assert_int_equal(ask_of(f, number, 0, 0, 0), SECCOMP_RET_KILL_PROCESS);
        }
        assert_int_equal(ask_of(f, SYS_process_vm_readv, 1, 0, 0), ALLOWED);
        assert_int_equal(ask_of(f, SYS_mmap, 0, 4096, PROT_READ | PROT_WRITE), ALLOWED);
        assert_int_equal(ask_of(f, SYS_mmap, 0, 4096, PROT_READ | PROT_EXEC),
                         SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_memfd_create, 1, MFD_CLOEXEC, 0), SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_fcntl, 3, F_SETLEASE, 0), ALLOWED);
        assert_int_equal(ask_of(f, SYS_fcntl, 3, F_SETOWN, 0), SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_memfd_create, 1, MFD_CLOEXEC | MFD_HUGETLB, 0),
                         SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_clone, CLONE_NEWUSER | SIGCHLD, 0, 0),
                         SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_ioctl, 3, SECCOMP_IOCTL_NOTIF_RECV, 0), ALLOWED);
        assert_int_equal(ask_of(f, SYS_ioctl, 3, TIOCSTI, 0), SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_ptrace, PTRACE_SEIZE, 1, 0), ALLOWED);
        assert_int_equal(ask_of(f, SYS_ptrace, PTRACE_POKEDATA, 1, 0), SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_ptrace, PTRACE_ATTACH, 1, 0), SECCOMP_RET_KILL_PROCESS);
    }
}

static void another_architecture_is_killed(void **)
{
    struct seccomp_data data = {.nr = SYS_read, .arch = AUDIT_ARCH_I386};
    assert_int_equal(run(&data), SECCOMP_RET_KILL_PROCESS);
    data.arch = AUDIT_ARCH_ARM;
    assert_int_equal(run(&data), SECCOMP_RET_KILL_PROCESS);
}

#ifdef __x86_64__
static void the_x32_table_is_killed(void **)
{
    assert_int_equal(ask(0x40000000 + SYS_read, 0, 0, 0), SECCOMP_RET_KILL_PROCESS);
}

static void older_calls_follow_the_rules_of_newer_ones(void **)
{
    static const uint64_t flags[] = {O_RDONLY, O_WRONLY, O_RDWR, O_DIRECTORY,
                                     O_NOFOLLOW | O_CLOEXEC};
    for (size_t i = 0; i < countof(flags); i++) {
        assert_int_equal(ask(SYS_open, 1, flags[i], 0), ALLOWED);
        assert_int_equal(ask(SYS_open, 1, flags[i] | O_NONBLOCK, 0),
                         ask(SYS_openat, 1, 1, flags[i] | O_NONBLOCK));
    }
    for (uint64_t type = 0; type <= S_IFMT; type += S_IFIFO) {
        assert_int_equal(ask(SYS_mknod, 1, type | 0644, 0), ask(SYS_mknodat, 3, 1, type | 0644));
    }
    assert_int_equal(ask(SYS_readlink, 1, 1, 1), ALLOWED);
    for (int restored = 0; restored < 2; restored++) {
        const struct filter *f = filter_of_sentry(restored != 0);
        assert_int_equal(ask_of(f, SYS_open, 0, 0, 0), SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_fork, 0, 0, 0), SECCOMP_RET_KILL_PROCESS);
        assert_int_equal(ask_of(f, SYS_vfork, 0, 0, 0), SECCOMP_RET_KILL_PROCESS);
    }
}

/* By the mark of skep-restore, which becomes each thread so, and of the sentry. */
static void a_marked_return_needs_no_look(void **)
{
    assert_int_equal(ask(SYS_rt_sigreturn, RESTORED_RETURN_MARK, 0, 0), ALLOWED);
    assert_int_equal(ask(SYS_rt_sigreturn, (uint32_t)RESTORED_RETURN_MARK, 0, 0), TO_SENTRY);
    assert_int_equal(ask(SYS_rt_sigreturn, 0, 0, 0), TO_SENTRY);
}

#define ARCH_TESTS                                                                                 \
    cmocka_unit_test(the_x32_table_is_killed),                                                     \
        cmocka_unit_test(older_calls_follow_the_rules_of_newer_ones),                              \
        cmocka_unit_test(a_marked_return_needs_no_look)
#else
static void a_return_from_a_handler_is_native(void **)
{
    assert_int_equal(ask(SYS_rt_sigreturn, 0, 0, 0), ALLOWED);
}

static void no_extension_is_turned_on(void **)
{
    enum { SET_SHADOW_STACK_STATUS = 75, MAP_SHADOW_STACK = 453 };
    static const uint64_t refused[] = {PR_SVE_SET_VL, PR_SME_SET_VL, PR_SME_GET_VL,
                                       PR_SET_TAGGED_ADDR_CTRL, SET_SHADOW_STACK_STATUS};
    for (size_t i = 0; i < countof(refused); i++) {
        assert_int_equal(ask(SYS_prctl, refused[i], 1, 0), TO_SENTRY);
    }
    assert_int_equal(ask(MAP_SHADOW_STACK, 0, 0, 0), TO_SENTRY);
    assert_int_equal(ask(SYS_prctl, PR_SVE_GET_VL, 0, 0), ALLOWED);
    assert_int_equal(ask(SYS_prctl, PR_GET_TAGGED_ADDR_CTRL, 0, 0), ALLOWED);
}

#define ARCH_TESTS                                                                                 \
    cmocka_unit_test(a_return_from_a_handler_is_native), cmocka_unit_test(no_extension_is_turned_on)
#endif

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ordinary_calls_are_allowed),
        cmocka_unit_test(dangerous_calls_are_refused),
        cmocka_unit_test(only_route_sockets_come_with_interfaces),
        cmocka_unit_test(terminals_come_without_forged_input),
        cmocka_unit_test(numa_hints_are_refused_without_a_line),
        cmocka_unit_test(calls_with_an_older_way_do_not_exist),
        cmocka_unit_test(unknown_calls_do_not_exist),
        cmocka_unit_test(mediated_calls_have_a_handler),
        cmocka_unit_test(calls_with_paths_and_addresses_are_native),
        cmocka_unit_test(socket_options_are_native_but_one),
        cmocka_unit_test(files_are_not_watched_or_leased),
        cmocka_unit_test(huge_pages_are_not_for_cells),
        cmocka_unit_test(clone_may_make_threads_and_no_namespaces),
        cmocka_unit_test(sockets_are_unix_tcp_and_udp),
        cmocka_unit_test(terminals_cannot_be_typed_into),
        cmocka_unit_test(personality_stays),
        cmocka_unit_test(flushing_every_disk_succeeds_without_doing_it),
        cmocka_unit_test(a_restorer_may_describe_its_memory),
        cmocka_unit_test(a_restored_process_has_the_sentry_look_at_zeros),
        cmocka_unit_test(a_restored_process_has_the_sentry_look_at_growth),
        cmocka_unit_test(new_memory_of_a_restored_process_needs_no_look),
        cmocka_unit_test(a_restored_process_asks_the_sentry_how_long_it_computed),
        cmocka_unit_test(gpus_are_asked_in_cells_that_have_them),
        cmocka_unit_test(only_gpu_cells_let_workers_reach_each_other),
        cmocka_unit_test(kinds_agree_on_the_rest),
        cmocka_unit_test(the_sentry_may_not_do_more_than_it_does),
        cmocka_unit_test(another_architecture_is_killed),
        cmocka_unit_test(only_a_nonblocking_read_of_a_file_goes_to_the_sentry),
        cmocka_unit_test(the_opens_of_a_recursive_search_are_native),
        cmocka_unit_test(no_device_is_created),
        cmocka_unit_test(the_kernel_decides_about_dropping_root),
        ARCH_TESTS,
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
