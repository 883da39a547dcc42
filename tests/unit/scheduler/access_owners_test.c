/* The reader roles, a namespace's switches and access reviews, in the replicated state. */
#define ACCESS_TEST_VERSION VERSION_5
#include "scheduler/state/catalog_restore.h"
#include "tests/unit/scheduler/access_commands.h"

#include "common/audit/audit_filter.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/access_reviews.h"

#include <stdcountof.h>

#define DAY_MS (UINT64_C(24) * HOUR_MS)

static const struct access_scope space = {.text = "a"}, function = {.text = "a/f"};

static void upgrade(void)
{
    IS(OK, AS("", CLUSTER_VERSION, cluster_version, .version = VERSION_10));
}

static enum status_code set(const char *by, const char *is_private, const char *gvisor)
{
    return AS(by, NAMESPACE_SET, namespace_set, .name = "a", .is_private = is_private,
              .gvisor = gvisor);
}

static enum status_code role_put(const char *name, const char *may)
{
    return AS("alice", ROLE_PUT, role_put, .name = name, .may = &(struct text){may},
              .may_count = 1);
}

static uint32_t usable(const char *user)
{
    return access_rights_usable(&catalog.access, access_user_find(&catalog.access, user), &function,
                                now_ms);
}

/* Returns the opening of the last command; "": it made none. */
static const char *opened(void)
{
    const struct access_namespace *n = access_namespace_find(&catalog.access, "a");
    return n->opened_ms == now_ms++ ? n->opened : "";
}

static uint64_t binding_of(const char *user, uint32_t right)
{
    return access_binding_giving(&catalog.access, access_user_find(&catalog.access, user), right,
                                 &space, now_ms)
        ->id;
}

static enum status_code keep(const char *by, uint64_t id, const char *user, bool alone)
{
    return AS(by, ACCESS_KEEP, access_keep, .id = id, .token = user, .reason = "needed",
              .alone = alone);
}

static void the_readers_come_with_the_version_and_yield_to_a_custom_role(void **)
{
    IS(NOT_FOUND, grant("olga", "otto", "payload-reader", "a", HOUR_MS));
    IS(OK, role_put("log-reader", "function.call"));
    IS(OK, grant("olga", "otto", "log-reader", "a", 0));
    upgrade();
    assert_int_equal(rights("otto", "a"), MAY(FUNCTION_CALL));
    IS(OK, role_put("log-reader", "invocation.spawn"));
    IS(INVALID, role_put("payload-reader", "function.call"));
    IS(OK, grant("olga", "pia", "payload-reader", "a/f", HOUR_MS));
    assert_int_equal(rights("pia", "a/f"), MAY(FUNCTION_READ) | MAY(PAYLOAD_READ));
    IS(DENIED,
       access_refusal(&catalog.access, "bob", MAY(PAYLOAD_READ), &space, now_ms, &said).code);
    SAID("skep access grant bob payload-reader --in a --for 4h");
    IS(DENIED, access_refusal(&catalog.access, "bob", MAY(LOG_READ), &space, now_ms, &said).code);
    SAID("skep access grant bob developer --in a");
}

static void cluster_wide_roles_and_tokens_lose_the_data_of_a_private_namespace(void **)
{
    upgrade();
    IS(OK, token("alice", "wide", "developer", "cluster"));
    IS(DENIED, set("sam", "yes", ""));
    IS(INVALID, set("olga", "maybe", ""));
    IS(OK, set("olga", "yes", ""));
    const struct access_token *k = access_token_find(&catalog.access, "token.wide");
    assert_int_equal(usable("alice"), RIGHTS_ALL & ~RIGHTS_PRIVATE);
    assert_int_equal(usable("olga") & RIGHTS_PRIVATE, RIGHTS_PRIVATE);
    assert_int_equal(access_token_rights(&catalog.access, k, &function, now_ms) & RIGHTS_PRIVATE,
                     0);
    assert_true(access_token_rights(&catalog.access, k, &(struct access_scope){"ab"}, now_ms) &
                MAY(LOG_READ));
    IS(DENIED, AS("alice", NAMESPACE_END, namespace_end, .name = "a"));
    IS(OK, set("olga", "no", ""));
    assert_int_equal(usable("alice"), RIGHTS_ALL);
    assert_string_equal(opened(), "");
}

