/* A node proves by a mount that it can give instances a writable root. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/check/root_support.h"
#include "tests/component/cell/harness.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/loop.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

/* The call fails if that argument has that value. */
struct fault {
    unsigned call, argument, value, error;
};

static bool fault_install(struct fault f)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, f.call, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS,
                 (unsigned)offsetof(struct seccomp_data, args) + 8 * f.argument),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, f.value, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | f.error),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog program = {.len = countof(code), .filter = code};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0) == 0;
}

static struct errmsg reason(void)
{
    static const struct agent_config config = {.cells_id_ranges_first = 1 << 30,
                                               .cells_id_ranges_count = 1,
                                               .cells_uid_first = 2000000000,
                                               .cells_uid_count = 1};
    struct errmsg why = {""};
    root_support_check(&config, ".", &why);
    return why;
}

/* A filter cannot be removed, so a child process gets it. */
static struct errmsg reason_with(struct fault f)
{
    struct errmsg why = {"no filter"};
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    const pid_t child = fork();
    if (child == 0) {
        if (fault_install(f)) {
            why = reason();
        }
        _exit(write(ends[1], &why, sizeof why) != sizeof why);
    }
    (void)close(ends[1]);
    assert_int_equal(read(ends[0], &why, sizeof why), sizeof why);
    assert_int_equal(waitpid(child, nullptr, 0), child);
    (void)close(ends[0]);
    return why;
}

static void the_kernels_version_does_not_count(void **)
{
    HARNESS_NEEDS_ROOT();
    struct utsname name;
    const int before = personality(UNAME26);
    assert_int_equal(uname(&name), 0);
    assert_memory_equal(name.release, "2.6.", 4);
    assert_string_equal(reason().text, "");
    assert_true(personality((unsigned long)before) >= 0);
}

/* Whether erofs mounts a file depends on the kernel's version and options, and on the disk. */
static void without_a_loop_device_the_image_is_a_file(void **)
{
    HARNESS_NEEDS_ROOT();
    const struct errmsg why = reason_with((struct fault){SYS_ioctl, 1, LOOP_CTL_GET_FREE, ENOSPC});
    assert_true(why.text[0] == '\0' ||
                strstr(why.text, "(Block device required); run modprobe") != nullptr);
}

static void a_failure_names_its_step_and_a_remedy(void **)
{
    HARNESS_NEEDS_ROOT();
    static const struct {
        struct fault fault;
        const char *why;
    } rows[] = {
        {{SYS_unshare, 0, CLONE_NEWNS, EPERM}, "a mount namespace (Operation not permitted); make"},
        {{SYS_mount, 3, MS_RDONLY | MS_NODEV | MS_NOSUID, ENODEV},
         "mount images (No such device); run modprobe -a erofs"},
        {{SYS_mount_setattr, 2, AT_EMPTY_PATH, EINVAL},
         "map the owners of an image (Invalid argument); install Linux"},
        {{SYS_mount_setattr, 2, AT_EMPTY_PATH, 0}, "ignores the mapped owners"},
        {{SYS_mount, 3, MS_NODEV | MS_NOSUID, EINVAL},
         "an overlay of an image (Invalid argument); install Linux"},
        {{SYS_mount, 3, MS_NODEV | MS_NOSUID, ENODEV},
         "an overlay of an image (No such device); run modprobe overlay"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        const struct errmsg why = reason_with(rows[i].fault);
        if (strstr(why.text, rows[i].why) == nullptr) {
            fail_msg("row %zu: \"%s\"", i, why.text);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_kernels_version_does_not_count),
        cmocka_unit_test(without_a_loop_device_the_image_is_a_file),
        cmocka_unit_test(a_failure_names_its_step_and_a_remedy),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
