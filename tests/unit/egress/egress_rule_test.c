/* Rules of network.egress, and the texts that nft gets of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/egress/egress_rules.h"
#include "tests/lib/network_defaults.h"

#include <string.h>

static void becomes(const char *text, const char *canonical)
{
    struct egress_rule rule;
    struct errmsg msg = {};
    char out[EGRESS_RULE_BYTES];
    if (!status_is_ok(egress_rule_parse(text, &rule, &msg))) {
        fail_msg("%s: %s", text, msg.text);
    }
    egress_rule_format(&rule, out);
    assert_string_equal(out, canonical);
}

static void is_refused(const char *text, const char *says)
{
    struct egress_rule rule;
    struct errmsg msg = {};
    assert_int_equal(egress_rule_parse(text, &rule, &msg).code, STATUS_INVALID);
    if (strstr(msg.text, says) == nullptr) {
        fail_msg("%s says \"%s\", which lacks \"%s\"", text, msg.text, says);
    }
}

static void rules_have_one_canonical_text(void **)
{
    becomes("10.0.0.0/8:443", "10.0.0.0/8:443/tcp");
    becomes("192.0.2.7:5432/tcp", "192.0.2.7/32:5432/tcp");
    becomes("192.0.2.7/32:5432-5432", "192.0.2.7/32:5432/tcp");
    becomes("0.0.0.0/0:1-65535/udp", "0.0.0.0/0:1-65535/udp");
    becomes("[2001:DB8:0::]/32:443/udp", "[2001:db8::]/32:443/udp");
    becomes("[2001:db8::1]:443", "[2001:db8::1]/128:443/tcp");
    becomes("[::]/0:443", "[::]/0:443/tcp");
    becomes("[2001:db8:1111:2222:3333:4444:5555:6666]/128:10000-20000/tcp",
            "[2001:db8:1111:2222:3333:4444:5555:6666]/128:10000-20000/tcp");
}

static void what_is_no_rule_is_refused_with_its_reason(void **)
{
    is_refused("", "not an IPv4 address");
    is_refused("10.0.0.0/8", "lacks its port");
    is_refused("10.0.0.0/33:1", "0 to 32");
    is_refused("10.0.0.0/08:1", "0 to 32");
    is_refused("10.0.0.0/:1", "0 to 32");
    is_refused("10.0.0.1/8:1", "did you mean 10.0.0.0/8?");
    is_refused("[2001:db8::1]/64:1", "did you mean 2001:db8::/64?");
    is_refused("2001:db8::/32:53", "in brackets");
    is_refused("[2001:db8::/32:53", "lacks its \"]\"");
    is_refused("[2001:db8::]/129:53", "0 to 128");
    is_refused("[10.0.0.1]:53", "not an IPv6 address");
    is_refused("example.org:443", "host names are not supported");
    is_refused("10.0.0.0/8:", "1 to 65535");
    is_refused("10.0.0.0/8:0", "1 to 65535");
    is_refused("10.0.0.0/8:65536", "1 to 65535");
    is_refused("10.0.0.0/8:99999999999", "1 to 65535");
    is_refused("10.0.0.0/8:20-10", "1 to 65535");
    is_refused("10.0.0.0/8:-10", "1 to 65535");
    is_refused("10.0.0.0/8:80/sctp", "neither /tcp nor /udp");
    is_refused("10.0.0.0/8:80 ", "neither");
    is_refused("10.0.0.0/8:80/tcp; drop", "neither");
    is_refused("10.0.0.0/8:00000000000000000000000000000000000000000000000000000000000000000000080",
               "at most");
}

static void what_is_always_refused_can_be_no_rule(void **)
{
    is_refused("169.254.169.254:80", "metadata");
    is_refused("169.254.0.0/17:80", "always refused");
    is_refused("127.0.0.1:80", "loopback");
    is_refused("100.100.100.200:80", "metadata");
    is_refused("224.0.0.1:5353/udp", "multicast");
    is_refused("[::1]:80", "loopback");
    is_refused("[::ffff:169.254.169.254]:80", "IPv4 in IPv6");
    is_refused("[fe80::1]:80", "link-local");
    is_refused("[fd00:ec2::254]:80", "metadata");
    is_refused("[64:ff9b::a9fe:a9fe]:80", "translator");
    becomes("169.0.0.0/8:80", "169.0.0.0/8:80/tcp"); /* it is wider: the rest of it counts */
}