static void each_way_in_of_an_outsider_is_an_opening(void **)
{
    upgrade();
    IS(OK, role_put("support", "function.read"));
    IS(OK, set("olga", "yes", ""));
    IS(OK, grant("olga", "otto", "support", "a", 0));
    IS(OK, token("olga", "ci", "developer", "a"));
    IS(OK, grant("alice", "bob", "owner", "ab", 0));
    assert_string_equal(opened(), "");
    IS(OK, role_put("support", "payload.read"));
    assert_string_equal(opened(), "alice added permissions to the role support");
    IS(OK,
       AS("alice", API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "", .hash = {{7}}));
    assert_string_equal(opened(), "alice gave token.ci the role developer");
    IS(OK, token("alice", "mine", "log-reader", "a/f"));
    assert_string_equal(opened(), "alice gave token.mine the role log-reader");
    IS(OK, invite("alice", "t1", "olga", ""));
    IS(OK, join("t1", "olga"));
    assert_string_equal(opened(), "alice made a certificate for olga");
    IS(OK, invite("alice", "t2", "eve", "developer@a"));
    IS(OK, join("t2", "eve"));
    assert_string_equal(opened(), "alice gave eve the role developer");
    IS(OK, grant("olga", "alice", "owner", "a", HOUR_MS));
    assert_string_equal(opened(), "");
    IS(OK, grant("alice", "alice", "log-reader", "a", 2 * HOUR_MS));
    assert_string_equal(opened(), "alice gave alice the role log-reader");
    const uint64_t records = catalog.audit.number;
    IS(OK, set("alice", "no", ""));
    assert_string_equal(opened(), "alice switched private off");
    assert_int_equal(catalog.audit.number, records + 1);
}

static enum status_code deploy(const char *isolation, uint8_t revision)
{
    struct function_spec spec = {.name = "a/f", .image = "", .isolation = isolation};
    return AS("olga", DEPLOY, deploy, .spec = &spec, .revision = {{revision}});
}

static void a_namespace_that_requires_gvisor_has_no_current_cell(void **)
{
    upgrade();
    IS(OK, deploy("", 1));
    IS(CONFLICT, set("olga", "", "yes"));
    SAID("a/f runs in a cell");
    IS(OK, deploy("gvisor", 2));
    IS(OK, set("olga", "", "yes"));
    IS(DENIED, deploy("", 3));
    IS(DENIED, AS("olga", FUNCTION_ROLLBACK, function_rollback, .name = "a/f", .revision = {{1}}));
    SAID("namespace a requires gVisor");
    IS(OK, AS("olga", FUNCTION_DELETE, function_delete, .name = "a/f"));
}

static void a_backup_keeps_the_switches(void **)
{
    upgrade();
    IS(OK, set("olga", "yes", "yes"));
    struct arena arena = {};
    struct state s = {};
    struct catalog restored = {};
    IS(OK, access_export(&catalog.access, &arena, &s).code);
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    assert_true(access_is_private(&restored.access, &space));
    assert_true(access_namespace_find(&restored.access, "a")->gvisor);
    assert_false(access_namespace_find(&restored.access, "ab")->is_private);
    catalog_close(&restored);
    arena_close(&arena);
}

static void the_first_review_is_due_a_period_after_the_upgrade(void **)
{
    now_ms += 1000 * DAY_MS;
    assert_int_equal(access_reviews_overdue(&catalog, now_ms), 0);
    upgrade();
    IS(OK, grant("olga", "otto", "log-reader", "a", HOUR_MS));
    assert_int_equal(access_reviews_overdue(&catalog, now_ms + REVIEW_EVERY_MS - 1), 0);
    assert_int_equal(access_reviews_overdue(&catalog, now_ms + REVIEW_EVERY_MS), 4);
    IS(OK, AS("alice", SETTING, setting, .key = REVIEW_SETTING, .value = "24h"));
    now_ms += DAY_MS;
    assert_int_equal(access_reviews_overdue(&catalog, now_ms), 4);
    IS(OK, keep("sam", binding_of("olga", MAY(LOG_READ)), "", false));
    assert_int_equal(access_reviews_overdue(&catalog, now_ms), 3);
    assert_int_equal(access_reviews_overdue(&catalog, now_ms + DAY_MS), 4);
}

