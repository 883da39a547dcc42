/* Networks of instances, for real: what cells reach, and what is left of them. */
#include "agent/egress/netns.h"
#include "agent/egress/nft.h"
#include "tests/component/egress/machine.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static void what_a_rule_allows_is_reached_and_nothing_else(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    REACHES(ID_A, WORLD, PORT);
    REFUSED(ID_A, WORLD, PORT_OTHER);
    REFUSED(ID_A, "203.0.113.5", PORT);
    assert_int_equal(connects(ID_A, WORLD6, PORT), ENETUNREACH);
    assert_int_equal(connects(ID_A, "127.0.0.1", PORT), ECONNREFUSED); /* its own loopback is up */
    uint64_t refused = 0;
    bool restored;
    OK(egress_host_watch(host, &refused, &restored, msg));
    assert_true(refused >= 2);
    assert_false(restored);
}

/* WORLD lies in a private range, and in the range of each rule. */
static void a_public_rule_reaches_only_public_addresses_of_its_range(void **)
{
    (void)listen_in(world_ns, SOCK_STREAM, "0.0.0.0", 80);
    (void)listen_in(world_ns, SOCK_STREAM, "0.0.0.0", 443);
    cell_add(ID_A, "0.0.0.0/0:443/public");
    REACHES(ID_A, "203.0.113.5", 443);
    REFUSED(ID_A, "203.0.113.5", 80);
    REFUSED(ID_A, WORLD, 443);
    cell_add(ID_B, "192.0.0.0/4:443/public");
    REACHES(ID_B, "203.0.113.5", 443);
    REFUSED(ID_B, WORLD, 443);
    OK(egress_host_remove(host, ID_B, msg));
    cell_add(ID_B, "198.0.0.0/8:443/public");
    REFUSED(ID_B, "203.0.113.5", 443);
}

static void metadata_is_refused_whatever_the_rules_say(void **)
{
    cell_add(ID_A, "0.0.0.0/0:1-65535/tcp");
    REACHES(ID_A, "203.0.113.5", PORT);
    REFUSED(ID_A, "169.254.169.254", PORT);
}

static void the_agent_s_own_addresses_are_refused(void **)
{
    (void)listen_in(-1, SOCK_STREAM, "0.0.0.0", PORT);
    cell_add(ID_A, "0.0.0.0/0:1-65535/tcp");
    struct egress_place place;
    char gateway[IP_RANGE_BYTES];
    egress_place_of(&network, 0, &place);
    ip_range_format(&place.host4, gateway);
    gateway[strcspn(gateway, "/")] = '\0';
    REFUSED(ID_A, OWN, PORT);
    REFUSED(ID_A, gateway, PORT);
}

static void schedulers_are_refused_from_the_moment_they_are_known(void **)
{
    char known[] = "203.0.113.5:7400";
    char *addresses[] = {known};
    cell_add(ID_A, "0.0.0.0/0:1-65535/tcp");
    REACHES(ID_A, "203.0.113.5", PORT);
    struct shield_found found;
    shield_look_up(addresses, 1, &found);
    OK(egress_host_schedulers(host, addresses, 1, &found, msg));
    REFUSED(ID_A, "203.0.113.5", PORT);
    REACHES(ID_A, WORLD, PORT);
}

static void other_cells_are_refused(void **)
{
    cell_add(ID_A, "0.0.0.0/0:1-65535/tcp");
    cell_add(ID_B, "0.0.0.0/0:1-65535/tcp");
    struct egress_place place;
    char other[IP_RANGE_BYTES];
    egress_place_of(&network, 1, &place);
    ip_range_format(&place.cell4, other);
    other[strcspn(other, "/")] = '\0';
    int ns = cell_ns(ID_B);
    (void)listen_in(ns, SOCK_STREAM, other, PORT);
    (void)close(ns);
    REACHES(ID_B, other, PORT);
    REFUSED(ID_A, other, PORT);
}

static void nothing_comes_in(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    struct egress_place place;
    char cell[IP_RANGE_BYTES];
    egress_place_of(&network, 0, &place);
    ip_range_format(&place.cell4, cell);
    cell[strcspn(cell, "/")] = '\0';
    struct dial d = {.type = SOCK_DGRAM, .address = cell, .port = PORT};
    OK(dial_run(&d, msg));
    assert_int_equal(d.error, EPERM);
}

