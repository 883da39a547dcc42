/* What a restore takes from the backup, and what it keeps of the new cluster. */
#include "common/store/digest.h"
#include "proto/codec.h"
#include "proto/stored_versions.h"
#include "proto/version.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/values/usage_ledger.h"
#include "scheduler/state/vulns.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <string.h>

#define OK(call)                                                                                   \
    do {                                                                                           \
        if (!status_is_ok(call)) {                                                                 \
            fail_msg("%s", said.text);                                                             \
        }                                                                                          \
    } while (0)
#define ROWS(list, type, ...)                                                                      \
    .list = (struct type[]){__VA_ARGS__},                                                          \
    .list##_count = sizeof((struct type[]){__VA_ARGS__}) / sizeof(struct type)
constexpr uint64_t NOW_MS = 1900000000000;
#define OLD_FAMILY "4aaaaaaaaaaaaaaa"
#define NEW_FAMILY "4bbbbbbbbbbbbbbb"
#define SERIAL(family) family "0123456789abcdef"

/* A restore gives some records its own index. The backup has that index too, so they compare. */
enum { INDEX = 50 };

static struct arena arena;
static struct errmsg said;
static struct state backup, own;
static struct catalog cluster;
static struct pair certificates[2];
static const uint8_t zeros[64];

/* Returns a copy in the arena, with empty texts in place of NULL. */
static struct state decoded(const struct state *s)
{
    struct buffer b = {};
    struct state out;
    OK(state_encode(s, &b));
    OK(state_decode(bytes_of(b.data, b.size), &arena, &out, &said));
    buffer_close(&b);
    return out;
}

static struct bytes inventory(const char *text, struct digest *digest)
{
    const struct bytes b = bytes_of(text, strlen(text));
    OK(digest_of(&b, 1, digest));
    return b;
}