static void nobody_confirms_or_renews_their_own_while_another_can(void **)
{
    upgrade();
    IS(OK, AS("olga", API_TOKEN_PUT, api_token_put, .name = "ci", .role = "invoker", .scope = "a",
              .hash = {{1}}, .for_ms = 100 * DAY_MS));
    now_ms += REVIEW_EVERY_MS;
    IS(OK, grant("alice", "alice", "root", "cluster", 0));
    IS(OK,
       AS("olga", API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "", .hash = {{2}}));
    assert_int_equal(access_reviews_overdue(&catalog, now_ms), 5);
    const uint64_t root = binding_of("alice", MAY(NODE_CHANGE));
    IS(DENIED, keep("olga", 0, "token.ci", true));
    IS(DENIED, keep("alice", root, "", true));
    SAID("such as sam");
    IS(NOT_FOUND, keep("olga", root, "", false));
    IS(INVALID, AS("sam", ACCESS_KEEP, access_keep, .id = root, .token = "", .reason = " "));
    IS(OK, keep("sam", 0, "token.ci", false));
    IS(OK, change("alice", "sam", USER_SUSPEND));
    IS(DENIED, keep("alice", root, "", false));
    SAID("--self");
    IS(OK, keep("alice", root, "", true));
    assert_int_equal(access_reviews_overdue(&catalog, now_ms), 3);
}

static void a_record_belongs_to_the_namespace_that_it_is_about(void **)
{
    static const char *const rows[][4] = {
        {"logs", "shop/f", "binding=4", "shop"},
        {"outcome_query", "shop/f v-1", "", "shop"},
        {"function.deploy", "f", "", "default"},
        {"release.promote", "shop/f", "", "shop"},
        {"logs", "i-00000000000000000000000001", "", ""},
        {"access.grant", "bob", "role=owner in=shop/f", "shop"},
        {"access.grant", "bob", "role=owner in=bank reason=x in=shop", "bank"},
        {"namespace.opened", "shop", "reason=in=bank", "shop"},
        {"setting.set", "namespace.shop.cpu", "value=1", "shop"},
        {"exercise.begin", "slow", "function=shop/f", "shop"},
        {"image.put", "base", "digest=1 namespace=shop", "shop"},
        {"image.delete", "shop/base", "", "shop"},
        {"image.delete", "shop", "", ""},
        {"domain.add", "a.test", "namespace=shop expires_ms=5", "shop"},
        {"ca.revoke", "user/bob", "", ""},
        {"node.cordon", "shop", "", ""}};
    for (size_t i = 0; i < countof(rows); i++) {
        const struct audit_line line = {
            .action = rows[i][0], .object = rows[i][1], .detail = rows[i][2]};
        assert_string_equal(audit_filter_namespace(&line).text, rows[i][3]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENFORCED(the_readers_come_with_the_version_and_yield_to_a_custom_role),
        ENFORCED(cluster_wide_roles_and_tokens_lose_the_data_of_a_private_namespace),
        ENFORCED(each_way_in_of_an_outsider_is_an_opening),
        ENFORCED(a_namespace_that_requires_gvisor_has_no_current_cell),
        ENFORCED(a_backup_keeps_the_switches),
        ENFORCED(the_first_review_is_due_a_period_after_the_upgrade),
        ENFORCED(nobody_confirms_or_renews_their_own_while_another_can),
        ENFORCED(a_record_belongs_to_the_namespace_that_it_is_about),
    };
    return cmocka_run_group_tests_name("access_owners", tests, nullptr, nullptr);
}
