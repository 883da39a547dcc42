/* Freezes a tree of processes that changes meanwhile. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/save/process_freeze.h"
#include "common/file.h"

#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Forked children wait too, and cannot use assertions. */
#define AWAIT(condition)                                                                           \
    for (int tries = 0; !(condition); tries++) {                                                   \
        if (tries == 60000) {                                                                      \
            _exit(1);                                                                              \
        }                                                                                          \
        (void)usleep(1000); /* lint: allow sleep-in-test: a bounded wait for the condition */      \
    }

struct tree {
    _Atomic pid_t slow, leaver, orphan;
    bool orphan_was_traced;
};

static bool is_traced(pid_t pid)
{
    char path[64], text[512] = "";
    (void)snprintf(path, sizeof path, "/proc/%d/status", (int)pid);
    return file_read_path(AT_FDCWD, path, 0, text, sizeof text - 1) > 0 &&
           strstr(text, "TracerPid:\t0") == nullptr;
}

/* The first child cannot stop until the second has left an orphan to this process. */
static void tree_run(struct tree *t)
{
    const pid_t init = getpid();
    (void)setpgid(0, 0);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    if (fork() == 0) {
        if (syscall(SYS_clone, CLONE_VFORK | SIGCHLD, 0, 0, 0, 0) == 0) {
            t->slow = getppid();
            AWAIT(t->orphan != 0)
            _exit(0);
        }
    } else if (fork() == 0) {
        t->leaver = getpid();
        AWAIT(is_traced(t->slow))
        if (fork() != 0) {
            _exit(0);
        }
        AWAIT(getppid() == init)
        t->orphan = getpid();
    }
    (void)pause();
    _exit(0);
}

static void on_frozen(void *data)
{
    struct tree *t = data;
    t->orphan_was_traced = is_traced(t->orphan);
}

static void a_process_that_loses_its_parent_is_frozen_too(void **)
{
    struct tree *t =
        mmap(nullptr, sizeof *t, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(t != MAP_FAILED);
    assert_int_equal(prctl(PR_SET_CHILD_SUBREAPER, 1), 0);
    const pid_t init = fork();
    assert_true(init >= 0);
    if (init == 0) {
        tree_run(t);
    }
    AWAIT(t->slow != 0 && t->leaver != 0)
    const struct status s = process_freeze_during(getpid(), on_frozen, t);
    AWAIT(!is_traced(t->orphan))
    assert_int_equal(kill(-init, SIGKILL), 0);
    AWAIT(wait(nullptr) < 0)
    assert_int_equal(s.code, STATUS_OK);
    assert_true(t->orphan_was_traced);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_process_that_loses_its_parent_is_frozen_too),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