/* Every field of the state has a value here. */
static struct state lost_cluster(void)
{
    struct function_spec spec = {.name = "shop/f"};
    struct image_spec image = {
        .name = "base", .digest = {{1}}, .bytes = 1, .lists = {zeros, DIGEST_BYTES}};
    struct pool_spec pool = {.name = "spot", .size = &(struct machine_size){}};
    struct upload_key upload = {.function = "shop/f", .tenant = "olga", .name = "part"};
    struct digest digest;
    const struct bytes packages = inventory("skep-inventory 1\npypi flask 3.0.0 - -\n", &digest);
    /* clang-format off */
    return decoded(&(struct state){
        .index = 9000, .time_ms = NOW_MS - 5000, .cluster_version = 10, .schedulers_most = 5,
        .jobs_count = 1, .jobs_late = 2, .input_secret = {zeros, JOB_SECRET_BYTES},
        .collect_index = 3, .collect_before_ms = 4, .pool_family_first = 5, .pool_family_next = 9,
        .access_mode = ACCESS_ENFORCE, .access_inherit = true, .access_lowered_ms = 6,
        .access_reviews_ms = 7,
        ROWS(functions, state_function, {.name = "shop/f", .current = {{1}},
             ROWS(revisions, state_revision, {.revision = {{1}}, .spec = &spec, .order = 1})}),
        ROWS(nodes, state_node, {.name = "n1", .mode = NODE_MODE_CORDONED, .index = INDEX,
             .reason = "disk", ROWS(labels, pair, {.key = "zone", .value = "a"})}),
        ROWS(tokens, state_token, {.id = "t1", .role = "agent", .by = "admin",
             .expires_ms = 2 * NOW_MS}),
        ROWS(revoked, state_revoked, {.what = SERIAL(OLD_FAMILY)}, {.what = "user/eve"},
             {.what = "agent/n2"}, {.what = "scheduler/s2", .reason = "stolen"}),
        ROWS(given, pair, {.key = "scheduler/s2", .value = "4ccccccccccccccc"}),
        ROWS(settings, pair, {.key = FUNCTIONS_DOMAIN_SETTING, .value = "fn.test"},
             {.key = RETENTION_SETTING, .value = "1h"},
             {.key = BACKUP_SINCE_SETTING, .value = "2030-03-17T17:46:41Z"}),
        ROWS(schedulers, pair, {.key = "s2", .value = "old:7400"}),
        ROWS(schedules, state_schedule, {"shop/f", "daily", 8}),
        ROWS(keys, state_key, {.key = 1, .wrapped = {zeros, 8}, .wrapped_by = "old"}),
        ROWS(images, state_image, {.spec = &image}),
        ROWS(pool_certificates, state_pool_certificate, {.name = "spot-1", .family = 7}),
        ROWS(uploads, state_upload, {.key = &upload}),
        ROWS(domains, state_domain, {.host = "shop.test", .space = "shop"}),
        ROWS(sso, state_sso, {.index = INDEX,
             ROWS(options, pair, {.key = "issuer", .value = "https://id.test"}),
             ROWS(users, state_sso_user, {.name = "olga", .subject = "1"})}),
        ROWS(vulns, state_vulns, {.scanned_ms = 9,
             ROWS(inventories, state_inventory, {.text = packages, .scanned_ms = 9}),
             ROWS(uses, state_inventory_use,
                  {SUBJECT_FUNCTION, "shop/f", {{1}}, "shop", digest, 1}),
             ROWS(findings, state_finding, {.space = "shop", .id = "CVE-1", .package = "flask"})}),
        ROWS(token_users, pair, {.key = "token.former", .value = "shop"}),
        ROWS(namespaces, state_namespace, {.name = "shop", .time_ms = 1, .is_private = true,
             .gvisor = true, .opened_ms = 3, .opened = "by admin", .private_ms = 2}),
        ROWS(roles, state_role, {.name = "support", ROWS(may, text, {"log.read"})}),
        ROWS(users, state_user, {.name = "admin"}, {.name = "olga"}, {.name = "eve"},
             {.name = "sam", .suspended = true}, {.name = "safe", .emergency = true}),
        ROWS(bindings, state_binding,
             {.id = 1, .user = "admin", .role = "root", .scope = "cluster"},
             {.id = 2, .user = "olga", .role = "owner", .scope = "shop"},
             {.id = INDEX, .user = "sam", .role = "owner", .scope = "shop"}),
        ROWS(api_tokens, state_api_token, {.name = "token.ci", .hash = {{1}}, .role = "support",
             .scope = "shop", .until_ms = 2 * NOW_MS, .by = "sam", .delegated = true}),
        ROWS(uses, state_use, {.user = "olga", .scope = "shop", .permission = "log.read"}),
        ROWS(secrets, state_secret, {.name = "shop/db", ROWS(versions, state_secret_version,
             {.version = 1, .value = bytes_of("x", 1), .index = INDEX})}),
        ROWS(audit, state_audit, {.number = 77, .first = 1}),
        ROWS(backup, backup_spec, {.to = "file:/srv", .every_ms = 600000, .keep = 500,
             .since_ms = NOW_MS}),
        ROWS(pools, state_pool, {.spec = &pool, .index = INDEX}),
        ROWS(machines, state_machine, {.name = "spot-1", .pool = "spot", .state = MACHINE_JOINED,
             .external = true, .joined_ms = 1, .id = "i-1"}),
        ROWS(exercises, state_exercise,
             {.name = "x", .run = {1, 1}, .verdict = EXERCISE_STOPPED})});
    /* clang-format on */
}

static struct state new_cluster(void)
{
    /* clang-format off */
    return decoded(&(struct state){
        .index = INDEX, .time_ms = NOW_MS, .cluster_version = VERSION_LATEST,
        .access_mode = ACCESS_ENFORCE, .access_reviews_ms = NOW_MS,
        ROWS(schedulers, pair, {.key = "s1", .value = "new:7400"}),
        ROWS(keys, state_key, {.key = 1, .wrapped = {zeros, 8}, .wrapped_by = "new"}),
        ROWS(users, state_user, {.name = "admin"}),
        ROWS(bindings, state_binding,
             {.id = 2, .user = "admin", .role = "root", .scope = "cluster"})});
    /* clang-format on */
}

