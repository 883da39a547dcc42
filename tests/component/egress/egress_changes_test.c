/* Whatever becomes of a node's rules, of its configuration and of its agent, cells are held to what
 * they may reach. */
#include "agent/egress/netns.h"
#include "agent/egress/nft.h"
#include "common/mem.h"
#include "tests/component/egress/machine.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* What a cell may reach, after somebody else has been at the rules. */
static void assert_restored(const char *id)
{
    bool restored;
    assert_int_equal(poll(&changes, 1, DEADLINE_MS), 1);
    OK(egress_host_look(host, &restored, msg));
    assert_true(restored);
    REFUSED(id, WORLD, PORT_OTHER);
    REACHES(id, WORLD, PORT);
    OK(egress_host_look(host, &restored, msg)); /* it was told of its own changes, too */
    assert_false(restored);
    assert_int_equal(poll(&changes, 1, 0), 0);
}

/* As others' programs do, with the name of the table for TABLE and of the cell's link for LINK. */
static void others_run(const char *format)
{
    char table[EGRESS_TABLE_BYTES];
    char text[1024] = "";
    struct egress_place place;
    egress_table_name("n1", folder, table);
    egress_place_of(&network, 0, &place);
    for (const char *at = format; *at != '\0';) {
        const char *word = strncmp(at, "TABLE", 5) == 0  ? table
                           : strncmp(at, "LINK", 4) == 0 ? place.link
                                                         : nullptr;
        size_t size = strlen(text);
        (void)snprintf(text + size, sizeof text - size, "%.*s", word == nullptr ? 1 : 99,
                       word == nullptr ? at : word);
        at += word == nullptr ? 1 : word == table ? 5 : 4;
    }
    OK(nft_apply(text, msg));
}

static void rules_that_others_change_come_back(void **)
{
    static const char *const texts[] = {
        "flush ruleset",
        "flush table inet TABLE",
        "delete table inet TABLE",
        "delete table netdev TABLE",
        "flush chain inet TABLE c_LINK",
        "flush chain inet TABLE forward",
        "insert rule inet TABLE c_LINK accept",
        "insert rule inet TABLE forward accept",
        "flush map inet TABLE from_cells",
        "delete element inet TABLE links { \"LINK\" }",
        "flush set inet TABLE refused4",
        "add table inet TABLE { flags dormant; }",
        "delete table inet TABLE; add table inet TABLE; add set inet TABLE links { type mark; }",
    };
    cell_add(ID_A, WORLD "/32:4430/tcp");
    bool restored;
    OK(egress_host_look(host, &restored, msg));
    assert_false(restored);
    for (size_t i = 0; i < countof(texts); i++) {
        others_run(texts[i]);
        assert_restored(ID_A);
    }
}

static void what_others_do_with_their_own_tables_is_theirs(void **)
{
    bool restored;
    cell_add(ID_A, WORLD "/32:4430/tcp");
    OK(egress_host_look(host, &restored, msg));
    others_run("add table inet others; add table ip TABLE; delete table ip TABLE");
    assert_int_equal(poll(&changes, 1, DEADLINE_MS), 1);
    OK(egress_host_look(host, &restored, msg));
    assert_false(restored);
    others_run("delete table inet others");
}

/* As when somebody loads the rules of thousands of services. */
static void more_than_the_kernel_can_tell_is_no_alarm(void **)
{
    const int few = 1; /* Linux takes the least that there is */
    bool restored;
    cell_add(ID_A, WORLD "/32:4430/tcp");
    OK(egress_host_look(host, &restored, msg));
    assert_int_equal(setsockopt(changes.fd, SOL_SOCKET, SO_RCVBUF, &few, sizeof few), 0);
    for (size_t i = 0; i < 20; i++) {
        others_run("add table inet others; delete table inet others");
    }
    OK(egress_host_look(host, &restored, msg));
    assert_false(restored);
    REFUSED(ID_A, WORLD, PORT_OTHER);
    REACHES(ID_A, WORLD, PORT);
    others_run("flush ruleset");
    OK(egress_host_look(host, &restored, msg));
    REFUSED(ID_A, WORLD, PORT_OTHER);
}

