/* One program, outside and in a cell: what it says must be the same. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/landlock.h"
#include "tests/component/cell/harness.h"

#include <ftw.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { OUTPUT_BYTES_MAX = 8192, NOBODY = 65534 };

/* Becomes the program, as a user without rights, like that of a cell. */
__attribute__((noreturn)) static void program_run(const char *group, const char *folder, int out)
{
    /* /dev/stdout can be opened by whom it belongs to, as in a cell. */
    bool good = (geteuid() != 0 || fchown(out, NOBODY, NOBODY) == 0) &&
                dup2(out, STDOUT_FILENO) >= 0 && dup2(out, STDERR_FILENO) >= 0;
    if (good && geteuid() == 0) {
        good = setgroups(0, nullptr) == 0 && setresgid(NOBODY, NOBODY, NOBODY) == 0 &&
               setresuid(NOBODY, NOBODY, NOBODY) == 0;
    }
    if (good) {
        (void)execl(SAME_GUEST, SAME_GUEST, group, folder, (char *)nullptr);
    }
    _exit(1);
}

static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

static void run_outside(const char *group, char out[OUTPUT_BYTES_MAX])
{
    char folder[] = "/tmp/skep-same-XXXXXX";
    int ends[2];
    int status = 0;
    size_t size = 0;
    assert_non_null(mkdtemp(folder));
    assert_int_equal(geteuid() == 0 ? chown(folder, NOBODY, NOBODY) : 0, 0);
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        program_run(group, folder, ends[1]);
    }
    (void)close(ends[1]);
    for (ssize_t n = 1; n > 0; size += (size_t)n) {
        n = read(ends[0], out + size, OUTPUT_BYTES_MAX - 1 - size);
        assert_true(n >= 0);
    }
    out[size] = '\0';
    (void)close(ends[0]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
    assert_int_equal(nftw(folder, remove_entry, 16, FTW_PHYS | FTW_DEPTH), 0);
}

static void assert_same(const char *group)
{
    static char outside[OUTPUT_BYTES_MAX];
    struct harness h;
    run_outside(group, outside);
    harness_open(&h, group, "/tmp");
    (void)snprintf(h.mount.source, sizeof h.mount.source, "%s", SAME_GUEST);
    h.spec.pids_max = 64;
    harness_run(&h);
    assert_string_equal(h.end_event.message, "exit code 0");
    assert_string_equal((const char *)h.log.data, outside);
    harness_close(&h);
}

static void no_call_fails_because_of_a_signal(void **)
{
    assert_same("signals");
}

static void nor_in_a_process_that_hides_itself(void **)
{
    assert_same("secrets");
}

static void calls_that_wait_end_by_time_and_signals(void **)
{
    assert_same("waits");
}

static void named_pipes_lose_nothing(void **)
{
    assert_same("pipes");
}

static void a_file_stays_as_it_is_without_a_descriptor(void **)
{
    assert_same("descriptors");
}

static void links_lead_to_what_is_the_processs_own(void **)
{
    assert_same("links");
}

static void unix_sockets_tell_who_is_there(void **)
{
    assert_same("sockets");
}

static void questions_leave_no_line_in_the_log(void **)
{
    assert_same("questions");
}

static void watches_find_the_same_files(void **)
{
    assert_same("watches");
}

static void processes_share_system_v_objects(void **)
{
    assert_same("system_v");
}

static void system_v_segments_count_as_memory(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "segments", "/tmp");
    (void)snprintf(h.mount.source, sizeof h.mount.source, "%s", SAME_GUEST);
    harness_run(&h);
    assert_non_null(strstr(h.end_event.message, "memory limit"));
    harness_close(&h);
}

/* It would refuse renames between directories. An attempt to enter no ruleset fails. */
static void the_first_version_of_landlock_is_not_entered(void **)
{
    assert_int_equal(landlock_guest_enter(-1, 1), 0);
    assert_int_not_equal(landlock_guest_enter(-1, 2), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_call_fails_because_of_a_signal),
        cmocka_unit_test(nor_in_a_process_that_hides_itself),
        cmocka_unit_test(calls_that_wait_end_by_time_and_signals),
        cmocka_unit_test(named_pipes_lose_nothing),
        cmocka_unit_test(a_file_stays_as_it_is_without_a_descriptor),
        cmocka_unit_test(links_lead_to_what_is_the_processs_own),
        cmocka_unit_test(unix_sockets_tell_who_is_there),
        cmocka_unit_test(questions_leave_no_line_in_the_log),
        cmocka_unit_test(watches_find_the_same_files),
        cmocka_unit_test(processes_share_system_v_objects),
        cmocka_unit_test(system_v_segments_count_as_memory),
        cmocka_unit_test(the_first_version_of_landlock_is_not_entered),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