static void places_of_a_range_do_not_meet(void **)
{
    struct config_network n;
    struct egress_place p;
    char text[IP_RANGE_BYTES];
    network_defaults(&n);
    assert_int_equal(egress_slots(&n), 8192);
    egress_place_of(&n, 0, &p);
    assert_string_equal(p.link, "skep64408000");
    egress_place_of(&n, 8191, &p);
    assert_string_equal(p.link, "skep6440bffe");
    ip_range_format(&p.host4, text);
    assert_string_equal(text, "100.64.191.254/31");
    ip_range_format(&p.cell4, text);
    assert_string_equal(text, "100.64.191.255/31");
    ip_range_format(&p.cell6, text);
    assert_string_equal(text, "fd53:6b65:70ea::6440:bfff/127"); /* as the IPv4 address */
}

static const char *cell_text(const struct config_network *n, const char *rule, struct buffer *out)
{
    const struct egress_table table = {.name = "t", .network = n};
    struct egress_cell cell = {.count = 1};
    assert_int_equal(egress_rule_parse(rule, &cell.rules[0], nullptr).code, STATUS_OK);
    egress_place_of(n, 1, &cell.place);
    assert_int_equal(egress_cell_text(&table, &cell, out).code, STATUS_OK);
    assert_int_equal(buffer_append(out, "", 1).code, STATUS_OK);
    return (const char *)out->data;
}

static void refusals_come_before_what_a_rule_opens(void **)
{
    struct config_network n;
    struct buffer out = {};
    network_defaults(&n);
    const char *text = cell_text(&n, "0.0.0.0/0:443", &out);
    const char *refused = strstr(text, "ip daddr @refused4 goto refuse");
    const char *opened = strstr(text, "meta nfproto ipv4 tcp dport 443 goto n_");
    assert_non_null(refused);
    assert_non_null(opened);
    assert_true(refused < opened);
    assert_null(strstr(text, "dport 53 goto n_"));
    buffer_close(&out);
}

static void limits_and_the_resolver_are_the_configuration_s(void **)
{
    struct config_network n;
    struct buffer out = {};
    network_defaults(&n);
    n.bandwidth = 12345678;
    n.connections = 77;
    n.has_resolver = true;
    assert_int_equal(network_resolver_parse("[fd00::2]", &n.resolver, nullptr).code, STATUS_OK);
    const char *text = cell_text(&n, "[2001:db8::]/32:1-99/udp", &out);
    assert_non_null(strstr(text, "limit rate over 12345678 bytes/second burst 1234567 bytes"));
    assert_non_null(strstr(text, "ct count over 77 goto refuse"));
    assert_non_null(strstr(text, "ip6 daddr fd00::2 meta l4proto { tcp, udp } th dport 53"));
    const char *others = strstr(text, " meta l4proto { tcp, udp } th dport 53 goto refuse");
    const char *opened = strstr(text, "ip6 daddr 2001:db8::/32 udp dport 1-99 goto n_");
    assert_non_null(others);
    assert_non_null(opened);
    assert_true(strstr(text, "ip6 daddr fd00::2") < others && others < opened);
    buffer_close(&out);
}

/* As the first release wrote it into the data folder. */
static const char old_cell[] =
    "add chain inet skep_n1_0a c_skep64408002\n"
    "flush chain inet skep_n1_0a c_skep64408002\n"
    "add chain inet skep_n1_0a n_skep64408002\n"
    "flush chain inet skep_n1_0a n_skep64408002\n"
    "add chain inet skep_n1_0a r_skep64408002\n"
    "flush chain inet skep_n1_0a r_skep64408002\n"
    "add rule inet skep_n1_0a n_skep64408002 ct count over 256 goto refuse\n"
    "add rule inet skep_n1_0a n_skep64408002 accept\n"
    "add rule inet skep_n1_0a c_skep64408002 ip saddr != 100.64.128.3 drop\n"
    "add rule inet skep_n1_0a c_skep64408002 ip6 saddr != fd53:6b65:70ea::3 drop\n"
    "add rule inet skep_n1_0a c_skep64408002 limit rate over 67108864 bytes/second burst 6710886 "
    "bytes counter name limited drop\n"
    "add rule inet skep_n1_0a c_skep64408002 ct state established,related accept\n"
    "add rule inet skep_n1_0a c_skep64408002 ct state != new drop\n"
    "add rule inet skep_n1_0a c_skep64408002 ip daddr 10.0.0.2 meta l4proto { tcp, udp } th dport "
    "53 goto n_skep64408002\n"
    "add rule inet skep_n1_0a c_skep64408002 ct status dnat goto refuse\n"
    "add rule inet skep_n1_0a c_skep64408002 meta l4proto { tcp, udp } th dport 53 goto refuse\n"
    "add rule inet skep_n1_0a c_skep64408002 ip daddr @refused4 goto refuse\n"
    "add rule inet skep_n1_0a c_skep64408002 ip6 daddr @refused6 goto refuse\n"
    "add rule inet skep_n1_0a c_skep64408002 ip daddr 10.0.0.0/8 tcp dport 443 goto "
    "n_skep64408002\n"
    "add rule inet skep_n1_0a c_skep64408002 meta nfproto ipv4 udp dport 1-99 goto "
    "n_skep64408002\n"
    "add rule inet skep_n1_0a c_skep64408002 ip6 daddr 2001:db8::/32 tcp dport 80 goto "
    "n_skep64408002\n"
    "add rule inet skep_n1_0a c_skep64408002 meta nfproto ipv6 tcp dport 7 goto n_skep64408002\n"
    "add rule inet skep_n1_0a c_skep64408002 goto refuse\n"
    "add rule inet skep_n1_0a r_skep64408002 ct state established,related accept\n"
    "add rule inet skep_n1_0a r_skep64408002 drop\n"
    "add element inet skep_n1_0a from_cells { \"skep64408002\" : goto c_skep64408002 }\n"
    "add element inet skep_n1_0a cells6 { fd53:6b65:70ea::3 }\n";

