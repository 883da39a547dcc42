/* Domains, the routes that the leader sends to skep-web, and requests without a token. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/web_address.h"
#include "common/runner/item_kind.h"
#include "proto/public_caller.h"
#include "proto/version.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/actions/domain_requests.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/audit_rows.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/domains.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { GATEWAY = 7, PUBLIC = 8, OWNER = 9, DEVELOPER = 10 };

/* What skep-web was sent. */
static struct {
    void (*send)(void *data, uint64_t peer, const struct message *m);
    char gateways[GATEWAY_HEADER_BYTES]; /* as sent to GATEWAY */
    char routes[512], last[WEB_HOST_BYTES_MAX + 1];
    uint64_t index;
    size_t lists, domains;
    bool more, is_public; /* of the last route */
} got;

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    if (m->type != MESSAGE_WEB_LIST) {
        got.send(data, peer, m);
        return;
    }
    const struct web_list *l = &m->web_list;
    if (peer == GATEWAY && l->gateways != nullptr) {
        (void)snprintf(got.gateways, sizeof got.gateways, "%s", l->gateways);
    }
    got.lists++;
    got.index = l->index;
    got.more = l->more;
    got.domains += l->domains_count;
    (void)snprintf(got.last, sizeof got.last, "%s",
                   l->domains_count > 0 ? l->domains[l->domains_count - 1].host : "");
    got.routes[0] = '\0';
    for (size_t i = 0, used = 0; i < l->routes_count; i++) {
        const struct web_route *r = &l->routes[i];
        got.is_public = r->is_public;
        used += (size_t)snprintf(got.routes + used, sizeof got.routes - used, "%s(%s)", r->label,
                                 r->hosts_count > 0 ? r->hosts[0].text : "");
    }
}

static enum status_code apply(struct world *w, struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    return world_apply(w, &cmd).code;
}

static int setup(void **state)
{
    const int rc = world_setup_led(state);
    struct world *w = *state;
    memset(&got, 0, sizeof got);
    got.send = w->core->env.send;
    w->core->env.send = on_send;
    w->alive[1] = true;
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                                  .command_namespace_put = {.name = "shop", .owner = "olga"}}),
        STATUS_OK);
    core_peer_open(w->core, w->now, GATEWAY, &(struct identity){.role = ROLE_WEB, .name = {"w1"}});
    forget_lines(w);
    return rc;
}

static enum status_code put(struct world *w, const char *host, const char *space, const char *pem,
                            uint64_t expires_ms)
{
    return apply(w, (struct command){.type = COMMAND_DOMAIN_PUT,
                                     .command_domain_put = {.host = host,
                                                            .space = space,
                                                            .certificate = pem,
                                                            .key = pem[0] != '\0' ? "key" : "",
                                                            .expires_ms = expires_ms}});
}

/* host NULL: only the default host. */
static enum status_code deploy(struct world *w, const char *name, const char *host,
                               const char *path, const char *login)
{
    static unsigned revision = 1;
    struct text hosts = {host}, paths = {path};
    struct function_spec spec = w->spec;
    spec.name = name;
    spec.web = true;
    spec.web_login = login;
    spec.web_hosts = &hosts;
    spec.web_hosts_count = host != nullptr;
    spec.web_paths = &paths;
    spec.web_paths_count = 1;
    return apply(w, (struct command){
                        .type = COMMAND_DEPLOY,
                        .command_deploy = {.spec = &spec, .revision = world_revision(++revision)}});
}

static void ask(struct world *w, bool domains, uint64_t index, const char *after)
{
    struct text api = {"api.test"};
    struct web_gateway said = {
        .domain = "fn.test", .port = 443, .hosts = &api, .hosts_count = 1, .certificate = ""};
    const struct message m = {
        .type = MESSAGE_WEB_LIST_GET,
        .request = 9,
        .web_list_get = {.domains = domains, .index = index, .after = after, .gateway = &said}};
    core_receive(w->core, w->now, GATEWAY, &m);
}

