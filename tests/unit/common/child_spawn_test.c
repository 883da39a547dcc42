#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>

#include <cmocka.h>

#define ARGS(...) ((const char *const[]){__VA_ARGS__, nullptr})
#define BIT(signal) (1ULL << ((signal) - 1))

/* Runs the program with a file as its descriptor 1. The text is valid until the next call. */
static const char *output_of(const char *const *argv, struct child_options options)
{
    static char text[8192];
    pid_t pid = 0;
    AUTO_CLOSE int fd = file_in_memory("output", bytes_of(nullptr, 0));
    if (options.count == 0) {
        options.fds[0] = -1;
        options.count = 2;
    }
    options.fds[1] = fd;
    assert_int_equal(child_spawn(argv[0], argv, &options, &pid, nullptr).code, STATUS_OK);
    assert_true(child_wait(pid) >= 0);
    memset(text, 0, sizeof text);
    assert_true(file_read_at(fd, text, sizeof text - 1, 0) >= 0);
    return text;
}

static unsigned long long status_field(const char *name, struct child_options options)
{
    const char *line = output_of(ARGS("grep", name, "/proc/self/status"), options);
    assert_true(strlen(line) > strlen(name));
    return strtoull(line + strlen(name), nullptr, 16);
}

static void descriptors_do_not_replace_each_other(void **)
{
    AUTO_CLOSE int fd = file_in_memory("input", bytes_of("last", 4));
    const struct child_options options = {.fds = {-1, -1, -1, -1, -1, -1, -1, fd},
                                          .count = CHILD_FILES_MAX};
    assert_string_equal(output_of(ARGS("cat", "/dev/fd/3", "/dev/fd/7"), options), "last");
}

static void a_descriptor_is_inherited_unless_it_is_excluded(void **)
{
    AUTO_CLOSE int file = file_in_memory("input", bytes_of("kept", 4));
    AUTO_CLOSE int fd = dup2(file, 7);
    assert_int_equal(fcntl(fd, F_SETFD, 0), 0);
    struct child_options options = {.fds = {-1, -1, -1, -1, -1, -1, -1, CHILD_FD_INHERIT},
                                    .count = 3};
    assert_string_equal(output_of(ARGS("cat", "/dev/fd/7"), options), "kept");
    options.only = true;
    assert_string_equal(output_of(ARGS("cat", "/dev/fd/7"), options), "");
    options.count = CHILD_FILES_MAX;
    assert_string_equal(output_of(ARGS("cat", "/dev/fd/7"), options), "kept");
}

static void ignored_signals_are_reset_as_requested(void **)
{
    const unsigned long long both = BIT(SIGPIPE) | BIT(SIGUSR1);
    const unsigned long long expected[] = {
        [CHILD_RESET_SIGPIPE] = BIT(SIGUSR1), [CHILD_RESET_NONE] = both, [CHILD_RESET_ALL] = 0};
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGUSR1, SIG_IGN);
    for (enum child_reset r = CHILD_RESET_SIGPIPE; r <= CHILD_RESET_ALL; r++) {
        assert_int_equal(status_field("SigIgn:", (struct child_options){.reset = r}) & both,
                         expected[r]);
    }
}

static void signals_are_unblocked_by_default(void **)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGUSR2);
    assert_int_equal(sigprocmask(SIG_SETMASK, &set, nullptr), 0);
    assert_int_equal(status_field("SigBlk:", (struct child_options){}), 0);
    assert_int_equal(status_field("SigBlk:", (struct child_options){.keep_mask = true}),
                     BIT(SIGUSR2));
}

static void only_a_detached_child_leads_a_session(void **)
{
    for (int detached = 0; detached < 2; detached++) {
        const struct child_options options = {.detached = detached != 0};
        pid_t pid = 0;
        assert_int_equal(child_spawn("false", ARGS("false"), &options, &pid, nullptr).code,
                         STATUS_OK);
        assert_int_equal(getsid(pid), options.detached ? pid : getsid(0));
        assert_int_equal(child_wait(pid), W_EXITCODE(1, 0));
        assert_int_equal(child_wait(pid), -1);
    }
}

static void the_environment_is_inherited_or_replaced(void **)
{
    char *const env[] = {"ONLY=this", nullptr};
    assert_int_equal(setenv("OURS", "yes", 1), 0);
    assert_string_equal(output_of(ARGS("printenv", "OURS"), (struct child_options){}), "yes\n");
    assert_string_equal(output_of(ARGS("printenv"), (struct child_options){.env = env}),
                        "ONLY=this\n");
}

static void a_missing_program_is_named(void **)
{
    const struct child_options options = {};
    struct errmsg msg;
    pid_t pid = -1;
    assert_int_equal(child_spawn("/nowhere", ARGS("x"), &options, &pid, &msg).code,
                     STATUS_NOT_FOUND);
    assert_int_equal(errno, ENOENT);
    assert_string_equal(msg.text, "cannot run /nowhere: No such file or directory");
    assert_int_equal(pid, -1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(descriptors_do_not_replace_each_other),
        cmocka_unit_test(a_descriptor_is_inherited_unless_it_is_excluded),
        cmocka_unit_test(ignored_signals_are_reset_as_requested),
        cmocka_unit_test(signals_are_unblocked_by_default),
        cmocka_unit_test(only_a_detached_child_leads_a_session),
        cmocka_unit_test(the_environment_is_inherited_or_replaced),
        cmocka_unit_test(a_missing_program_is_named),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