/* An agent whose netlink socket is not there, or came too late. */
static void a_missing_table_is_seen_without_being_told(void **)
{
    uint64_t refused;
    bool restored;
    egress_host_close(host);
    OK(egress_host_open(&host, folder, "n1", &network, msg));
    cell_add(ID_A, WORLD "/32:4430/tcp");
    OK(nft_apply("flush ruleset", msg));
    OK(egress_host_watch(host, &refused, &restored, msg));
    assert_true(restored);
    REFUSED(ID_A, WORLD, PORT_OTHER);
    REACHES(ID_A, WORLD, PORT);
}

static void a_network_is_made_and_removed_though_the_rules_are_gone(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    OK(nft_apply("flush ruleset", msg));
    cell_add(ID_B, WORLD "/32:4431/tcp");
    REFUSED(ID_A, WORLD, PORT_OTHER);
    REFUSED(ID_B, WORLD, PORT);
    REACHES(ID_B, WORLD, PORT_OTHER);
    OK(nft_apply("flush ruleset", msg));
    OK(egress_host_remove(host, ID_B, msg));
    REFUSED(ID_A, WORLD, PORT_OTHER);
    REACHES(ID_A, WORLD, PORT);
}

static bool hears(int sink)
{
    char c;
    struct pollfd p = {.fd = sink, .events = POLLIN};
    return poll(&p, 1, QUIET_MS) == 1 && recv(sink, &c, 1, 0) == 1;
}

/* An agent without memory cannot make the rules; the next look can. */
static void nothing_passes_while_the_rules_cannot_be_made(void **)
{
    bool restored;
    int sink = listen_in(world_ns, SOCK_DGRAM, WORLD, PORT);
    int other = listen_in(world_ns, SOCK_DGRAM, WORLD, PORT_OTHER);
    cell_add(ID_A, WORLD "/32:4430/udp");
    OK(nft_apply("flush ruleset", msg));
    mem_fault(0, 1);
    struct status s = egress_host_look(host, &restored, nullptr);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(s.code, STATUS_NOMEM);
    assert_false(restored);
    (void)close(dial_from(ID_A, SOCK_DGRAM, WORLD, PORT_OTHER).fd);
    assert_false(hears(other));
    OK(egress_host_look(host, &restored, msg));
    assert_true(restored);
    (void)close(dial_from(ID_A, SOCK_DGRAM, WORLD, PORT).fd);
    assert_true(hears(sink));
    (void)close(dial_from(ID_A, SOCK_DGRAM, WORLD, PORT_OTHER).fd);
    assert_false(hears(other));
}

/* No datagram of the cell reaches the world or this machine. */
static void assert_cut_off(const char *id)
{
    const int own = listen_in(-1, SOCK_DGRAM, OWN, PORT_OTHER);
    const int far = listen_in(world_ns, SOCK_DGRAM, WORLD, PORT_OTHER);
    (void)close(dial_from(id, SOCK_DGRAM, OWN, PORT_OTHER).fd);
    (void)close(dial_from(id, SOCK_DGRAM, WORLD, PORT_OTHER).fd);
    assert_false(hears(own));
    assert_false(hears(far));
}

static void nothing_leaves_after_a_flush_without_an_agent(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    egress_host_close(host);
    REACHES(ID_A, WORLD, PORT);
    OK(nft_apply("flush ruleset", msg));
    assert_cut_off(ID_A);
    host_open();
    OK(egress_host_adopt(host, msg));
    REACHES(ID_A, WORLD, PORT);
}

static void an_adopted_link_gets_its_guard(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    assert_int_equal(system("PATH=/usr/sbin:/sbin tc qdisc delete dev skep64408000 ingress"), 0);
    OK(egress_host_adopt(host, msg));
    REACHES(ID_A, WORLD, PORT);
    OK(nft_apply("flush ruleset", msg));
    assert_cut_off(ID_A);
}

/* Does a byte come through an open connection? */
static bool is_heard(const struct dial *d, int listener)
{
    int fd = accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(send(d->fd, "x", 1, MSG_NOSIGNAL), 1);
    bool heard = hears(fd);
    (void)close(fd);
    return heard;
}