static void the_first_release_s_cells_are_read(void **)
{
    static const char *const rules[] = {"10.0.0.0/8:443/tcp", "0.0.0.0/0:1-99/udp",
                                        "[2001:db8::]/32:80/tcp", "[::]/0:7/tcp"};
    struct egress_cell cell;
    char text[IP_RANGE_BYTES];
    assert_int_equal(egress_cell_read(bytes_of(old_cell, strlen(old_cell)), &cell, nullptr).code,
                     STATUS_OK);
    assert_string_equal(cell.place.link, "skep64408002");
    ip_range_format(&cell.place.cell4, text);
    assert_string_equal(text, "100.64.128.3/32");
    ip_range_format(&cell.place.cell6, text);
    assert_string_equal(text, "fd53:6b65:70ea::3/128");
    assert_int_equal(cell.count, countof(rules));
    for (size_t i = 0; i < cell.count; i++) {
        char rule[EGRESS_RULE_BYTES];
        egress_rule_format(&cell.rules[i], rule);
        assert_string_equal(rule, rules[i]);
    }
}

static void a_text_without_an_address_is_no_cell_s(void **)
{
    struct egress_cell cell;
    struct errmsg msg = {};
    const char text[] = "add rule inet t c_skep64408002 ip daddr 10.0.0.0/8 tcp dport 443 goto n_x";
    assert_int_equal(egress_cell_read(bytes_of(text, strlen(text)), &cell, &msg).code,
                     STATUS_INVALID);
    assert_non_null(strstr(msg.text, "address"));
    assert_int_equal(egress_cell_read(bytes_of(nullptr, 0), &cell, &msg).code, STATUS_INVALID);
}

/* "10.0.0.1:443/tcp" of the first release's cell. */
static bool allows(const struct egress_table *t, const char *rule, bool redirected)
{
    struct egress_cell cell;
    struct egress_rule r;
    assert_int_equal(egress_cell_read(bytes_of(old_cell, strlen(old_cell)), &cell, nullptr).code,
                     STATUS_OK);
    assert_int_equal(egress_rule_parse(rule, &r, nullptr).code, STATUS_OK);
    const struct egress_target target = {
        .to = r.to, .port = r.port_first, .udp = r.udp, .redirected = redirected};
    return egress_allows(t, &cell, &target);
}

static void connections_are_judged_as_by_the_rules(void **)
{
    struct config_network n;
    struct ip_range scheduler;
    struct ip_range former;
    network_defaults(&n);
    assert_int_equal(ip_range_parse("10.0.0.9", &scheduler, nullptr).code, STATUS_OK);
    assert_int_equal(ip_range_parse("10.0.0.3", &former, nullptr).code, STATUS_OK);
    const struct egress_table t = {.name = "t",
                                   .network = &n,
                                   .refused = &scheduler,
                                   .refused_count = 1,
                                   .asked = &former,
                                   .asked_count = 1};
    assert_true(allows(&t, "10.0.0.1:443/tcp", false));
    assert_true(allows(&t, "192.0.2.1:99/udp", false));
    assert_true(allows(&t, "[2001:db8::1]:80", false));
    assert_false(allows(&t, "10.0.0.1:443/tcp", true));
    assert_false(allows(&t, "10.0.0.1:443/udp", false));
    assert_false(allows(&t, "10.0.0.1:444/tcp", false));
    assert_false(allows(&t, "11.0.0.1:443/tcp", false));
    assert_false(allows(&t, "10.0.0.9:443/tcp", false)); /* a scheduler */
    assert_false(allows(&t, "100.64.128.7:99/udp", false));
    assert_false(allows(&t, "10.0.0.3:53/udp", false));
    n.has_resolver = true;
    assert_int_equal(network_resolver_parse("10.0.0.2", &n.resolver, nullptr).code, STATUS_OK);
    assert_true(allows(&t, "10.0.0.2:53/udp", false));
    assert_true(allows(&t, "10.0.0.3:53/tcp", true));
    assert_false(allows(&t, "10.0.0.4:53/udp", false));
}

