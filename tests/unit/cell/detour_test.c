/* A child that is made to do another system call, as the sentry does it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/sentry/detour.h"
#include "agent/cell/sentry/registers.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { DEADLINE_S = 10 };

__attribute__((noreturn)) static void pause_for_ever(void)
{
    for (;;) {
        (void)syscall(SYS_ppoll, 0L, 0L, 0L, 0L);
    }
}

/* Looks without tracing: a child that is stopped again and again may never get to its call. */
static struct sentry_call pause_await(pid_t child)
{
    static const uint64_t none[6] = {};
    char path[64], text[256] = "";
    (void)snprintf(path, sizeof path, "/proc/%d/syscall", child);
    while (strtol(text, nullptr, 10) != SYS_ppoll) {
        (void)sched_yield();
        const int fd = open(path, O_RDONLY | O_CLOEXEC);
        assert_true(read(fd, text, sizeof text - 1) > 0);
        assert_int_equal(close(fd), 0);
    }
    text[strcspn(text, "\n")] = '\0';
    const uint64_t at = strtoull(strrchr(text, ' '), nullptr, 16);
    return (struct sentry_call){.guest.tid = child, .number = SYS_ppoll, .a = none, .at = at};
}

/* It ends by itself, whatever becomes of the test. */
static pid_t pausing_child(void)
{
    pid_t child = fork();
    if (child == 0) {
        (void)alarm(DEADLINE_S);
        pause_for_ever();
    }
    assert_true(child > 0);
    return child;
}

static void a_stop_is_not_lost(void **)
{
    const uint64_t none[6] = {};
    struct user_regs_struct asked;
    int status = 0;
    pid_t child = pausing_child();
    (void)alarm(DEADLINE_S);
    const struct sentry_call c = pause_await(child);
    assert_int_equal(ptrace(PTRACE_SEIZE, child, 0, PTRACE_O_TRACESYSGOOD), 0);
    assert_int_equal(ptrace(PTRACE_INTERRUPT, child, 0, 0), 0);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(registers_read_behind(&c, &asked));
    struct detour d = {.tid = child, .asked = &asked};
    assert_int_equal(kill(child, SIGSTOP), 0);
    assert_int_equal(detour_call(&d, SYS_getpid, none), child);
    assert_true(registers_write(child, &asked));
    assert_int_equal(ptrace(PTRACE_DETACH, child, 0, 0), 0);
    assert_int_equal(waitpid(child, &status, WUNTRACED), child);
    assert_true(WIFSTOPPED(status));
    assert_int_equal(kill(child, SIGKILL), 0);
    assert_int_equal(waitpid(child, &status, 0), child);
}

/* ---- Another thread starts a program ---- */

static int go[2], ends[2];
static bool begun;

static void *start_program(void *unused)
{
    char byte = 0;
    if (read(go[0], &byte, 1) == 1 && dup2(ends[0], STDIN_FILENO) == STDIN_FILENO) {
        (void)execl("/bin/cat", "cat", nullptr);
    }
    return unused;
}

static int64_t call_until_it_ends(struct detour *d, const void *plan)
{
    const uint64_t none[6] = {};
    begun = write(go[1], plan, 1) == 1;
    while (detour_call(d, SYS_getpid, none) > 0) {
    }
    return 0;
}

/* The thread reaches its last stop before the next call, which resumes it from there. */
static int64_t call_after_it_was_killed(struct detour *d, const void *plan)
{
    const uint64_t none[6] = {};
    siginfo_t last;
    begun = write(go[1], plan, 1) == 1;
    assert_int_equal(waitid(P_PID, (id_t)d->tid, &last, WSTOPPED | WNOWAIT), 0);
    assert_int_equal(last.si_status >> 8, PTRACE_EVENT_EXIT);
    assert_int_equal(detour_call(d, SYS_getpid, none), -ESRCH);
    return 0;
}

/* The first thread ends then, and its number is the other one's. */
static void start_program_during(detour_steps *steps)
{
    static struct sentry sentry = {.listener = -1};
    int status = 0;
    assert_int_equal(pipe2(go, O_CLOEXEC), 0);
    assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
    pid_t child = fork();
    if (child == 0) {
        pthread_t thread;
        (void)alarm(DEADLINE_S);
        (void)pthread_create(&thread, nullptr, start_program, nullptr);
        pause_for_ever();
    }
    (void)alarm(DEADLINE_S);
    const struct sentry_call c = pause_await(child);
    begun = false;
    assert_true(detour_take(&sentry, &c, steps, "").later);
    assert_true(begun);
    (void)alarm(0);
    assert_int_equal(close(ends[1]), 0);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(close(ends[0]) | close(go[0]) | close(go[1]), 0);
}

static void a_program_started_meanwhile_ends_it(void **)
{
    start_program_during(call_until_it_ends);
}

static void a_last_stop_that_is_passed_unseen_ends_it(void **)
{
    start_program_during(call_after_it_was_killed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stop_is_not_lost),
        cmocka_unit_test(a_program_started_meanwhile_ends_it),
        cmocka_unit_test(a_last_stop_that_is_passed_unseen_ends_it),
    };
    return cmocka_run_group_tests_name("cell_detour", tests, nullptr, nullptr);
}
