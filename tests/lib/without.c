/* Runs a command as if the machine lacked something, without touching the machine:
 *
 *     without THING [THING...] -- COMMAND...     landlock, userns, cgroups, killable, ptrace, erofs
 *
 * landlock: its system calls do not exist (a seccomp filter that children inherit). userns:
 * unshare(2) with CLONE_NEWUSER is refused. cgroups: in a mount namespace of the command's own no
 * controller is mounted. killable: seccomp(2) lacks WAIT_KILLABLE_RECV, as before Linux 5.19.
 * ptrace: it is refused. erofs: a mount with the arguments of an image finds no such filesystem. */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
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
    return filter(code, sizeof code / sizeof code[0]);
}

static int refuse_flags(unsigned call, unsigned argument, unsigned flags, unsigned error)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS,
                 (unsigned)offsetof(struct seccomp_data, args) + 8 * argument),
        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, flags, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    return filter(code, sizeof code / sizeof code[0]);
}

static int without_killable(void)
{
    return refuse_flags(SYS_seccomp, 1, SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, EINVAL);
}

static int without_ptrace(void)
{
    return refuse_flags(SYS_ptrace, 0, ~0U, EPERM);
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
    return filter(code, sizeof code / sizeof code[0]);
}

static int without_userns(void)
{
    return refuse_flags(SYS_unshare, 0, CLONE_NEWUSER, EPERM);
}

static int without_cgroups(void)
{
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0) {
        return -1;
    }
    return umount2("/sys/fs/cgroup", MNT_DETACH);
}

static const struct {
    const char *name;
    int (*run)(void);
} things[] = {
    {"landlock", without_landlock}, {"userns", without_userns}, {"cgroups", without_cgroups},
    {"killable", without_killable}, {"ptrace", without_ptrace}, {"erofs", without_erofs},
};

int main(int argc, char **argv)
{
    int at = 1;
    for (; at < argc && strcmp(argv[at], "--") != 0; at++) {
        size_t i = 0;
        while (i < sizeof things / sizeof things[0] && strcmp(things[i].name, argv[at]) != 0) {
            i++;
        }
        if (i == sizeof things / sizeof things[0] || things[i].run() != 0) {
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