/* A cluster without functions that has been used, so that its records collide with the backup's. */
static struct state used_cluster(void)
{
    struct image_spec image = {
        .name = "base", .digest = {{2}}, .bytes = 1, .lists = {zeros, DIGEST_BYTES}};
    struct digest digest;
    const struct bytes packages = inventory("skep-inventory 1\npypi six 1.0.0 - -\n", &digest);
    /* clang-format off */
    return decoded(&(struct state){
        .index = INDEX + 1, .time_ms = NOW_MS - 9000, .cluster_version = VERSION_LATEST,
        .access_mode = ACCESS_ENFORCE, .access_reviews_ms = 1, .jobs_late = 1,
        ROWS(nodes, state_node, {.name = "n1", ROWS(labels, pair, {.key = "rack", .value = "3"})}),
        ROWS(revoked, state_revoked, {.what = "user/mallory"}),
        ROWS(settings, pair, {.key = RETENTION_SETTING, .value = "2h"}, {.key = "a", .value = "b"}),
        ROWS(images, state_image, {.spec = &image}),
        ROWS(domains, state_domain, {.host = "shop.test", .space = "default"}),
        ROWS(vulns, state_vulns, {
             ROWS(inventories, state_inventory, {.text = packages, .scanned_ms = 5}),
             ROWS(uses, state_inventory_use, {SUBJECT_NODE, "n1", {{0}}, "", digest, 1})}),
        ROWS(namespaces, state_namespace, {.name = "shop", .time_ms = 5}),
        ROWS(users, state_user, {.name = "admin"}, {.name = "bob", .emergency = true}),
        ROWS(bindings, state_binding,
             {.id = 1, .user = "admin", .role = "root", .scope = "cluster"},
             {.id = 2, .user = "bob", .role = "owner", .scope = "shop"}),
        ROWS(api_tokens, state_api_token, {.name = "token.bobs", .hash = {{2}}, .role = "invoker",
             .scope = "shop", .until_ms = 2 * NOW_MS, .by = "bob"}),
        ROWS(backup, backup_spec,
             {.to = "s3://b", .every_ms = 1, .keep = 28, .credentials = "new"}),
        ROWS(exercises, state_exercise,
             {.name = "y", .run = {2, 2}, .verdict = EXERCISE_STOPPED})});
    /* clang-format on */
}

static int setup(void **)
{
    backup = lost_cluster();
    own = new_cluster();
    certificates[0] = (struct pair){.key = "user/admin", .value = SERIAL(NEW_FAMILY)};
    certificates[1] = (struct pair){.key = "scheduler/s2", .value = SERIAL(NEW_FAMILY)};
    return 0;
}

static int teardown(void **)
{
    catalog_close(&cluster);
    arena_close(&arena);
    return 0;
}

static struct status restore_as(enum restore_kind kind)
{
    const struct command cmd = {
        .type = COMMAND_RESTORE,
        .by = certificates[0].key,
        .command_restore = {.kind = kind, .certificates = certificates, .certificates_count = 2}};
    OK(catalog_import(&cluster, &own, &said));
    const uint64_t before = catalog_digest(&cluster);
    TRY(catalog_restore_check(&cluster, &cmd, &said));
    const struct status s = catalog_restore(&cluster, &backup, &cmd, &said);
    assert_true(status_is_ok(s) || catalog_digest(&cluster) == before);
    return s;
}

/* ---- Every kind of state ---- */

/* The fields that do not come back as they were. */
static const struct {
    const char *field;
    bool of_cluster; /* the new cluster's value stays */
} exceptions[] = {
    {"index", true},
    {"time_ms", true},
    {"cluster_version", true},
    {"schedulers", true},
    {"schedulers_most", true},
    {"keys", true},
    {"lease_term", true}, /* Terms count in one cluster's log. */
    {"leases_kept", true},
    {"former_holders", true}, /* of this cluster's jobs */
    {"clock_ahead_ms", true}, /* Nobody can confirm the clock of the backup's leader. */
    {"clock_since_ms", true},
    {"uploads", true},         /* Backups leave out the parts of unfinished uploads. */
    {"jobs_count", true},      /* The core loads invocations, which restore_test.c compares. */
    {"personal_tokens", true}, /* Their users may be other people now. */
    {"gateways", true},        /* Hosts that were lost with the cluster must not count as failed. */
    {"posted_alerts", true},
    {"webhooks", false},         /* They get an index of the new log. */
    {"audit", false},            /* The new log names the head of the old log. */
    {"pool_family_next", false}, /* It skips the machines that joined after the backup. */
    {"machines", false},         /* A machine has joined only when its node returns. */
};

#define COPY_F(kind, name)                                                                         \
    static void copy_##name(struct state *to, const struct state *from)                            \
    {                                                                                              \
        to->name = from->name;                                                                     \
    }
#define COPY_L(type, name)                                                                         \
    static void copy_##name(struct state *to, const struct state *from)                            \
    {                                                                                              \
        to->name = from->name;                                                                     \
        to->name##_count = from->name##_count;                                                     \
    }
#define FIELD(type, name) {#name, copy_##name},
/* clang-format off */
FIELDS_state(COPY_F, COPY_L, COPY_F)

static const struct field {
    const char *name;
    void (*copy)(struct state *to, const struct state *from);
} fields[] = {FIELDS_state(FIELD, FIELD, FIELD)};
/* clang-format on */

