/* Which hosts the CA signs for a gateway, and what such a certificate is good for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "common/pki/https.h"
#include "common/pki/pki.h"
#include "scheduler/server/members/gateway_hosts.h"

#include <string.h>

#define OWN "box,box.local,localhost,127.0.0.1,::1"

static void hosts_expect(const struct catalog *c, struct gateway_claim claim, const char *wanted)
{
    struct host_list out;
    claim.gateway = claim.gateway != nullptr ? claim.gateway : "box";
    claim.domain = "";
    claim.own = "198.51.100.1";
    claim.certified = claim.certified != nullptr ? claim.certified : "";
    assert_int_equal(gateway_hosts_list(c, &claim, &out, nullptr).code, STATUS_OK);
    assert_string_equal(out.text, wanted);
}

static void a_gateway_chooses_no_name_and_no_public_address(void **)
{
    const struct catalog c = {};
    const char *const claimed = "bank.test,*.test,10.0.0.2,203.0.113.9,198.51.100.1,2001:db8::1";
    hosts_expect(&c, (struct gateway_claim){.peer = "10.0.0.2:1", .addresses = claimed},
                 "10.0.0.2," OWN);
    hosts_expect(&c, (struct gateway_claim){.peer = "[::ffff:203.0.113.9]:1", .addresses = claimed},
                 "10.0.0.2,203.0.113.9," OWN);
    hosts_expect(&c, (struct gateway_claim){.peer = "127.0.0.1:1", .addresses = claimed},
                 "10.0.0.2,198.51.100.1," OWN);
    hosts_expect(&c,
                 (struct gateway_claim){.peer = "10.0.0.2:1",
                                        .certified = "bank.test,2001:db8::1,192.0.2.1",
                                        .addresses = claimed},
                 "10.0.0.2,2001:db8::1," OWN);
}

static void an_operator_adds_names(void **)
{
    struct catalog c = {};
    struct host_list out;
    const struct command scheduler = {.type = COMMAND_SCHEDULER_PUT,
                                      .by = "",
                                      .command_scheduler_put = {"box", "192.0.2.7:7400"}};
    assert_true(status_is_ok(catalog_apply(&c, 1, &scheduler, nullptr)));
    assert_true(
        status_is_ok(catalog_setting_put(&c, "gateways.names", "a.test, fd00:0::1", nullptr)));
    assert_true(status_is_ok(catalog_setting_put(&c, "functions.domain", "fn.test", nullptr)));
    hosts_expect(&c, (struct gateway_claim){.peer = "10.0.0.2:1", .addresses = ""},
                 "a.test,fd00::1,192.0.2.7," OWN ",*.fn.test");
    assert_int_equal(
        gateway_hosts_list(&c, &(struct gateway_claim){.domain = "b.test"}, &out, nullptr).code,
        STATUS_DENIED);
    catalog_close(&c);
}

static void the_names_of_one_gateway_are_in_no_other_certificate(void **)
{
    struct catalog c = {};
    struct gateway_claim claim = {.peer = "10.0.0.2:1", .addresses = "10.0.0.2"};
    assert_true(status_is_ok(catalog_setting_put(&c, "gateway.w2.names", "203.0.113.2", nullptr)));
    hosts_expect(&c, claim, "10.0.0.2," OWN);
    assert_true(status_is_ok(catalog_setting_put(&c, "gateway.box.names", "203.0.113.1", nullptr)));
    hosts_expect(&c, claim, "203.0.113.1,10.0.0.2," OWN);
    assert_true(status_is_ok(catalog_setting_put(&c, "gateways.names", "a.test", nullptr)));
    hosts_expect(&c, claim, "a.test,203.0.113.1,10.0.0.2," OWN);
    catalog_close(&c);
}

static void a_gateway_that_is_named_by_an_address_follows_its_machine(void **)
{
    struct catalog c = {};
    const struct command scheduler = {
        .type = COMMAND_SCHEDULER_PUT, .by = "", .command_scheduler_put = {"box", "10.0.0.3:7400"}};
    struct gateway_claim claim = {
        .gateway = "10.0.0.2", .peer = "127.0.0.1:1", .addresses = "172.17.0.1,10.0.0.3"};
    assert_true(status_is_ok(catalog_apply(&c, 1, &scheduler, nullptr)));
    hosts_expect(&c, claim, "10.0.0.3,172.17.0.1,10.0.0.2," OWN);
    claim.peer = "10.0.0.4:1";
    claim.addresses = "10.0.0.4";
    hosts_expect(&c, claim, "10.0.0.4,10.0.0.2,localhost,127.0.0.1,::1");
    catalog_close(&c);
}

static void the_certificate_is_no_identity_and_belongs_to_one_gateway(void **)
{
    enum { NOW_S = 1800000000 };
    const struct https_terms terms = {.gateway = {"box"},
                                      .hosts = {"10.0.0.2," OWN ",*.fn.test"},
                                      .not_before_s = NOW_S,
                                      .not_after_s = NOW_S + 60};
    char *ca, *ca_key, *other, *other_key, *csr, *key, *cert;
    struct https_terms read;
    struct identity id;
    assert_true(
        status_is_ok(pki_ca_create(&(struct name){"c"}, NOW_S, 999, &ca, &ca_key, nullptr)));
    assert_true(
        status_is_ok(pki_ca_create(&(struct name){"c"}, NOW_S, 999, &other, &other_key, nullptr)));
    assert_true(status_is_ok(pki_request_create(&csr, &key, nullptr)));
    assert_true(status_is_ok(https_sign(ca, ca_key, csr, &terms, &cert, nullptr)));
    assert_true(status_is_ok(https_read(ca, cert, &terms.gateway, NOW_S, &read, nullptr)));
    assert_string_equal(read.hosts.text, terms.hosts.text);
    assert_int_equal(pki_identity_of(cert, &id, nullptr).code, STATUS_INVALID);
    assert_int_equal(https_read(ca, cert, &(struct name){"w2"}, NOW_S, &read, nullptr).code,
                     STATUS_DENIED);
    assert_int_equal(https_read(other, cert, &terms.gateway, NOW_S, &read, nullptr).code,
                     STATUS_DENIED);
    assert_int_equal(https_read(ca, cert, &terms.gateway, NOW_S + 61, &read, nullptr).code,
                     STATUS_DENIED);
    char *const texts[] = {ca, ca_key, other, other_key, csr, key, cert};
    for (size_t i = 0; i < countof(texts); i++) {
        mem_free(texts[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_gateway_chooses_no_name_and_no_public_address),
        cmocka_unit_test(an_operator_adds_names),
        cmocka_unit_test(the_names_of_one_gateway_are_in_no_other_certificate),
        cmocka_unit_test(a_gateway_that_is_named_by_an_address_follows_its_machine),
        cmocka_unit_test(the_certificate_is_no_identity_and_belongs_to_one_gateway),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
