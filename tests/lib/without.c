/* Runs a command as if the machine lacked something, without touching the machine:
 *
 *     without THING [THING...] -- COMMAND...
 *
 * landlock: its system calls do not exist (a seccomp filter that children inherit). userns:
 * unshare(2) with CLONE_NEWUSER is refused. cgroups: in a mount namespace of the command's own no
 * controller is mounted. killable: seccomp(2) lacks WAIT_KILLABLE_RECV, as before Linux 5.19.
 * ptrace: it is refused. erofs: a mount with the arguments of an image finds no such filesystem.
 * xsave: ptrace finds no such registers. nfnetlink: there is no such netlink protocol.
 * filter: seccomp(2) refuses a cell's filter, but not that of the agent's first probe.
 * fscrypt: no filesystem takes an encryption key. */
#include <elf.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/fscrypt.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int filter(struct sock_filter *code, unsigned short count)
{
    struct sock_fprog program = {.len = count, .filter = code};
    /* Root needs no no_new_privs for it, and would hand that on. */
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0);
}

static int without_landlock(void)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, SYS_landlock_create_ruleset, 0, 2),
        BPF_JUMP(BPF_JMP | BPF_JGT | BPF_K, SYS_landlock_restrict_self, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    return filter(code, countof(code));
}

/* test: BPF_JSET for flags, or BPF_JEQ. */
static int refuse(unsigned call, unsigned argument, unsigned test, unsigned value, unsigned error)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS,
                 (unsigned)offsetof(struct seccomp_data, args) + 8 * argument),
        BPF_JUMP(BPF_JMP | test | BPF_K, value, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    return filter(code, countof(code));
}

static int without_killable(void)
{
    return refuse(SYS_seccomp, 1, BPF_JSET, SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, EINVAL);
}

static int without_filter(void)
{
    return refuse(SYS_seccomp, 1, BPF_JSET, SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, EPERM);
}

static int without_ptrace(void)
{
    return refuse(SYS_ptrace, 0, BPF_JSET, ~0U, EPERM);
}

static int without_xsave(void)
{
    return refuse(SYS_ptrace, 2, BPF_JEQ, NT_X86_XSTATE, ENODEV);
}

static int without_nfnetlink(void)
{
    return refuse(SYS_socket, 2, BPF_JEQ, NETLINK_NETFILTER, EPROTONOSUPPORT);
}

static int without_fscrypt(void)
{
    return refuse(SYS_ioctl, 1, BPF_JEQ, FS_IOC_ADD_ENCRYPTION_KEY, EOPNOTSUPP);
}

static int without_erofs(void)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_mount, 0, 5),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[3])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, MS_RDONLY | MS_NODEV | MS_NOSUID, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[4])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENODEV),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    return filter(code, countof(code));
}

static int without_userns(void)
{
    return refuse(SYS_unshare, 0, BPF_JSET, CLONE_NEWUSER, EPERM);
}

static int without_cgroups(void)
{
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) {
        return -1;
    }
    return umount2("/sys/fs/cgroup", MNT_DETACH);
}

static const struct {
    const char *name;
    int (*run)(void);
} things[] = {
    {"landlock", without_landlock}, {"userns", without_userns},       {"cgroups", without_cgroups},
    {"killable", without_killable}, {"ptrace", without_ptrace},       {"erofs", without_erofs},
    {"xsave", without_xsave},       {"nfnetlink", without_nfnetlink}, {"filter", without_filter},
    {"fscrypt", without_fscrypt},
};

int main(int argc, char **argv)
{
    int at = 1;
    for (; at < argc && strcmp(argv[at], "--") != 0; at++) {
        size_t i = 0;
        while (i < countof(things) && strcmp(things[i].name, argv[at]) != 0) {
            i++;
        }
        if (i == countof(things) || things[i].run() != 0) {
            (void)fprintf(stderr, "without: %s: %s\n", argv[at], strerror(errno));
            return 125;
        }
    }
    if (at + 1 >= argc) {
        return 125;
    }
    (void)execvp(argv[at + 1], argv + at + 1);
    (void)fprintf(stderr, "without: %s: %s\n", argv[at + 1], strerror(errno));
    return 125;
}