static void a_host_belongs_to_one_namespace(void **state)
{
    struct world *w = *state;
    assert_int_equal(put(w, "*.shop.test", "shop", "", 0), STATUS_OK);
    assert_int_equal(put(w, "www.shop.test", "default", "", 0), STATUS_CONFLICT);
    assert_int_equal(put(w, "*.shop.test", "default", "", 0), STATUS_CONFLICT);
    assert_int_equal(put(w, "a.test", "nowhere", "", 0), STATUS_NOT_FOUND);
    assert_int_equal(put(w, "a.test", "", "chain", 0), STATUS_NOT_FOUND);
    assert_int_equal(deploy(w, "other", "www.shop.test", "/", ""), STATUS_CONFLICT);
    assert_int_equal(deploy(w, "shop/a", "www.shop.test", "/api", ""), STATUS_OK);
    assert_int_equal(deploy(w, "shop/b", "www.shop.test", "/api/", ""), STATUS_CONFLICT);
    assert_int_equal(deploy(w, "shop/b", "www.shop.test", "/", ""), STATUS_OK);
}

static void a_deploy_alone_claims_no_host(void **state)
{
    struct world *w = *state;
    assert_int_equal(deploy(w, "early", "a.test", "/", ""), STATUS_OK);
    assert_int_equal(deploy(w, "shop/late", "a.test", "/", ""), STATUS_OK);
    ask(w, false, 0, "");
    assert_string_equal(got.routes, "early()late--shop()");
    ask(w, false, got.index, "");
    world_deploy(w, "f", 200);
    assert_int_equal(got.lists, 1);
    assert_int_equal(put(w, "a.test", "shop", "", 0), STATUS_OK);
    assert_string_equal(got.routes, "early()late--shop(a.test)");
    user_query(w, 1, "function", "shop/late");
    expect_records(w, "url=https://a.test/ ");
    user_query(w, 1, "function", "early");
    expect_records(w, "url=https://early.fn.test/ ");
    user_query(w, 1, "why", "early");
    expect_records(w, "a.test is not served: it belongs to another namespace");
    ask(w, false, got.index, "");
    world_deploy(w, "early", 201);
    assert_string_equal(got.routes, "late--shop(a.test)");
}

static void a_name_of_the_api_is_no_domain(void **state)
{
    struct world *w = *state;
    ask(w, false, 0, "");
    user_admin(w, 1, "domain.add", "api.test", nullptr, nullptr);
    user_admin(w, 2, "domain.add", "f.fn.test", nullptr, nullptr);
    assert_non_null(strstr(w->text, "reply 1 CONFLICT"));
    assert_non_null(strstr(w->text, "reply 2 CONFLICT"));
}

static bool owner_may_renew(struct world *w, const char *domain)
{
    const struct message m = {
        .type = MESSAGE_ADMIN, .request = 1, .admin = {.action = "domain.add", .name = domain}};
    assert_int_equal(put(w, domain, "shop", "chain", 0), STATUS_OK);
    return core_admit(w->core, w->now, OWNER, &m);
}

static void enforce(struct world *w)
{
    struct text root = {"root"};
    const struct command found = {
        .type = COMMAND_ACCESS_FOUND,
        .command_access_found = {.mode = ACCESS_ENFORCE, .roots = &root, .roots_count = 1}};
    assert_int_equal(apply(w, found), STATUS_OK);
    core_peer_open(w->core, w->now, OWNER, &(struct identity){.role = ROLE_USER, .name = {"olga"}});
}

static void an_owner_cannot_replace_the_certificate_of_default_hosts(void **state)
{
    struct world *w = *state;
    enforce(w);
    ask(w, false, 0, "");
    assert_true(owner_may_renew(w, "*.shop.test"));
    assert_false(owner_may_renew(w, "*.fn.test"));
}

static void a_former_leader_sends_gateways_away(void **state)
{
    struct world *w = *state;
    ask(w, false, 0, "");
    ask(w, false, got.index, "");
    world_follow(w, "127.0.0.1:2");
    assert_non_null(strstr(w->text, "u7 reply 9 NOT_LEADER"));
    assert_null(w->core->gateways);
}