static void a_new_rule_opens_more_than_the_port_of_names(void **)
{
    struct egress_rule rule;
    assert_int_equal(egress_rule_parse("10.0.0.2:53/udp", &rule, nullptr).code, STATUS_OK);
    assert_int_equal(egress_rule_check_use(&rule, nullptr).code, STATUS_INVALID);
    assert_int_equal(egress_rule_parse("10.0.0.2:53-54/udp", &rule, nullptr).code, STATUS_OK);
    assert_int_equal(egress_rule_check_use(&rule, nullptr).code, STATUS_OK);
}

static void agents_of_one_name_have_tables_of_their_own(void **)
{
    char a[EGRESS_TABLE_BYTES];
    char b[EGRESS_TABLE_BYTES];
    egress_table_name("n1", "/a", a);
    egress_table_name("n1", "/b", b);
    assert_int_equal(strncmp(a, "skep_n1_", 8), 0);
    assert_string_not_equal(a, b);
}

static void a_public_rule_opens_no_private_address(void **)
{
    struct egress_rule rule, internet;
    struct ip_range inside, outside;
    becomes("0.0.0.0/0:443/public", "0.0.0.0/0:443/public");
    is_refused("0.0.0.0/0:22/public", "the port 80 or 443");
    is_refused("[2000::]/3:443/public", "needs IPv4");
    is_refused("10.1.0.0/16:443/public", "no public address");
    assert_int_equal(egress_rule_parse("0.0.0.0/0:443/public", &rule, nullptr).code, STATUS_OK);
    assert_int_equal(egress_rule_parse("internet", &internet, nullptr).code, STATUS_OK);
    assert_int_equal(ip_range_parse("10.0.0.5", &inside, nullptr).code, STATUS_OK);
    assert_int_equal(ip_range_parse("203.0.113.7", &outside, nullptr).code, STATUS_OK);
    assert_true(egress_rule_opens(&rule, &outside, 443, false));
    assert_false(egress_rule_opens(&rule, &outside, 80, false));
    assert_false(egress_rule_opens(&rule, &inside, 443, false));
    assert_true(egress_rule_holds(&internet, &rule) && !egress_rule_holds(&rule, &internet));
}

static void public_rules_are_read_back_from_a_cell_s_text(void **)
{
    static const char *const texts[] = {"0.0.0.0/0:443/public", "192.0.0.0/8:80/public",
                                        "internet"};
    struct config_network network = {};
    struct egress_cell cell = {.count = countof(texts)}, back;
    struct buffer text = {};
    assert_int_equal(ip_range_parse("100.64.128.0/18", &network.range, nullptr).code, STATUS_OK);
    assert_int_equal(ip_range_parse("[fd00::]/64", &network.range6, nullptr).code, STATUS_OK);
    egress_place_of(&network, 1, &cell.place);
    for (size_t i = 0; i < countof(texts); i++) {
        assert_int_equal(egress_rule_parse(texts[i], &cell.rules[i], nullptr).code, STATUS_OK);
    }
    const struct egress_table table = {.name = "t", .network = &network};
    assert_int_equal(egress_cell_text(&table, &cell, &text).code, STATUS_OK);
    assert_int_equal(egress_cell_read(bytes_of(text.data, text.size), &back, nullptr).code,
                     STATUS_OK);
    assert_int_equal(back.count, countof(texts));
    for (size_t i = 0; i < countof(texts); i++) {
        char out[EGRESS_RULE_BYTES];
        egress_rule_format(&back.rules[i], out);
        assert_string_equal(out, texts[i]);
    }
    buffer_close(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules_have_one_canonical_text),
        cmocka_unit_test(what_is_no_rule_is_refused_with_its_reason),
        cmocka_unit_test(what_is_always_refused_can_be_no_rule),
        cmocka_unit_test(a_public_rule_opens_no_private_address),
        cmocka_unit_test(public_rules_are_read_back_from_a_cell_s_text),
        cmocka_unit_test(places_of_a_range_do_not_meet),
        cmocka_unit_test(refusals_come_before_what_a_rule_opens),
        cmocka_unit_test(limits_and_the_resolver_are_the_configuration_s),
        cmocka_unit_test(the_first_release_s_cells_are_read),
        cmocka_unit_test(a_text_without_an_address_is_no_cell_s),
        cmocka_unit_test(connections_are_judged_as_by_the_rules),
        cmocka_unit_test(a_new_rule_opens_more_than_the_port_of_names),
        cmocka_unit_test(agents_of_one_name_have_tables_of_their_own),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
