/* What is frozen while its threads come and go. */
#include "agent/snapshot/checkpoint/frozen.h"

#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

enum { TIMES = 2000, TOGETHER = 3 };

static void *nothing(void *arg)
{
    return arg;
}

__attribute__((noreturn)) static void make_threads(void)
{
    for (;;) {
        pthread_t threads[TOGETHER];
        size_t made = 0;
        while (made < TOGETHER && pthread_create(&threads[made], nullptr, nothing, nullptr) == 0) {
            made++;
        }
        while (made > 0) {
            (void)pthread_join(threads[--made], nullptr);
        }
    }
}

static void threads_may_end_while_others_are_stopped(void **)
{
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        make_threads();
    }
    struct status s = status_ok();
    struct errmsg msg = {""};
    for (int i = 0; i < TIMES && status_is_ok(s); i++) {
        struct frozen f;
        s = frozen_open(&f, pid, &msg);
        frozen_close(&f);
    }
    (void)kill(pid, SIGKILL);
    while (waitpid(-1, nullptr, __WALL) > 0) { /* Also threads that may still be traced. */
    }
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(threads_may_end_while_others_are_stopped),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
