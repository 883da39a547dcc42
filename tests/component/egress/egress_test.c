/* The order of work on networks, for real: the test is a machine of its own.
 *
 *     egress_test [CYCLES]      how many networks are made and removed one after the other */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/egress/egress.h"
#include "tests/lib/network_defaults.h"

#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CELLS = 16, CYCLES_DEFAULT = 100, CYCLE_FIRST = 1000, DEADLINE_MS = 20000 };

static unsigned long cycles = CYCLES_DEFAULT;

static char folder[64];
static uv_loop_t loop;
static struct config_network network;
static struct egress *egress;
static unsigned waited; /* networks that were made */
static bool closed;

static void on_made(void *, struct status s, const char *message)
{
    if (!status_is_ok(s)) {
        fail_msg("%s", message);
    }
    waited++;
}

static struct id128 instance(unsigned number)
{
    return (struct id128){.high = 1, .low = number};
}

static void add(unsigned number)
{
    static struct egress_wait wait = {.done = on_made};
    struct errmsg msg = {};
    char rule[] = "203.0.113.5/32:443/tcp";
    const struct text rules = {.text = rule};
    const struct egress_wish wish = {.netns_fd = -1, .function = "f", .rules = &rules, .count = 1};
    struct status s = egress_add(egress, instance(number), &wish, &wait, &msg);
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
}

static void made_await(unsigned count)
{
    while (waited < count) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
}

static void on_closed(void *)
{
    closed = true;
}

/* Before libuv has threads: they are on this machine too. */
static int machine_open(void **)
{
    struct errmsg msg = {};
    (void)snprintf(folder, sizeof folder, "/tmp/skep-egress.XXXXXX");
    assert_non_null(mkdtemp(folder));
    assert_int_equal(unshare(CLONE_NEWNET | CLONE_NEWNS), 0);
    assert_int_equal(mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr), 0);
    assert_int_equal(uv_loop_init(&loop), 0);
    network_defaults(&network);
    assert_true(status_is_ok(egress_open(&egress, &loop, folder, "n1", &network, &msg)));
    return 0;
}

static void assert_no_table(void)
{
    char line[128];
    FILE *tables = popen("/usr/sbin/nft list tables", "re");
    assert_non_null(tables);
    assert_null(fgets(line, sizeof line, tables));
    assert_int_equal(pclose(tables), 0);
}

/* What was asked for is done before the end, so that nothing is left. */
static int machine_close(void **)
{
    char path[128];
    egress_close(egress, on_closed, nullptr);
    while (!closed) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    assert_int_equal(uv_loop_close(&loop), 0);
    struct if_nameindex *all = if_nameindex();
    for (const struct if_nameindex *i = all; i->if_index != 0; i++) {
        assert_string_equal(i->if_name, "lo");
    }
    if_freenameindex(all);
    assert_no_table();
    (void)snprintf(path, sizeof path, "%s/netns", folder);
    assert_int_equal(rmdir(path), 0);
    assert_int_equal(rmdir(folder), 0);
    return 0;
}

static bool nobody_lives(void *, struct id128)
{
    return false;
}

/* Their files are there, and nothing else is. */
static void instances_before_a_reboot_bring_no_table(void **)
{
    char id[ID_STRING_BYTES];
    char path[128];
    id_format(instance(0), INSTANCE_PREFIX, id);
    (void)snprintf(path, sizeof path, "%s/netns/%s", folder, id);
    FILE *f = fopen(path, "we");
    assert_non_null(f);
    assert_int_equal(fclose(f), 0);
    egress_sweep(egress, nobody_lives, nullptr);
    assert_int_equal(egress_stats(egress).cells, 1);
    while (egress_stats(egress).cells != 0) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    assert_no_table();
}

static void a_network_is_made_while_others_are_removed(void **)
{
    for (unsigned i = 0; i < CELLS; i++) {
        add(i);
    }
    made_await(CELLS);
    for (unsigned i = 0; i < CELLS; i++) {
        egress_remove(egress, instance(i));
    }
    add(CELLS);
    made_await(CELLS + 1);
    assert_true(egress_stats(egress).cells > 1);
    egress_remove(egress, instance(CELLS));
}