static void all_domains_arrive_in_pages_up_to_the_limit(void **state)
{
    struct world *w = *state;
    char host[32], pem[2000] = "", after[sizeof got.last] = "";
    memset(pem, 'c', sizeof pem - 1);
    for (unsigned i = 0; i < DOMAINS_MAX; i++) {
        (void)snprintf(host, sizeof host, "d%u.test", i);
        assert_int_equal(put(w, host, "shop", pem, 0), STATUS_OK);
    }
    assert_int_equal(put(w, "more.test", "shop", "", 0), STATUS_LIMIT);
    assert_int_equal(put(w, host, "", "renewed", 0), STATUS_OK);
    do {
        ask(w, true, 0, after);
        memcpy(after, got.last, sizeof after);
    } while (got.more && got.lists < DOMAINS_MAX);
    assert_int_equal(got.domains, DOMAINS_MAX);
    assert_true(got.lists > 1);
}

static void the_domain_of_a_web_yaml_becomes_the_setting_by_a_restore(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct state s;
    struct catalog restored = {.cluster_version = VERSION_LATEST};
    const struct command cmd = {.by = "", .command_restore = {.kind = RESTORE_OTHER_CA}};
    ask(w, false, 0, "");
    world_run(w, 1000);
    assert_null(catalog_setting_find(core_catalog(w->core), "functions.domain", nullptr));
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_restore(&restored, &s, &cmd, nullptr).code, STATUS_OK);
    assert_string_equal(catalog_setting_find(&restored, "functions.domain", ""), "fn.test");
    catalog_close(&restored);
    arena_close(&a);
}

static void domains_survive_a_snapshot_and_a_restore(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct state s;
    struct catalog copy = {}, restored = {.cluster_version = VERSION_LATEST};
    const uint64_t before = catalog_digest(core_catalog(w->core));
    assert_int_equal(put(w, "a.test", "shop", "chain", 5), STATUS_OK);
    assert_int_equal(put(w, "a.test", "shop", "", 0), STATUS_OK);
    assert_int_not_equal(catalog_digest(core_catalog(w->core)), before);
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    assert_string_equal(domains_find(&copy, "a.test")->record.certificate, "chain");
    assert_string_equal(domains_find(&restored, "a.test")->record.key, "key");
    catalog_close(&copy);
    catalog_close(&restored);
    arena_close(&a);
}

static bool alerts_of_expiry(struct world *w)
{
    world_run(w, 3000);
    user_query(w, 1, "alerts", "");
    return strstr(w->records, "certificate_expires") != nullptr;
}

static void the_alert_lasts_from_two_weeks_before_until_the_renewal(void **state)
{
    struct world *w = *state;
    const uint64_t edge_ms = w->now.unix_ms + CERTIFICATE_WARN_MS;
    assert_int_equal(put(w, "a.test", "shop", "chain", edge_ms + 4000), STATUS_OK);
    assert_false(alerts_of_expiry(w));
    assert_true(alerts_of_expiry(w));
    assert_int_equal(put(w, "a.test", "", "renewed", edge_ms + CERTIFICATE_WARN_MS), STATUS_OK);
    assert_false(alerts_of_expiry(w));
}

static bool admits(struct world *w, const char *function, uint32_t kind)
{
    const struct message m = {
        .type = MESSAGE_CALL, .request = 1, .call = {.function = function, .kind = kind}};
    return core_admit(w->core, w->now, PUBLIC, &m);
}