static bool field_equal(const struct field *f, const struct state *a, const struct state *b)
{
    struct buffer bytes[2] = {};
    for (size_t i = 0; i < 2; i++) {
        struct state alone = {.cluster_version = VERSION_LATEST};
        f->copy(&alone, i == 0 ? a : b);
        OK(state_encode(&alone, &bytes[i]));
    }
    const bool equal =
        bytes[0].size == bytes[1].size && memcmp(bytes[0].data, bytes[1].data, bytes[0].size) == 0;
    buffer_close(&bytes[0]);
    buffer_close(&bytes[1]);
    return equal;
}

static void every_kind_of_state_comes_back_or_is_an_exception(void **)
{
    enum { EXCEPTIONS = countof(exceptions) };
    struct state after;
    /* Newer than the version of lost_cluster, whose replay has a fixed result. */
    backup.personal_tokens =
        &(struct state_personal_token){{{2}}, "olga", NEW_FAMILY, "", 1, 2 * NOW_MS};
    backup.certificates =
        &(struct state_certificate){"sam", SERIAL("4ddddddddddddddd"), "", 1, 1, 2 * NOW_MS};
    backup.personal_tokens_count = backup.certificates_count = 1;
    static const uint8_t kept[LEASE_KEPT_BYTES] = {1};
    backup.lost_tokens = &(struct pair){.key = "token.former", .value = "1700000000001"};
    backup.lost_tokens_count = 1;
    backup.former_holders =
        &(struct state_former_holder){"token.former", "sam", 1, true, 2, "shop"};
    backup.former_holders_count = 1;
    for (size_t i = 0; i < backup.api_tokens_count; i++) {
        backup.api_tokens[i].used_ms = 1; /* An unused token would be marked as an invitation. */
    }
    backup.clock_ahead_ms = 1;
    backup.clock_since_ms = 2 * NOW_MS;
    backup.ports = &(struct state_port){.port = 8501, .function = "shop/f"};
    backup.ports_count = 1;
    backup.gateways = &(struct pair){.key = "w1", .value = ""};
    backup.webhooks = &(struct state_webhook){"alerts", "https://a.example/b", "", "", 9, 1, 0};
    backup.posted_alerts = &(struct state_posted_alert){"node_lost/n1", "", 1};
    backup.gateways_count = backup.webhooks_count = backup.posted_alerts_count = 1;
    struct usage_namespace used = {.name = "shop",
                                   .functions = &(struct usage_function){.name = "f", .calls = 3},
                                   .functions_count = 1};
    backup.usage = &(struct usage_month){
        .month = ledger_month_of(backup.time_ms), .namespaces = &used, .namespaces_count = 1};
    backup.usage_count = 1;
    backup.usage_counted_ms = 1;
    backup.pool_usage = &(struct usage_pool){ledger_month_of(backup.time_ms), "spot", 5};
    backup.pool_usage_count = 1;
    backup.retention_began_ms = 1;
    backup.lease_term = 7;
    backup.leases_kept = bytes_of(kept, sizeof kept);
    OK(restore_as(RESTORE_SAME_CA));
    assert_string_equal(said.text, "");
    OK(catalog_export(&cluster, &arena, &after));
    assert_true(after.sso->users[0].lapse_ms > NOW_MS); /* The backup's version had no lapses. */
    after.sso->users[0].lapse_ms = 0;
    for (const struct field *f = fields; f < fields + countof(fields); f++) {
        size_t e = 0;
        while (e < EXCEPTIONS && strcmp(exceptions[e].field, f->name) != 0) {
            e++;
        }
        if (field_equal(f, &backup, &(struct state){})) {
            fail_msg("give State.%s a value in lost_cluster", f->name);
        }
        if (field_equal(f, &backup, &after) != (e == EXCEPTIONS)) {
            fail_msg("State.%s must either come back or be an exception", f->name);
        }
        if (e < EXCEPTIONS && exceptions[e].of_cluster && !field_equal(f, &own, &after)) {
            fail_msg("State.%s is not the new cluster's", f->name);
        }
    }
    const struct buffer *lines = &cluster.audit.segments->lines;
    assert_non_null(memmem(lines->data, lines->size, "record=77", strlen("record=77")));
    assert_string_equal(catalog_machine_find(&cluster, "spot-1")->id, "i-1");
    assert_int_equal(cluster.jobs.retention_ms, 3600 * 1000);
    assert_int_equal(cluster.revoked_index, INDEX);
}