/* At the first place of the address range. */
#define CELL_A "100.64.128.1"

static int cell_listens(const char *id)
{
    int ns = cell_ns(id);
    int fd = listen_in(ns, SOCK_STREAM, CELL_A, PORT);
    (void)close(ns);
    return fd;
}

static void connections_that_began_without_rules_end_with_them(void **)
{
    bool restored;
    int allowed = listeners[0];
    int refused = listeners[1];
    cell_add(ID_A, WORLD "/32:4430/tcp");
    struct dial before = dial_from(ID_A, SOCK_STREAM, WORLD, PORT);
    others_run("insert rule inet TABLE c_LINK accept");
    struct dial bad = dial_from(ID_A, SOCK_STREAM, WORLD, PORT_OTHER);
    others_run("flush chain inet TABLE output; flush chain inet TABLE input");
    int inside = cell_listens(ID_A);
    struct dial into = {.type = SOCK_STREAM, .address = CELL_A, .port = PORT};
    OK(dial_run(&into, msg));
    assert_int_equal(before.error, 0);
    assert_int_equal(bad.error, 0);
    assert_int_equal(into.error, 0);
    OK(egress_host_look(host, &restored, msg));
    assert_true(restored);
    assert_true(is_heard(&before, allowed));
    assert_false(is_heard(&bad, refused));
    assert_false(is_heard(&into, inside));
    (void)close(into.fd);
    (void)close(before.fd);
    (void)close(bad.fd);
}

static void range_set(const char *range)
{
    egress_host_close(host);
    OK(network_range_parse(range, false, &network.range, msg));
    host_open();
    OK(egress_host_adopt(host, msg));
}

static void cells_of_a_former_range_keep_their_rules(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    range_set("100.66.0.0/24");
    REFUSED(ID_A, WORLD, PORT_OTHER);
    OK(nft_apply("flush ruleset", msg));
    assert_restored(ID_A);
}

static size_t chains(void)
{
    char line[256];
    size_t count = 0;
    FILE *rules = popen("/usr/sbin/nft list ruleset", "re");
    assert_non_null(rules);
    while (fgets(line, sizeof line, rules) != nullptr) {
        count += strstr(line, "skep64") != nullptr;
    }
    assert_int_equal(pclose(rules), 0);
    return count;
}

static void a_cell_of_a_former_range_leaves_nothing(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    struct dial open = dial_from(ID_A, SOCK_STREAM, WORLD, PORT);
    assert_int_equal(open.error, 0);
    range_set("100.66.0.0/24");
    assert_true(chains() > 0);
    assert_int_equal(connections(), 1);
    OK(egress_host_remove(host, ID_A, msg));
    assert_int_equal(chains(), 0);
    assert_int_equal(connections(), 0);
    (void)close(open.fd);
}

static void cells_of_different_ranges_do_not_reach_each_other(void **)
{
    setting("/proc/sys/net/ipv6/conf/all/forwarding", "1");
    cell_add(ID_A, "[::]/0:1-65535/tcp");
    struct egress_place place;
    char other[IP_RANGE_BYTES];
    egress_place_of(&network, 0, &place);
    ip_range_format(&place.cell4, other);
    other[strcspn(other, "/")] = '\0';
    int ns = cell_ns(ID_A);
    (void)listen_in(ns, SOCK_STREAM, other, PORT);
    (void)close(ns);
    range_set("100.66.0.0/24");
    cell_add(ID_B, "0.0.0.0/0:1-65535/tcp");
    REACHES(ID_B, WORLD, PORT);
    REFUSED(ID_B, other, PORT);
    OK(egress_host_remove(host, ID_B, msg));
    cell_add(ID_B, "[::]/0:1-65535/tcp"); /* each has an IPv6 address of its own */
    REACHES(ID_A, WORLD6, PORT);
    REACHES(ID_B, WORLD6, PORT);
}