static void without_a_token_only_http_reaches_only_public_functions(void **state)
{
    struct world *w = *state;
    const struct message query = {.type = MESSAGE_QUERY, .query = {.what = "whoami", .name = ""}};
    core_token_open(w->core, PUBLIC, &(struct identity){.role = ROLE_USER, .name = {PUBLIC_USER}},
                    &(struct digest){{1}});
    assert_int_equal(deploy(w, "open", nullptr, "/", "none"), STATUS_OK);
    assert_true(admits(w, "open", ITEM_KIND_HTTP));
    assert_false(admits(w, "open", ITEM_KIND_NONE));
    assert_false(admits(w, "f", ITEM_KIND_HTTP));
    assert_false(core_admit(w->core, w->now, PUBLIC, &query));
    assert_int_equal(deploy(w, "open", nullptr, "/", ""), STATUS_OK);
    assert_false(admits(w, "open", ITEM_KIND_HTTP));
}

static void a_function_is_public_only_once_its_private_revision_has_stopped_serving(void **state)
{
    struct world *w = *state;
    core_token_open(w->core, PUBLIC, &(struct identity){.role = ROLE_USER, .name = {PUBLIC_USER}},
                    &(struct digest){{1}});
    have_warm(w);
    assert_int_equal(deploy(w, "f", nullptr, "/", "none"), STATUS_OK);
    ask(w, false, 0, "");
    ask(w, false, got.index, "");
    world_run(w, 200);
    assert_int_equal(got.lists, 1);
    assert_false(got.is_public || admits(w, "f", ITEM_KIND_HTTP));
    agent_ready(w, 1, 2);
    world_run(w, 200);
    assert_true(got.is_public && admits(w, "f", ITEM_KIND_HTTP));
}

static void reports_add_up_by_status(void **state)
{
    struct world *w = *state;
    struct web_count counts[] = {{.function = "site", .status = 200, .count = 3, .us = 3000},
                                 {.function = "site", .status = 503, .count = 1, .us = 1000},
                                 {.function = "site", .status = 200, .count = 0},
                                 {.function = "gone", .status = 200, .count = 1}};
    const struct message m = {.type = MESSAGE_WEB_REPORT,
                              .web_report = {.counts = counts, .counts_count = 4}};
    assert_int_equal(deploy(w, "site", nullptr, "/", ""), STATUS_OK);
    core_receive(w->core, w->now, GATEWAY, &m);
    core_receive(w->core, w->now, GATEWAY, &m);
    user_query(w, 1, "recent", "site");
    expect_records(w, "http_2xx=6 http_3xx=0 http_4xx=0 http_5xx=2 ");
}

static void a_custom_host_needs_a_role_in_the_whole_namespace(void **state)
{
    struct world *w = *state;
    struct text host = {"a.test"};
    struct function_spec spec = w->spec;
    spec.name = "shop/a";
    spec.web = true;
    const struct message m = {.type = MESSAGE_DEPLOY, .request = 1, .deploy = {.spec = &spec}};
    const struct message back = {.type = MESSAGE_ADMIN,
                                 .request = 2,
                                 .admin = {.action = "function.rollback", .name = "shop/a"}};
    const struct command grant = {
        .type = COMMAND_BINDING_PUT,
        .by = "user/root",
        .command_binding_put = {
            .user = "dana", .role = "developer", .scope = "shop/a", .reason = ""}};
    enforce(w);
    assert_int_equal(apply(w, grant), STATUS_OK);
    core_peer_open(w->core, w->now, DEVELOPER,
                   &(struct identity){.role = ROLE_USER, .name = {"dana"}});
    assert_true(core_admit(w->core, w->now, DEVELOPER, &m));
    spec.web_hosts = &host;
    spec.web_hosts_count = 1;
    assert_false(core_admit(w->core, w->now, DEVELOPER, &m));
    assert_true(core_admit(w->core, w->now, OWNER, &m));
    assert_int_equal(deploy(w, "shop/a", "a.test", "/", ""), STATUS_OK);
    assert_int_equal(deploy(w, "shop/a", nullptr, "/", ""), STATUS_OK);
    assert_false(core_admit(w->core, w->now, DEVELOPER, &back));
    assert_true(core_admit(w->core, w->now, OWNER, &back));
}