/* Returns the start of the SHA-256 of the encoded state after a restore in version 10. */
static uint64_t replayed(void)
{
    struct state after;
    struct buffer b = {};
    struct digest digest;
    uint64_t start;
    own.cluster_version = 10;
    OK(restore_as(RESTORE_DATA));
    OK(catalog_export(&cluster, &arena, &after));
    OK(state_encode(&after, &b));
    OK(digest_of(&(struct bytes){b.data, b.size}, 1, &digest));
    buffer_close(&b);
    memcpy(&start, digest.v, sizeof start);
    return start;
}

/* The numbers come from the code of version 10. */
static void an_older_log_replays_to_the_same_state(void **)
{
    assert_int_equal(replayed(), UINT64_C(0xf5d350fb677f749));
    own = used_cluster();
    assert_int_equal(replayed(), UINT64_C(0x80d96035b22df4e1));
}

/* ---- Access ---- */

static uint32_t rights_in(const char *user, const char *where)
{
    struct access_scope scope;
    OK(access_scope_parse(where, &scope, &said));
    return access_rights_usable(&cluster.access, access_user_find(&cluster.access, user), &scope,
                                NOW_MS);
}

static void another_ca_trusts_no_credential_of_the_backup(void **)
{
    OK(restore_as(RESTORE_OTHER_CA));
    assert_true(cluster.revoked == nullptr && cluster.tokens == nullptr &&
                cluster.pool_certificates == nullptr);
    assert_true(cluster.access.tokens == nullptr && cluster.access.sso == nullptr);
    assert_int_equal(HASH_COUNT(cluster.access.bindings), 1);
    assert_non_null(access_role_find(&cluster.access, "support"));
    assert_int_equal(cluster.backup->origin, BACKUP_BY_RESTORE);
}

static void earlier_rights_do_not_reach_a_restored_private_namespace(void **)
{
    own = used_cluster();
    for (enum restore_kind kind = RESTORE_OTHER_CA; kind < RESTORE_KINDS; kind++) {
        OK(restore_as(kind));
        assert_non_null(strstr(said.text, "ended 2 of this cluster's own"));
        assert_int_equal(rights_in("bob", "shop"), 0);
        assert_int_equal(rights_in("admin", "shop") & RIGHTS_PRIVATE, 0);
        assert_null(access_token_find(&cluster.access, "token.bobs"));
        assert_non_null(catalog_revoked_find(&cluster, "user", "mallory"));
    }
    assert_false(access_user_find(&cluster.access, "bob")->emergency);
}

static void a_revoked_linked_or_suspended_actor_keeps_one_certificate(void **)
{
    static const char *const actors[] = {"user/eve", "user/olga", "user/sam"};
    for (size_t i = 0; i < countof(actors); i++) {
        const char *name = actors[i] + strlen("user/");
        certificates[0].key = actors[i];
        own.users[0].name = own.bindings[0].user = name;
        OK(restore_as(RESTORE_SAME_CA));
        assert_non_null(strstr(said.text, "the only valid certificate"));
        assert_string_equal(catalog_family_of(&cluster, name), NEW_FAMILY);
        assert_int_equal(rights_in(name, "cluster"), RIGHTS_ALL);
        assert_null(access_user_find(&cluster.access, name)->link);
    }
    assert_int_equal(rights_in("sam", "shop") & RIGHTS_PRIVATE, 0);
    assert_null(access_token_find(&cluster.access, "token.ci"));
}

static void the_revocations_of_each_side_end_the_tokens_of_the_other(void **)
{
    struct state_revoked sam = {.what = "user/sam", .reason = ""};
    struct state_token stolen = backup.tokens[0];
    stolen.id = "t2";
    stolen.family = OLD_FAMILY;
    own.revoked = &sam;
    own.tokens = &stolen;
    own.revoked_count = own.tokens_count = 1;
    OK(restore_as(RESTORE_SAME_CA));
    assert_null(access_token_find(&cluster.access, "token.ci"));
    assert_string_equal(catalog_token_find(&cluster, "t1")->ended, "");
    assert_non_null(strstr(catalog_token_find(&cluster, "t2")->ended, "certificate was revoked"));
    stolen.family = NEW_FAMILY;
    stolen.role = "user";
    stolen.name = "olga";
    OK(restore_as(RESTORE_SAME_CA));
    assert_string_equal(catalog_token_find(&cluster, "t2")->ended, "a restore replaced the users");
}