static void a_cell_whose_rules_are_lost_reaches_nothing(void **)
{
    char path[128];
    cell_add(ID_A, WORLD "/32:4430/tcp");
    (void)snprintf(path, sizeof path, "%s/netns/%s.nft", folder, ID_A);
    assert_int_equal(truncate(path, 0), 0);
    range_set("100.64.128.0/18");
    REFUSED(ID_A, WORLD, PORT);
}

static void the_next_agent_goes_on_with_what_is_there(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    egress_host_end(host); /* it has an instance: nothing happens */
    egress_host_close(host);
    OK(nft_apply("flush ruleset", msg));
    host_open();
    OK(egress_host_adopt(host, msg));
    assert_int_equal(setting_of(FORWARD), '0');
    REACHES(ID_A, WORLD, PORT);
    REFUSED(ID_A, WORLD, PORT_OTHER);
    cell_add(ID_B, WORLD "/32:4431/tcp"); /* at another place of the address range */
    REACHES(ID_B, WORLD, PORT_OTHER);
    REACHES(ID_A, WORLD, PORT);
}

static void a_former_agent_s_table_goes_with_the_next_one(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    OK(egress_host_remove(host, ID_A, msg));
    egress_host_close(host);
    host_open();
    egress_host_end(host);
    assert_nothing_left();
}

/* Programs go on with what they have read, and cells have the file itself. */
static void running_cells_follow_the_resolver(void **)
{
    char path[128];
    struct stat before;
    struct stat after;
    (void)snprintf(path, sizeof path, "%s/netns/resolv.conf", folder);
    resolver_set("169.254.169.254");
    int first = listen_in(world_ns, SOCK_DGRAM, "169.254.169.254", DNS);
    int second = listen_in(world_ns, SOCK_DGRAM, WORLD, DNS);
    (void)listen_in(world_ns, SOCK_STREAM, WORLD, DNS);
    cell_add(ID_A, "10.0.0.0/8:443/tcp");
    struct dial d = dial_from(ID_A, SOCK_DGRAM, "100.64.128.0", DNS);
    await(first);
    (void)close(d.fd);
    assert_int_equal(stat(path, &before), 0);
    resolver_set("198.18.0.77"); /* nobody is there */
    resolver_set(WORLD);
    OK(egress_host_adopt(host, msg));
    assert_int_equal(stat(path, &after), 0);
    assert_int_equal(after.st_ino, before.st_ino);
    asks(ID_A, WORLD, second);
    static const char *const formerly[] = {"100.64.128.0", "198.18.0.77"};
    for (size_t i = 0; i < 2; i++) {
        char c;
        d = dial_from(ID_A, SOCK_DGRAM, formerly[i], DNS);
        await(second);
        assert_int_equal(recv(second, &c, 1, MSG_DONTWAIT), 1);
        (void)close(d.fd);
    }
    REFUSED(ID_A, "198.18.0.77", PORT);
}

int main(void)
{
    if (geteuid() != 0) {
        return 77;
    }
    const struct CMUnitTest tests[] = {
        MACHINE_TEST(running_cells_follow_the_resolver),
        MACHINE_TEST(rules_that_others_change_come_back),
        MACHINE_TEST(what_others_do_with_their_own_tables_is_theirs),
        MACHINE_TEST(more_than_the_kernel_can_tell_is_no_alarm),
        MACHINE_TEST(a_missing_table_is_seen_without_being_told),
        MACHINE_TEST(a_network_is_made_and_removed_though_the_rules_are_gone),
        MACHINE_TEST(nothing_passes_while_the_rules_cannot_be_made),
        MACHINE_TEST(nothing_leaves_after_a_flush_without_an_agent),
        MACHINE_TEST(an_adopted_link_gets_its_guard),
        MACHINE_TEST(connections_that_began_without_rules_end_with_them),
        MACHINE_TEST(cells_of_a_former_range_keep_their_rules),
        MACHINE_TEST(a_cell_of_a_former_range_leaves_nothing),
        MACHINE_TEST(cells_of_different_ranges_do_not_reach_each_other),
        MACHINE_TEST(a_cell_whose_rules_are_lost_reaches_nothing),
        MACHINE_TEST(the_next_agent_goes_on_with_what_is_there),
        MACHINE_TEST(a_former_agent_s_table_goes_with_the_next_one),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