static void a_network_that_is_still_made_is_removed_after_that(void **)
{
    add(CELLS + 1);
    egress_remove(egress, instance(CELLS + 1));
}

static void networks_leave_nothing(void **)
{
    unsigned before = waited;
    for (unsigned i = 0; i < cycles; i++) {
        add(CYCLE_FIRST + i);
        made_await(before + i + 1);
        egress_remove(egress, instance(CYCLE_FIRST + i));
    }
}

/* Of a machine whose names are in a file of the test's. */
static void hosts_write(const char *text)
{
    FILE *f = fopen("/etc/hosts", "we");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

/* In the rules that are there now. */
static bool is_in_rules(const char *text)
{
    char line[1024];
    bool found = false;
    FILE *rules = popen("/usr/sbin/nft list ruleset", "re");
    assert_non_null(rules);
    while (fgets(line, sizeof line, rules) != nullptr) {
        found = found || strstr(line, text) != nullptr;
    }
    assert_int_equal(pclose(rules), 0);
    return found;
}

/* Whatever is due by then. */
static void much_later(void)
{
    egress_tick(egress, uv_now(&loop) + EGRESS_AGAIN_MS_MAX);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
}

static void a_scheduler_without_an_address_is_looked_up_again(void **)
{
    char path[] = "/tmp/skep-hosts.XXXXXX";
    const char *const names[] = {"later.test:7400", "198.51.100.9:7400"};
    add(CELLS + 2);
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    (void)close(fd);
    assert_int_equal(mount(path, "/etc/hosts", nullptr, MS_BIND, nullptr), 0);
    assert_int_equal(unlink(path), 0);
    egress_schedulers(egress, names, 1);
    while (egress_stats(egress).open == 0) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    hosts_write("198.51.100.1 later.test\n");
    while (egress_stats(egress).open != 0) {
        uv_update_time(&loop);
        egress_tick(egress, uv_now(&loop));
        (void)uv_run(&loop, UV_RUN_NOWAIT);
        /* lint: allow sleep-in-test: it is looked up after a while */
        (void)usleep(1000);
    }
    assert_true(is_in_rules("198.51.100.1"));
    hosts_write("198.51.100.5 later.test\n"); /* it moves */
    much_later();
    assert_true(is_in_rules("198.51.100.5"));
    assert_false(is_in_rules("198.51.100.1"));
    hosts_write("\n"); /* nobody knows it for a while */
    much_later();
    assert_true(is_in_rules("198.51.100.5"));
    egress_schedulers(egress, names, 2);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_true(is_in_rules("198.51.100.9"));
    assert_true(is_in_rules("198.51.100.5"));
    assert_int_equal(egress_stats(egress).open, 0);
    egress_remove(egress, instance(CELLS + 2));
    assert_int_equal(umount("/etc/hosts"), 0);
}

static void on_late(uv_timer_t *)
{
    fail_msg("nobody has looked after the rules");
}

/* No heartbeat comes here. */
static void rules_come_back_as_soon_as_somebody_changes_them(void **)
{
    unsigned before = waited;
    uint64_t restored = egress_stats(egress).restored;
    assert_int_equal(restored, 0); /* after all that was made and removed here */
    add(CELLS + 3);
    made_await(before + 1);
    /* A check that is still on the thread pool would restore the rules without the loop. */
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    uv_timer_t deadline;
    assert_int_equal(uv_timer_init(&loop, &deadline), 0);
    assert_int_equal(uv_timer_start(&deadline, on_late, DEADLINE_MS, 0), 0);
    assert_true(is_in_rules("c_skep"));
    assert_int_equal(system("/usr/sbin/nft flush ruleset"), 0);
    assert_false(is_in_rules("c_skep"));
    while (egress_stats(egress).restored == restored) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    assert_true(is_in_rules("c_skep"));
    egress_remove(egress, instance(CELLS + 3));
    uv_close((uv_handle_t *)&deadline, nullptr);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(egress_stats(egress).restored, restored + 1);
}

/* The loop hears of the lookup only when all is to end: nothing may be put behind the end. */
static void a_lookup_may_be_under_way_at_the_end(void **)
{
    const char *const names[] = {"other.test:7400"};
    char path[] = "/tmp/skep-hosts.XXXXXX"; /* mkstemp fills it */
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    (void)close(fd);
    /* ends with the test */
    assert_int_equal(mount(path, "/etc/hosts", nullptr, MS_BIND, nullptr), 0);
    assert_int_equal(unlink(path), 0);
    egress_schedulers(egress, names, 1);
    while (egress_stats(egress).open == 0) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    hosts_write("203.0.113.5 other.test\n");
    egress_tick(egress, uv_now(&loop) + EGRESS_AGAIN_MS_MAX);
    assert_true(uv_loop_alive(&loop));
    assert_int_not_equal(egress_stats(egress).open, 0); /* The lookup's result is not in yet. */
}

static bool everybody_lives(void *, struct id128)
{
    return true;
}

static void a_failed_probe_is_repeated_and_schedulers_stay_protected(void **)
{
    enum { NOBODY = 65534 };
    const char *const names[] = {"198.51.100.78:7400"};
    const char *why;
    egress_close(egress, on_closed, nullptr);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    closed = false;
    assert_int_equal(chmod(folder, 0755), 0);
    assert_int_equal(seteuid(NOBODY), 0);
    const struct status opened = egress_open(&egress, &loop, folder, "n1", &network, nullptr);
    assert_int_equal(seteuid(0), 0);
    assert_true(status_is_ok(opened));
    assert_false(egress_able(egress, &why));
    egress_schedulers(egress, names, 1);
    egress_retry(egress);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    add(CELLS + 5);
    made_await(waited + 1);
    assert_true(is_in_rules("198.51.100.78"));
    egress_remove(egress, instance(CELLS + 5));
}

/* The test ends with the next agent. */
static void where_egress_is_turned_off_running_instances_keep_their_rules(void **)
{
    struct errmsg msg = {};
    const char *const names[] = {"198.51.100.77:7400"};
    unsigned before = waited;
    add(CELLS + 4);
    made_await(before + 1);
    egress_close(egress, on_closed, nullptr);
    while (!closed) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    closed = false;
    network.off = true;
    assert_true(status_is_ok(egress_open(&egress, &loop, folder, "n1", &network, &msg)));
    egress_schedulers(egress, names, 1);
    egress_sweep(egress, everybody_lives, nullptr);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_true(is_in_rules("c_skep"));
    assert_true(is_in_rules("198.51.100.77"));
    egress_remove(egress, instance(CELLS + 4));
}

static void instances_that_end_while_rules_come_back_leave_none(void **)
{
    unsigned before = waited;
    for (unsigned i = 0; i < CELLS; i++) {
        add(2 * CYCLE_FIRST + i);
    }
    made_await(before + CELLS);
    for (unsigned i = 0; i < CELLS; i++) {
        if (i % 4 == 0) {
            assert_int_equal(system("/usr/sbin/nft flush ruleset"), 0);
        }
        egress_remove(egress, instance(2 * CYCLE_FIRST + i));
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_false(is_in_rules("c_skep"));
}

int main(int argc, char **argv)
{
    if (geteuid() != 0) {
        return 77;
    }
    cycles = argc > 1 ? strtoul(argv[1], nullptr, 10) : cycles;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(instances_before_a_reboot_bring_no_table),
        cmocka_unit_test(a_network_is_made_while_others_are_removed),
        cmocka_unit_test(a_network_that_is_still_made_is_removed_after_that),
        cmocka_unit_test(networks_leave_nothing),
        cmocka_unit_test(a_scheduler_without_an_address_is_looked_up_again),
        cmocka_unit_test(rules_come_back_as_soon_as_somebody_changes_them),
        cmocka_unit_test(instances_that_end_while_rules_come_back_leave_none),
        cmocka_unit_test(a_failed_probe_is_repeated_and_schedulers_stay_protected),
        cmocka_unit_test(where_egress_is_turned_off_running_instances_keep_their_rules),
        cmocka_unit_test(a_lookup_may_be_under_way_at_the_end),
    };
    return cmocka_run_group_tests(tests, machine_open, machine_close);
}