static bool is_revoked(const char *family)
{
    for (const struct catalog_revoked *r = cluster.revoked; r != nullptr; r = r->hh.next) {
        if (serial_is_of(r->what, family)) {
            return true;
        }
    }
    return false;
}

static void members_that_a_revoked_certificate_admitted_are_revoked(void **)
{
    /* clang-format off */
    const struct state joins = decoded(&(struct state){.cluster_version = VERSION_LATEST,
        ROWS(tokens, state_token,
            {.id = "a", .role = "user", .by = "admin", .family = OLD_FAMILY, .used_by = "mallory",
             .used_family = "4111111111111111"},
            {.id = "b", .role = "agent", .by = "mallory", .family = "4111111111111111",
             .used_by = "n7", .used_family = "4222222222222222"},
            {.id = "c", .role = "web", .by = "eve", .used_by = "w1"},
            {.id = "d", .role = "user", .by = "admin", .family = OLD_FAMILY, .used_by = "admin",
             .used_family = NEW_FAMILY},
            {.id = "e", .role = "agent", .by = "admin", .family = NEW_FAMILY, .used_by = "n8",
             .used_family = "4333333333333333"},
            {.id = "f", .role = "scheduler", .by = "eve", .used_by = "s1"})});
    /* clang-format on */
    own.tokens = joins.tokens;
    own.tokens_count = joins.tokens_count;
    assert_int_equal(restore_as(RESTORE_SAME_CA).code, STATUS_CONFLICT);
    assert_non_null(strstr(said.text, "scheduler s1 joined with a token of user eve"));
    own.tokens_count--;
    OK(restore_as(RESTORE_SAME_CA));
    assert_non_null(strstr(said.text, "revoked 3 of this cluster's members"));
    assert_true(is_revoked("4111111111111111") && is_revoked("4222222222222222"));
    assert_non_null(catalog_revoked_find(&cluster, "web", "w1"));
    assert_false(is_revoked(NEW_FAMILY) || is_revoked("4333333333333333"));
    own.cluster_version = VERSION_10; /* Its log replays as it ran. */
    OK(restore_as(RESTORE_SAME_CA));
    assert_false(is_revoked("4111111111111111"));
}

static void a_pool_token_of_a_revoked_user_costs_the_pool_its_machines(void **)
{
    struct state_token token = backup.tokens[0];
    token.by = "eve";
    token.pool = "spot";
    token.uses = token.uses_max = 1;
    own.tokens = &token;
    own.pools = backup.pools;
    own.machines = backup.machines;
    own.pool_certificates = backup.pool_certificates;
    own.tokens_count = own.pools_count = own.machines_count = own.pool_certificates_count = 1;
    own.pool_family_first = backup.pool_family_first;
    own.pool_family_next = backup.pool_family_next;
    OK(restore_as(RESTORE_SAME_CA));
    assert_null(pool_certificate_find(&cluster, "spot-1"));
    token.by = "admin";
    OK(restore_as(RESTORE_SAME_CA));
    assert_non_null(pool_certificate_find(&cluster, "spot-1"));
}

static void a_user_who_joined_under_a_name_of_the_backup_is_suspended(void **)
{
    own = used_cluster();
    own.users[1].name = own.bindings[1].user = "olga";
    own.users[0].since_ms = own.users[1].since_ms = NOW_MS;
    OK(restore_as(RESTORE_SAME_CA));
    assert_non_null(strstr(said.text, "suspended 1 of"));
    assert_int_equal(rights_in("olga", "shop"), 0);
    assert_int_equal(rights_in("admin", "cluster"), RIGHTS_ALL);
}

static void only_a_root_with_a_valid_certificate_restores_access(void **)
{
    certificates[0].value = OLD_FAMILY "ffffffffffffffff";
    assert_int_equal(restore_as(RESTORE_SAME_CA).code, STATUS_CONFLICT);
    own.bindings[0].role = "operator";
    assert_int_equal(restore_as(RESTORE_SAME_CA).code, STATUS_DENIED);
    assert_int_equal(restore_as(RESTORE_KINDS).code, STATUS_INVALID);
}

static void new_hosts_keep_names_that_the_backup_has_revoked(void **)
{
    struct state_token used = backup.tokens[0];
    used.used_by = "n2";
    used.used_family = NEW_FAMILY;
    own.tokens = &used;
    own.tokens_count = 1;
    own.schedulers[0].key = "s2";
    OK(restore_as(RESTORE_SAME_CA));
    assert_string_equal(catalog_revoked_find(&cluster, "agent", "n2")->kept, NEW_FAMILY);
    assert_string_equal(catalog_revoked_find(&cluster, "scheduler", "s2")->kept, NEW_FAMILY);
    certificates[1].value = "";
    assert_int_equal(restore_as(RESTORE_SAME_CA).code, STATUS_CONFLICT);
    assert_non_null(strstr(said.text, "scheduler s2"));
}