static void one_connection_more_than_allowed_is_refused(void **)
{
    network.connections = 3;
    cell_add(ID_A, WORLD "/32:4430/tcp");
    struct dial open[3];
    for (size_t i = 0; i < 3; i++) {
        open[i] = dial_from(ID_A, SOCK_STREAM, WORLD, PORT);
        assert_int_equal(open[i].error, 0);
    }
    REFUSED(ID_A, WORLD, PORT);
    const struct linger reset = {.l_onoff = 1};
    for (size_t i = 0; i < 3; i++) {
        (void)setsockopt(open[i].fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
        (void)close(open[i].fd);
    }
    REACHES(ID_A, WORLD, PORT);
}

static void open_connections_are_forgotten_with_their_network(void **)
{
    setting("/proc/sys/net/ipv6/conf/all/forwarding", "1");
    cell_add(ID_A, WORLD "/32:4430/tcp");
    cell_add(ID_B, "[" WORLD6 "]/128:4430/tcp");
    struct dial own = {.type = SOCK_STREAM, .address = WORLD, .port = PORT};
    OK(dial_run(&own, msg));
    const struct dial open[] = {
        own,
        dial_from(ID_A, SOCK_STREAM, WORLD, PORT),
        dial_from(ID_A, SOCK_STREAM, WORLD, PORT),
        dial_from(ID_B, SOCK_STREAM, WORLD6, PORT),
    };
    assert_int_equal(connections(), 4);
    OK(egress_host_remove(host, ID_A, msg));
    assert_int_equal(connections(), 2);
    OK(egress_host_remove(host, ID_B, msg));
    assert_int_equal(connections(), 1); /* the machine's own */
    for (size_t i = 0; i < countof(open); i++) {
        assert_int_equal(open[i].error, 0);
        (void)close(open[i].fd);
    }
}

static void bandwidth_beyond_the_limit_is_dropped(void **)
{
    network.bandwidth = CONFIG_BANDWIDTH_MIN;
    cell_add(ID_A, WORLD "/32:4430/udp");
    int sink = listen_in(world_ns, SOCK_DGRAM, WORLD, PORT);
    struct dial d = dial_from(ID_A, SOCK_DGRAM, WORLD, PORT);
    assert_int_equal(d.error, 0);
    char packet[1024] = {};
    /* Until the first packet has arrived, ARP's short queues would drop the burst before the limit
     * sees it. The sink must be able to hold the whole burst, too. */
    await(sink);
    assert_int_equal(recv(sink, packet, sizeof packet, MSG_DONTWAIT), 1);
    int bytes = 16 * EGRESS_BURST_BYTES_MIN;
    assert_int_equal(setsockopt(sink, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof bytes), 0);
    const size_t sent = 4 * (size_t)EGRESS_BURST_BYTES_MIN / sizeof packet;
    for (size_t i = 0; i < sent; i++) {
        assert_int_equal(send(d.fd, packet, sizeof packet, 0), sizeof packet);
    }
    (void)close(d.fd);
    char table[EGRESS_TABLE_BYTES];
    egress_table_name("n1", folder, table);
    size_t come = 0;
    uint64_t limited = 0;
    /* The kernel may still be forwarding. */
    for (size_t round = 0; come + limited < sent && round < DEADLINE_MS; round++) {
        (void)poll(&(struct pollfd){.fd = sink, .events = POLLIN}, 1, 1);
        while (recv(sink, packet, sizeof packet, MSG_DONTWAIT) >= 0) {
            come++;
        }
        OK(nft_counter(table, "limited", &limited, msg));
    }
    assert_int_equal(come + limited, sent);
    assert_true(come > 1);
    assert_true(come * sizeof packet <= 2 * EGRESS_BURST_BYTES_MIN);
}

static void names_are_asked_of_the_resolver_alone(void **)
{
    resolver_set(WORLD);
    int asked = listen_in(world_ns, SOCK_DGRAM, "0.0.0.0", DNS);
    (void)listen_in(world_ns, SOCK_STREAM, "0.0.0.0", DNS);
    cell_add(ID_A, "10.0.0.0/8:443/tcp");
    asks(ID_A, WORLD, asked);
}

/* As clouds have them, beside a metadata service at the same address. */
static void a_link_local_resolver_is_asked_at_the_range_s_first_address(void **)
{
    resolver_set("169.254.169.254");
    int asked = listen_in(world_ns, SOCK_DGRAM, "169.254.169.254", DNS);
    (void)listen_in(world_ns, SOCK_STREAM, "169.254.169.254", DNS);
    cell_add(ID_A, "10.0.0.0/8:443/tcp");
    cell_add(ID_B, "0.0.0.0/0:1-65535/tcp");
    asks(ID_A, "100.64.128.0", asked);
    asks(ID_B, "100.64.128.0", asked);
    REFUSED(ID_B, "169.254.169.254", PORT);
}

static void questions_are_no_connections(void **)
{
    network.connections = 3;
    resolver_set(WORLD);
    int asked = listen_in(world_ns, SOCK_DGRAM, WORLD, DNS);
    cell_add(ID_A, WORLD "/32:4430/tcp");
    for (size_t i = 0; i < 40; i++) {
        char c;
        struct dial d = dial_from(ID_A, SOCK_DGRAM, WORLD, DNS);
        await(asked);
        assert_int_equal(recv(asked, &c, 1, MSG_DONTWAIT), 1);
        (void)close(d.fd);
    }
    REACHES(ID_A, WORLD, PORT);
}

/* As gVisor's stack could, which writes whole frames. */
static struct status ask_as_another(void *, struct errmsg *)
{
    const int yes = 1;
    struct sockaddr_storage another;
    struct sockaddr_storage resolver;
    socklen_t size = address_make(&(struct dial){.address = "203.0.113.9"}, &another);
    (void)address_make(&(struct dial){.address = OWN, .port = DNS}, &resolver);
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_int_equal(setsockopt(fd, IPPROTO_IP, IP_TRANSPARENT, &yes, sizeof yes), 0);
    assert_int_equal(bind(fd, (void *)&another, size), 0);
    assert_int_equal(sendto(fd, "!", 1, 0, (void *)&resolver, size), 1);
    (void)close(fd);
    return status_ok();
}

static void a_resolver_here_is_asked_from_the_cell_s_own_address_alone(void **)
{
    resolver_set(OWN);
    int asked = listen_in(-1, SOCK_DGRAM, "0.0.0.0", DNS);
    cell_add(ID_A, "10.0.0.0/8:443/tcp");
    char c;
    int ns = cell_ns(ID_A);
    OK(netns_run(ns, ask_as_another, nullptr, msg));
    (void)close(ns);
    struct dial d = dial_from(ID_A, SOCK_DGRAM, OWN, DNS);
    await(asked);
    assert_int_equal(recv(asked, &c, 1, MSG_DONTWAIT), 1);
    assert_int_equal(c, '?');
    assert_int_equal(recv(asked, &c, 1, MSG_DONTWAIT), -1);
    (void)close(d.fd);
}

static void ipv6_needs_a_node_that_forwards_it(void **)
{
    char rule[] = "[fd00:77::2]/128:4430/tcp";
    char *rules[] = {rule};
    struct status s = egress_host_add(
        host, ID_A, &(struct egress_request){.netns_fd = -1, .rules = rules, .count = 1}, nullptr);
    assert_int_equal(s.code, STATUS_UNSUPPORTED);
    assert_int_equal(links(), 0);
    setting("/proc/sys/net/ipv6/conf/all/forwarding", "1");
    cell_add(ID_A, rule);
    REACHES(ID_A, WORLD6, PORT);
    REFUSED(ID_A, WORLD, PORT);
    assert_int_equal(connects(ID_A, "fd00:77::1", PORT), ENETUNREACH); /* the agent's own */
}

static void a_used_up_range_is_said_and_leaves_nothing(void **)
{
    OK(network_range_parse("100.64.0.0/30", false, &network.range, msg));
    char rule[] = WORLD "/32:4430/tcp";
    char *rules[] = {rule};
    struct rtnl *r;
    OK(rtnl_open(&r, msg));
    cell_add(ID_A, rule);
    /* Another agent of this machine has the other place. */
    OK(rtnl_veth_add(r, "skep64400002", "eth9", world_ns, msg));
    struct errmsg why = {};
    struct status s = egress_host_add(
        host, ID_B, &(struct egress_request){.netns_fd = -1, .rules = rules, .count = 1}, &why);
    assert_int_equal(s.code, STATUS_LIMIT);
    assert_non_null(strstr(why.text, "network.range"));
    OK(rtnl_link_delete(r, "skep64400002", msg));
    rtnl_close(r);
    cell_add(ID_B, rule);
    REACHES(ID_B, WORLD, PORT);
}

static void the_machine_forwards_for_cells_alone(void **)
{
    assert_int_equal(forwarding(), '0');
    cell_add(ID_A, WORLD "/32:4430/tcp");
    assert_int_equal(forwarding(), '1');
    OK(egress_host_remove(host, ID_A, msg));
    assert_true(table_is_there());
    egress_host_end(host);
    assert_nothing_left();
}

static struct status other_fill(void *, struct errmsg *msg)
{
    struct rtnl *r;
    struct ip_range gateway = range("198.19.0.1");
    TRY(rtnl_open(&r, msg));
    address_add(r, "eth0", OTHER, 24);
    struct status s = rtnl_link_up(r, "eth0", msg);
    if (status_is_ok(s)) {
        s = rtnl_route_add(r, &gateway, msg);
    }
    rtnl_close(r);
    return s;
}

/* A container of somebody else's; returns its namespace. */
static int other_make(void)
{
    char path[128];
    int ns = -1;
    struct rtnl *r;
    (void)snprintf(path, sizeof path, "%s/other", folder);
    OK(netns_make(path, msg));
    OK(netns_open(path, &ns, msg));
    OK(netns_remove(path, msg));
    OK(rtnl_open(&r, msg));
    OK(rtnl_veth_add(r, "other", "eth0", ns, msg));
    address_add(r, "other", "198.19.0.1", 24);
    OK(rtnl_link_up(r, "other", msg));
    rtnl_close(r);
    OK(netns_run(ns, other_fill, nullptr, msg));
    return ns;
}

static void other_sends(int ns)
{
    struct dial d = {.type = SOCK_DGRAM, .address = WORLD, .port = PORT};
    OK(netns_run(ns, dial_run, &d, msg));
    assert_int_equal(d.error, 0);
    (void)close(d.fd);
}

/* Takes one packet from the sink and compares who has sent it. */
static void assert_comes_from(int sink, const char *address)
{
    char c;
    char text[INET_ADDRSTRLEN];
    struct sockaddr_in from;
    socklen_t size = sizeof from;
    await(sink);
    assert_int_equal(recvfrom(sink, &c, 1, MSG_DONTWAIT, (void *)&from, &size), 1);
    assert_non_null(inet_ntop(AF_INET, &from.sin_addr, text, sizeof text));
    assert_string_equal(text, address);
}

/* As when Docker starts after the agent: it sets ip_forward, and nobody takes it back. */
static void others_are_forwarded_once_somebody_wants_it(void **)
{
    uint64_t refused;
    bool restored;
    int sink = listen_in(world_ns, SOCK_DGRAM, WORLD, PORT);
    int other = other_make();
    cell_add(ID_A, WORLD "/32:4430/udp");
    other_sends(other);
    struct dial d = dial_from(ID_A, SOCK_DGRAM, WORLD, PORT);
    (void)close(d.fd);
    assert_comes_from(sink, OWN);
    setting(FORWARD, "1");
    OK(egress_host_watch(host, &refused, &restored, msg));
    other_sends(other);
    assert_comes_from(sink, OTHER);
    OK(egress_host_remove(host, ID_A, msg));
    egress_host_end(host);
    assert_false(table_is_there());
    assert_int_equal(setting_of(FORWARD), '1');
    assert_int_equal(forwarding(), '1');
    setting(FORWARD, "0");
    (void)close(other);
}

static void a_dead_agent_s_networks_are_cleared(void **)
{
    cell_add(ID_A, WORLD "/32:4430/tcp");
    cell_add(ID_B, WORLD "/32:4430/tcp");
    OK(egress_host_clear(folder, msg));
    assert_nothing_left();
}

static void the_probe_leaves_nothing(void **)
{
    OK(egress_host_probe(host, msg));
    assert_nothing_left();
}

int main(void)
{
    if (geteuid() != 0) {
        return 77;
    }
    const struct CMUnitTest tests[] = {
        MACHINE_TEST(what_a_rule_allows_is_reached_and_nothing_else),
        MACHINE_TEST(a_public_rule_reaches_only_public_addresses_of_its_range),
        MACHINE_TEST(metadata_is_refused_whatever_the_rules_say),
        MACHINE_TEST(the_agent_s_own_addresses_are_refused),
        MACHINE_TEST(schedulers_are_refused_from_the_moment_they_are_known),
        MACHINE_TEST(other_cells_are_refused),
        MACHINE_TEST(nothing_comes_in),
        MACHINE_TEST(one_connection_more_than_allowed_is_refused),
        MACHINE_TEST(open_connections_are_forgotten_with_their_network),
        MACHINE_TEST(bandwidth_beyond_the_limit_is_dropped),
        MACHINE_TEST(names_are_asked_of_the_resolver_alone),
        MACHINE_TEST(a_link_local_resolver_is_asked_at_the_range_s_first_address),
        MACHINE_TEST(questions_are_no_connections),
        MACHINE_TEST(a_resolver_here_is_asked_from_the_cell_s_own_address_alone),
        MACHINE_TEST(ipv6_needs_a_node_that_forwards_it),
        MACHINE_TEST(a_used_up_range_is_said_and_leaves_nothing),
        MACHINE_TEST(the_machine_forwards_for_cells_alone),
        MACHINE_TEST(others_are_forwarded_once_somebody_wants_it),
        MACHINE_TEST(a_dead_agent_s_networks_are_cleared),
        MACHINE_TEST(the_probe_leaves_nothing),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
