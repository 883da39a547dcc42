#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/dev/dev_walls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static char folder[64];

/* A file below the test's folder, whose folders are made too. */
static void put(const char *path, const char *text)
{
    char whole[512];
    (void)snprintf(whole, sizeof whole, "%s/%s", folder, path);
    for (char *at = strchr(whole + strlen(folder) + 1, '/'); at != nullptr;
         at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(whole, 0700);
        *at = '/';
    }
    FILE *f = fopen(whole, "we");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static int setup(void **)
{
    (void)snprintf(folder, sizeof folder, "/tmp/skep-dev-walls-XXXXXX");
    return mkdtemp(folder) == nullptr ? -1 : 0;
}

static int teardown(void **)
{
    char command[128];
    (void)snprintf(command, sizeof command, "rm -r %s", folder);
    return system(command);
}

static void missing_walls_are_read_with_the_first_reason(void **)
{
    struct dev_walls w;
    dev_walls_read(
        "user_namespace     up\n"
        "pid_namespace      missing     Operation not permitted\n"
        "net_namespace      missing     No space left on device\n"
        "landlock           untried\n"
        "cgroup_cpu         missing     mkdir /sys/fs/cgroup/cpu/skep: Permission denied\n"
        "moat               missing     dry\n"
        "\nTo run without: cells: {walls_not_needed: [cgroup_cpu]}\n",
        &w);
    assert_int_equal(w.needed, WALL_BIT(PID_NAMESPACE) | WALL_BIT(NET_NAMESPACE));
    assert_int_equal(w.missing, w.needed | WALL_BIT(CGROUP_CPU));
    assert_string_equal(w.why, "Operation not permitted");
}

static void a_table_without_gaps_is_whole(void **)
{
    struct dev_walls w;
    dev_walls_read("user_namespace     up\nlandlock missing", &w);
    assert_int_equal(w.missing, WALL_BIT(LANDLOCK));
    assert_int_equal(w.needed, 0);
    dev_walls_read("", &w);
    assert_int_equal(w.missing, 0);
}

static void a_program_that_says_nothing_is_told(void **)
{
    struct dev_walls w;
    struct errmsg msg = {.text = ""};
    assert_int_equal(dev_walls_find("/bin/true", &w, &msg).code, STATUS_IO);
    assert_string_equal(msg.text, "/bin/true walls: no output");
    assert_int_equal(dev_walls_find("/nowhere", &w, &msg).code, STATUS_NOT_FOUND);
}

static void what_is_weaker_is_one_line(void **)
{
    char text[DEV_WALLS_TEXT_BYTES];
    dev_walls_weaker(WALLS_CGROUP, folder, text);
    assert_string_equal(
        text,
        "resource limits are weaker here: memory is limited only per process, CPU "
        "time is not limited; for full limits, egress and writable roots run skep dev --sudo");
    dev_walls_weaker(WALL_BIT(CGROUP_SWAP) | WALL_BIT(LANDLOCK), folder, text);
    assert_string_equal(text,
                        "resource limits are weaker here: swap is not limited; for full limits, "
                        "egress and writable roots run skep dev --sudo; this machine's kernel "
                        "lacks isolation layers: landlock");
    dev_walls_weaker(WALL_BIT(CGROUP_IO), folder, text);
    assert_string_equal(text, "");
}

static void systemd_is_named_where_it_hands_groups_over(void **)
{
    char text[DEV_WALLS_TEXT_BYTES];
    char path[128];
    (void)snprintf(path, sizeof path, "user.slice/user-%u.slice/user@%u.service/cgroup.controllers",
                   geteuid(), geteuid());
    put(path, "pids\n");
    dev_walls_weaker(WALL_BIT(CGROUP_MEMORY), folder, text);
    assert_null(strstr(text, "systemd-run"));
    put(path, "cpu memory pids\n");
    dev_walls_weaker(WALLS_CGROUP | WALL_BIT(LANDLOCK) | WALL_BIT(CGROUP_NAMESPACE), folder, text);
    assert_non_null(strstr(text, "alone: systemd-run --user --scope -p Delegate=yes skep dev; "));
    assert_non_null(strstr(text, "cgroup_namespace, landlock"));
}

static void the_setting_that_forbids_cells_is_named_with_its_cure(void **)
{
    const struct dev_walls w = {.needed = WALL_BIT(USER_NAMESPACE),
                                .why = "Operation not permitted"};
    char text[DEV_WALLS_TEXT_BYTES];
    put("kernel/apparmor_restrict_unprivileged_userns", "1\n");
    dev_walls_forbidden(&w, folder, false, "/opt/bin", text);
    assert_non_null(strstr(text, "AppArmor"));
    assert_non_null(strstr(text, "profile skep \"/opt/bin/skep*\" flags=(unconfined) { userns, }"));
    put("kernel/unprivileged_userns_clone", "0\n");
    dev_walls_forbidden(&w, folder, false, "/opt/bin", text);
    assert_non_null(strstr(text, "sudo sysctl -w kernel.unprivileged_userns_clone=1"));
    /* Neither holds for root. */
    dev_walls_forbidden(&w, folder, true, "/opt/bin", text);
    assert_null(strstr(text, "sysctl"));
    put("user/max_user_namespaces", "0\n");
    dev_walls_forbidden(&w, folder, true, "/opt/bin", text);
    assert_non_null(strstr(text, "sudo sysctl -w user.max_user_namespaces=10000"));
}

static void without_such_a_setting_the_kernels_answer_is_told(void **)
{
    const struct dev_walls w = {.needed = WALL_BIT(USER_NAMESPACE),
                                .why = "Operation not permitted"};
    char text[DEV_WALLS_TEXT_BYTES];
    put("user/max_user_namespaces", "96357\n");
    put("kernel/unprivileged_userns_clone", "1\n");
    dev_walls_forbidden(&w, folder, false, "/opt/bin", text);
    assert_non_null(strstr(text, "user_namespace (Operation not permitted)"));
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(missing_walls_are_read_with_the_first_reason),
        cmocka_unit_test(a_table_without_gaps_is_whole),
        cmocka_unit_test(a_program_that_says_nothing_is_told),
        T(what_is_weaker_is_one_line),
        T(systemd_is_named_where_it_hands_groups_over),
        T(the_setting_that_forbids_cells_is_named_with_its_cure),
        T(without_such_a_setting_the_kernels_answer_is_told),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