static void a_backup_from_before_access_control_brings_its_revocations(void **)
{
    backup = decoded(&(struct state){ROWS(revoked, state_revoked, {.what = "user/eve"})});
    OK(restore_as(RESTORE_SAME_CA));
    assert_non_null(catalog_revoked_find(&cluster, "user", "eve"));
    assert_int_equal(cluster.access.mode, ACCESS_ENFORCE);
    assert_int_equal(rights_in("admin", "cluster"), RIGHTS_ALL);
}

static void the_stricter_access_mode_stays(void **)
{
    backup.access_mode = ACCESS_OFF;
    backup.bindings_count = 0;
    OK(restore_as(RESTORE_SAME_CA));
    assert_int_equal(cluster.access.mode, ACCESS_ENFORCE);
    assert_int_equal(cluster.access.lowered_ms, 0);
    assert_int_equal(rights_in("admin", "cluster"), RIGHTS_ALL);
}

static void the_stricter_of_two_settings_stays(void **)
{
    static const char *const rows[][3] = {
        {SEAL_SETTING, "yes", "no"},
        {"isolation.required", "gvisor", "cell"},
        {"tenant.olga.isolation", "gvisor", "cell"},
        {"images.builder", "required", "optional"},
        {EXERCISES_SETTING, "no", "yes"},
        {RETENTION_SETTING, "1h", "2h"},
        {AUDIT_KEEP_SETTING, "9600h", "720h"},
    };
    struct pair of_cluster, of_backup;
    own.settings = &of_cluster;
    backup.settings = &of_backup;
    own.settings_count = backup.settings_count = 1;
    for (size_t i = 0; i < countof(rows); i++) {
        for (size_t side = 0; side < 2; side++) {
            of_cluster = (struct pair){.key = rows[i][0], .value = rows[i][1 + side]};
            of_backup = (struct pair){.key = rows[i][0], .value = rows[i][2 - side]};
            OK(restore_as(RESTORE_OTHER_CA));
            assert_string_equal(catalog_setting_find(&cluster, rows[i][0], ""), rows[i][1]);
            catalog_close(&cluster);
        }
    }
}

static void another_limit_of_egress_is_refused(void **)
{
    own.settings = &(struct pair){.key = "namespaces.egress", .value = "none"};
    own.settings_count = 1;
    backup.settings[1] = (struct pair){.key = "namespaces.egress", .value = "internet"};
    assert_int_equal(restore_as(RESTORE_OTHER_CA).code, STATUS_CONFLICT);
    assert_non_null(strstr(said.text, "skep setting set namespaces.egress"));
}

static void a_lower_access_mode_comes_back_with_an_alert_in_version_21(void **)
{
    own.cluster_version = VERSION_21;
    backup.access_mode = ACCESS_REPORT;
    backup.access_lowered_ms = 0;
    OK(restore_as(RESTORE_SAME_CA));
    assert_int_equal(cluster.access.mode, ACCESS_REPORT);
    assert_int_equal(cluster.access.lowered_ms, NOW_MS);
}

/* ---- Backups and nodes ---- */

static void the_schedule_takes_the_new_credentials_and_spares_existing_backups(void **)
{
    own = used_cluster();
    backup.settings[2].value = "2020-01-01T00:00:00Z";
    OK(restore_as(RESTORE_SAME_CA));
    assert_int_equal(cluster.backup->keep, 500);
    assert_int_equal(cluster.backup->every_ms, 600000);
    assert_string_equal(cluster.backup->credentials, "new");
    assert_string_equal(catalog_setting_find(&cluster, BACKUP_SINCE_SETTING, ""),
                        "2030-03-17T17:46:32Z");
}

static void a_node_that_only_an_exercise_had_drained_is_left_out(void **)
{
    backup.nodes[0] = (struct state_node){
        .name = "n1", .mode = NODE_MODE_DRAINING, .reason = "", .until_ms = NOW_MS};
    OK(restore_as(RESTORE_SAME_CA));
    assert_null(cluster.nodes);
}