static void an_automatic_rollback_gains_no_host_or_path(void **state)
{
    struct text host = {"a.test"}, path = {"/login"};
    const struct function_spec plain = ((struct world *)*state)->spec;
    struct function_spec hosted = plain;
    hosted.web_hosts = &host;
    hosted.web_hosts_count = 1;
    struct function_spec longer = hosted;
    longer.web_paths = &path;
    longer.web_paths_count = 1;
    assert_non_null(revision_gain(&hosted, &plain));
    assert_non_null(revision_gain(&longer, &hosted));
    assert_null(revision_gain(&longer, &longer));
    assert_null(revision_gain(&plain, &longer));
}

static void a_renewal_and_a_removal_are_recorded_with_the_namespace(void **state)
{
    struct world *w = *state;
    const struct command commands[] = {
        {.type = COMMAND_DOMAIN_PUT, .command_domain_put = {.host = "a.test", .space = ""}},
        {.type = COMMAND_DOMAIN_DELETE, .command_domain_delete = {.host = "a.test"}}};
    assert_int_equal(put(w, "a.test", "shop", "", 0), STATUS_OK);
    for (size_t i = 0; i < countof(commands); i++) {
        struct audit_record record;
        audit_record_of(core_catalog(w->core), &commands[i], &record);
        assert_string_equal(record.detail, "namespace=shop");
    }
}

/* Waits for a change of the routes, as a gateway with that address. */
static void report(struct world *w, uint64_t peer, const char *address)
{
    struct text hosts[] = {{"api.test"}, {"bad name"}, {address}};
    struct web_gateway said = {.domain = "",
                               .port = 8443,
                               .certificate = "",
                               .client_hosts = hosts,
                               .client_hosts_count = 3};
    const struct message m = {.type = MESSAGE_WEB_LIST_GET,
                              .request = 9,
                              .web_list_get = {.index = got.index, .after = "", .gateway = &said}};
    core_receive(w->core, w->now, peer, &m);
}

static void a_gateway_learns_the_addresses_of_the_others(void **state)
{
    enum { SECOND = 11, LATER_US = 1000000 };
    struct world *w = *state;
    report(w, GATEWAY, "10.0.0.1");
    assert_string_equal(got.gateways, "10.0.0.1:8443 api.test:8443");

    report(w, GATEWAY, "10.0.0.1");
    core_peer_open(w->core, w->now, SECOND, &(struct identity){.role = ROLE_WEB, .name = {"w2"}});
    report(w, SECOND, "[fd00::2]");
    gateways_tick(w->core, w->now);
    assert_string_equal(got.gateways, "10.0.0.1:8443 [fd00::2]:8443 api.test:8443");

    report(w, GATEWAY, "10.0.0.1");
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_GATEWAY, .command_gateway.name = "w2"}),
        STATUS_OK);
    gateways_forget(w->core, SECOND);
    w->now.mono_us += LATER_US;
    gateways_tick(w->core, w->now);
    assert_string_equal(got.gateways, "10.0.0.1:8443 api.test:8443 partial");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_host_belongs_to_one_namespace),
        TEST(a_deploy_alone_claims_no_host),
        TEST(a_name_of_the_api_is_no_domain),
        TEST(an_owner_cannot_replace_the_certificate_of_default_hosts),
        TEST(a_former_leader_sends_gateways_away),
        TEST(a_gateway_learns_the_addresses_of_the_others),
        TEST(all_domains_arrive_in_pages_up_to_the_limit),
        TEST(the_domain_of_a_web_yaml_becomes_the_setting_by_a_restore),
        TEST(domains_survive_a_snapshot_and_a_restore),
        TEST(the_alert_lasts_from_two_weeks_before_until_the_renewal),
        TEST(without_a_token_only_http_reaches_only_public_functions),
        TEST(a_function_is_public_only_once_its_private_revision_has_stopped_serving),
        TEST(reports_add_up_by_status),
        TEST(a_custom_host_needs_a_role_in_the_whole_namespace),
        TEST(an_automatic_rollback_gains_no_host_or_path),
        TEST(a_renewal_and_a_removal_are_recorded_with_the_namespace),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