static void a_cordon_does_not_make_a_machine_of_the_backup_a_member(void **)
{
    backup.pools[0].spec->managed = true;
    backup.pools[0].spec->max = 1;
    backup.machines[0].external = false;
    backup.nodes[0].name = backup.machines[0].name;
    OK(restore_as(RESTORE_SAME_CA));
    assert_int_equal(catalog_node_mode(&cluster, "spot-1"), NODE_MODE_CORDONED);
    assert_null(catalog_machine_find(&cluster, "spot-1"));
}

static void a_namespace_of_both_sides_gets_the_times_of_the_backup(void **)
{
    for (uint32_t version = 19; version <= 20; version++) {
        own = used_cluster();
        own.cluster_version = version;
        own.namespaces[0].is_private = true;
        own.namespaces[0].private_ms = 6;
        OK(restore_as(RESTORE_OTHER_CA));
        const struct access_namespace *n = access_namespace_find(&cluster.access, "shop");
        assert_int_equal(n->time_ms, version == 20 ? 1 : 5);
        assert_int_equal(n->private_ms, version == 20 ? 2 : 6);
        catalog_close(&cluster);
    }
}

static void a_held_or_foreign_copy_pauses_the_webhooks(void **)
{
    static const struct {
        enum restore_kind kind;
        bool held;
        enum webhook_pause of_backup, of_cluster;
    } cases[] = {{RESTORE_SAME_CA, false, WEBHOOK_ACTIVE, WEBHOOK_ACTIVE},
                 {RESTORE_SAME_CA, true, WEBHOOK_UNTIL_RELEASE, WEBHOOK_UNTIL_RELEASE},
                 {RESTORE_OTHER_CA, false, WEBHOOK_UNTIL_SET, WEBHOOK_ACTIVE},
                 {RESTORE_OTHER_CA, true, WEBHOOK_UNTIL_SET, WEBHOOK_UNTIL_RELEASE}};
    static struct state_webhook saved[] = {{"alerts", "https://old/a", "", "", 9, 1, 0},
                                           {"heartbeat", "https://old/h", "", "", 9, 1, 0}};
    static struct state_webhook current = {"heartbeat", "https://new/h", "", "", 3, 1, 0};
    static struct pair hold = {.key = HOLD_SETTING, .value = "a copy"};
    backup.webhooks = saved;
    backup.webhooks_count = 2;
    backup.settings = &hold;
    own.webhooks = &current;
    own.webhooks_count = 1;
    for (size_t i = 0; i < countof(cases); i++) {
        backup.settings_count = cases[i].held;
        OK(restore_as(cases[i].kind));
        const struct webhook *of = cluster.webhooks.of;
        assert_string_equal(of[WEBHOOK_ALERTS].url, "https://old/a");
        assert_string_equal(of[WEBHOOK_HEARTBEAT].url, "https://new/h");
        assert_int_equal(of[WEBHOOK_ALERTS].pause, cases[i].of_backup);
        assert_int_equal(of[WEBHOOK_HEARTBEAT].pause, cases[i].of_cluster);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_kind_of_state_comes_back_or_is_an_exception),
        TEST(an_older_log_replays_to_the_same_state),
        TEST(a_namespace_of_both_sides_gets_the_times_of_the_backup),
        TEST(another_ca_trusts_no_credential_of_the_backup),
        TEST(earlier_rights_do_not_reach_a_restored_private_namespace),
        TEST(a_revoked_linked_or_suspended_actor_keeps_one_certificate),
        TEST(the_revocations_of_each_side_end_the_tokens_of_the_other),
        TEST(members_that_a_revoked_certificate_admitted_are_revoked),
        TEST(a_pool_token_of_a_revoked_user_costs_the_pool_its_machines),
        TEST(a_user_who_joined_under_a_name_of_the_backup_is_suspended),
        TEST(only_a_root_with_a_valid_certificate_restores_access),
        TEST(new_hosts_keep_names_that_the_backup_has_revoked),
        TEST(a_backup_from_before_access_control_brings_its_revocations),
        TEST(the_stricter_access_mode_stays),
        TEST(the_stricter_of_two_settings_stays),
        TEST(another_limit_of_egress_is_refused),
        TEST(a_lower_access_mode_comes_back_with_an_alert_in_version_21),
        TEST(the_schedule_takes_the_new_credentials_and_spares_existing_backups),
        TEST(a_node_that_only_an_exercise_had_drained_is_left_out),
        TEST(a_cordon_does_not_make_a_machine_of_the_backup_a_member),
        TEST(a_held_or_foreign_copy_pauses_the_webhooks),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
