#include "tests/unit/scheduler/catalog_kit.h"

#include "proto/stored_versions.h"
#include "scheduler/state/isolation_policy.h"

#include <stdio.h>

enum { HOUR_MS = 3600 * 1000 };

static struct digest revision_n(unsigned n)
{
    struct digest d = {{(uint8_t)n, (uint8_t)(n >> 8), 7}};
    return d;
}

static struct command deploy(struct fixture *f, const char *name, unsigned revision,
                             uint64_t check_index)
{
    f->spec.name = name;
    return (struct command){.type = COMMAND_DEPLOY,
                            .command_deploy = {.spec = &f->spec,
                                               .revision = revision_n(revision),
                                               .check_index = check_index}};
}

static struct command rollback(const char *name, unsigned revision)
{
    return (struct command){
        .type = COMMAND_FUNCTION_ROLLBACK,
        .command_function_rollback = {.name = name, .revision = revision_n(revision)}};
}

static struct command node_set(const char *name, uint32_t mode)
{
    return (struct command){.type = COMMAND_NODE_SET,
                            .command_node_set = {.name = name, .mode = mode}};
}

static struct command setting(const char *key, const char *value)
{
    return (struct command){.type = COMMAND_SETTING,
                            .command_setting = {.key = key, .value = value}};
}

static int revisions(const struct fixture *f, const char *name)
{
    struct catalog_revision *r;
    int count;
    DL_COUNT(catalog_function_find(&f->catalog, name)->revisions, r, count);
    return count;
}

/* One of everything. */
static void populate(struct fixture *f)
{
    APPLY(f, deploy(f, "alpha", 1, 0));
    APPLY(f, deploy(f, "alpha", 2, 0));
    APPLY(f, deploy(f, "beta", 3, 0));
    APPLY(f, rollback("alpha", 1));
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, named(COMMAND_NODE_ADMIT, "n2"));
    APPLY(f, node_set("n2", NODE_MODE_DRAINING));
    APPLY(f, token_create("t1", "agent", "", f->time_ms + HOUR_MS));
    APPLY(f, token_create("t2", "user", "ann", f->time_ms + HOUR_MS));
    APPLY(f, token_use("t1", "agent", "n9"));
    APPLY(f, revoke("agent/n3", "stolen"));
    APPLY(f, revoke("user/ann", "lost"));
    APPLY(f, join("t2", "user", "ann", FAMILY_A));
    APPLY(f, setting("a", "1"));
    APPLY(f, scheduler_put("s1", "127.0.0.1:1"));
}

/* ---- Functions ---- */

static void deploying_makes_a_function_and_its_revision(void **state)
{
    struct fixture *f = *state;
    f->spec.runtime = "python";
    f->time_ms = 5000;
    APPLY(f, deploy(f, "thumb", 1, 0));
    const struct catalog_function *fn = catalog_function_find(&f->catalog, "thumb");
    assert_non_null(fn);
    const struct catalog_revision *r = catalog_current(fn);
    assert_string_equal(r->spec.runtime, "python");
    assert_int_equal(r->index, 1);
    assert_int_equal(r->time_ms, 5000);
    assert_int_equal(fn->index, 1);
}

static void a_revision_keeps_its_own_copy_of_the_spec(void **state)
{
    struct fixture *f = *state;
    char handler[] = "old";
    f->spec.handler = handler;
    APPLY(f, deploy(f, "thumb", 1, 0));
    memcpy(handler, "new", 3);
    assert_string_equal(catalog_current(catalog_function_find(&f->catalog, "thumb"))->spec.handler,
                        "old");
}

static void deploying_again_makes_the_newest_current(void **state)
{
    struct fixture *f = *state;
    APPLY(f, deploy(f, "thumb", 1, 0));
    APPLY(f, deploy(f, "thumb", 2, 0));
    const struct catalog_function *fn = catalog_function_find(&f->catalog, "thumb");
    const struct digest second = revision_n(2);
    assert_int_equal(digest_compare(&fn->current, &second), 0);
    assert_int_equal(revisions(f, "thumb"), 2);
    APPLY(f,
          deploy(f, "thumb", 1, 0)); /* The same code: no third revision, but the newest again. */
    assert_int_equal(revisions(f, "thumb"), 2);
    const struct digest first = revision_n(1);
    assert_int_equal(digest_compare(&fn->revisions->prev->id, &first), 0);
    assert_int_equal(fn->index, 3);
}

static void a_deploy_at_another_index_is_a_conflict(void **state)
{
    struct fixture *f = *state;
    refused(f, deploy(f, "thumb", 1, 5), STATUS_CONFLICT,
            "function thumb was changed at index 0, not at 5");
    APPLY(f, deploy(f, "thumb", 1, 0)); /* index 2 */
    refused(f, deploy(f, "thumb", 2, 1), STATUS_CONFLICT, "changed at index 2, not at 1");
    APPLY(f, deploy(f, "thumb", 2, 2));
    refused(f, deploy(f, "thumb", 3, 2), STATUS_CONFLICT, "changed at index 4, not at 2");
}

static void a_bad_function_name_is_refused(void **state)
{
    struct fixture *f = *state;
    refused(f, deploy(f, "Not A Name", 1, 0), STATUS_INVALID, "function name");
}

static void revisions_over_the_limit_are_forgotten_oldest_first(void **state)
{
    struct fixture *f = *state;
    for (unsigned n = 1; n <= CATALOG_REVISIONS_MAX; n++) {
        APPLY(f, deploy(f, "thumb", n, 0));
    }
    assert_int_equal(revisions(f, "thumb"), CATALOG_REVISIONS_MAX);
    const struct catalog_function *fn = catalog_function_find(&f->catalog, "thumb");
    const struct digest first = revision_n(1), second = revision_n(2);
    assert_non_null(catalog_revision_find(fn, &first));
    APPLY(f, deploy(f, "thumb", 100, 0));
    assert_int_equal(revisions(f, "thumb"), CATALOG_REVISIONS_MAX);
    assert_null(catalog_revision_find(fn, &first));
    assert_non_null(catalog_revision_find(fn, &second));
}

static void the_current_revision_is_there_even_when_it_was_the_oldest(void **state)
{
    struct fixture *f = *state;
    for (unsigned n = 1; n <= CATALOG_REVISIONS_MAX; n++) {
        APPLY(f, deploy(f, "thumb", n, 0));
    }
    APPLY(f, rollback("thumb", 1));
    APPLY(f, deploy(f, "thumb", 100, 0)); /* Forgets revision 1, the current one until now. */
    const struct digest newest = revision_n(100);
    assert_int_equal(
        digest_compare(&catalog_current(catalog_function_find(&f->catalog, "thumb"))->id, &newest),
        0);
}

static void revisions_have_room_together(void **state)
{
    struct fixture *f = *state;
    static uint8_t digests[30 << 20];
    f->spec.chunks = bytes_of(digests, sizeof digests);
    for (unsigned n = 1; n <= 9; n++) { /* 270 MiB: earlier versions have no limit. */
        assert_int_equal(apply(f, deploy(f, "a", n, 0)).code, STATUS_OK);
    }
    const struct command version = {.type = COMMAND_CLUSTER_VERSION,
                                    .command_cluster_version = {.version = VERSION_5}};
    assert_int_equal(apply(f, version).code, STATUS_OK);
    refused(f, deploy(f, "a", 10, 0), STATUS_LIMIT, "would take 300 MiB, at most 256 are allowed");
    refused(f, deploy(f, "b", 10, 0), STATUS_LIMIT, "delete functions");
    assert_int_equal(apply(f, deploy(f, "a", 1, 0)).code, STATUS_OK); /* It is there already. */
    assert_int_equal(apply(f, named(COMMAND_FUNCTION_DELETE, "a")).code, STATUS_OK);
    assert_int_equal(apply(f, deploy(f, "b", 10, 0)).code, STATUS_OK);
}

static void rolling_back_makes_an_older_revision_current(void **state)
{
    struct fixture *f = *state;
    APPLY(f, deploy(f, "thumb", 1, 0));
    APPLY(f, deploy(f, "thumb", 2, 0));
    APPLY(f, rollback("thumb", 1));
    const struct catalog_function *fn = catalog_function_find(&f->catalog, "thumb");
    const struct digest first = revision_n(1);
    assert_int_equal(digest_compare(&fn->current, &first), 0);
    assert_int_equal(fn->index, 3);
    refused(f, rollback("thumb", 9), STATUS_NOT_FOUND, "function thumb has no such revision");
    refused(f, rollback("none", 1), STATUS_NOT_FOUND, "no function is named none");
}

static void deleting_takes_a_function_away(void **state)
{
    struct fixture *f = *state;
    APPLY(f, deploy(f, "thumb", 1, 0));
    APPLY(f, named(COMMAND_FUNCTION_DELETE, "thumb"));
    assert_null(catalog_function_find(&f->catalog, "thumb"));
    refused(f, named(COMMAND_FUNCTION_DELETE, "thumb"), STATUS_NOT_FOUND,
            "no function is named thumb");
}

static void functions_over_the_limit_are_refused(void **state)
{
    struct fixture *f = *state;
    char name[16];
    for (unsigned n = 0; n < CATALOG_FUNCTIONS_MAX; n++) {
        (void)snprintf(name, sizeof name, "f%u", n);
        APPLY(f, deploy(f, name, 1, 0));
    }
    refused(f, deploy(f, "more", 1, 0), STATUS_LIMIT, "the cluster has 10000 functions");
    APPLY(f, deploy(f, "f77", 2, 0)); /* One that is there may change. */
}

/* ---- Nodes ---- */

static void nodes_are_admitted_set_and_removed(void **state)
{
    struct fixture *f = *state;
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1")); /* Twice is once. */
    assert_int_equal(HASH_COUNT(f->catalog.nodes), 1);
    assert_int_equal(catalog_node_find(&f->catalog, "n1")->index, 1);
    APPLY(f, node_set("n1", NODE_MODE_CORDONED));
    assert_int_equal(catalog_node_find(&f->catalog, "n1")->mode, NODE_MODE_CORDONED);
    assert_int_equal(catalog_node_find(&f->catalog, "n1")->index, 3);
    APPLY(f, named(COMMAND_NODE_REMOVE, "n1"));
    assert_null(catalog_node_find(&f->catalog, "n1"));
}

static void commands_on_unknown_nodes_are_refused(void **state)
{
    struct fixture *f = *state;
    refused(f, named(COMMAND_NODE_ADMIT, "No Name"), STATUS_INVALID, "node name");
    refused(f, node_set("n1", NODE_MODE_NORMAL), STATUS_NOT_FOUND, "no node is named n1");
    refused(f, named(COMMAND_NODE_REMOVE, "n1"), STATUS_NOT_FOUND, "no node is named n1");
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    refused(f, node_set("n1", NODE_MODE_DRAINING + 1), STATUS_INVALID, "node mode 3 is not known");
}

static void nodes_over_the_limit_are_refused(void **state)
{
    struct fixture *f = *state;
    char name[16];
    for (unsigned n = 0; n < CATALOG_NODES_MAX; n++) {
        (void)snprintf(name, sizeof name, "n%u", n);
        APPLY(f, named(COMMAND_NODE_ADMIT, name));
    }
    refused(f, named(COMMAND_NODE_ADMIT, "more"), STATUS_LIMIT, "the cluster has 5000 nodes");
    APPLY(f, ((struct command){.type = COMMAND_CLUSTER_VERSION,
                               .command_cluster_version.version = VERSION_5}));
    for (unsigned n = CATALOG_NODES_MAX; n < CATALOG_NODES_MANY_MAX; n++) {
        (void)snprintf(name, sizeof name, "n%u", n);
        APPLY(f, named(COMMAND_NODE_ADMIT, name));
    }
    refused(f, named(COMMAND_NODE_ADMIT, "more"), STATUS_LIMIT, "the cluster has 16000 nodes");
}

/* ---- Durable work ---- */

/* A stored log must count the same bytes when it is replayed. */
static void a_job_has_the_size_that_version_1_gave_it(void **state)
{
    struct fixture *f = *state;
    struct function_spec spec = {.name = "f", .durable_queue_max = 10};
    const struct command deploy = {.type = COMMAND_DEPLOY,
                                   .command_deploy = {.spec = &spec, .revision = {{1}}}};
    const struct command spawn = {.type = COMMAND_SPAWN,
                                  .command_spawn = {.invocation = {1, 1},
                                                    .function = "f",
                                                    .tenant = "t",
                                                    .key = "",
                                                    .schedule = "",
                                                    .priority = 5,
                                                    .deadline_at_ms = 9000}};
    struct arena a = {};
    struct state_job job;
    APPLY(f, deploy);
    APPLY(f, spawn);
    jobs_content(&f->catalog.jobs, jobs_find(&f->catalog.jobs, spawn.command_spawn.invocation), &a,
                 &job);
    assert_int_not_equal(job.key_check, 0);
    arena_close(&a);
}

/* ---- Settings and schedulers ---- */

static void settings_are_put_and_replaced(void **state)
{
    struct fixture *f = *state;
    assert_string_equal(catalog_setting_find(&f->catalog, "a", "default"), "default");
    APPLY(f, setting("a", "1"));
    APPLY(f, setting("a", "2"));
    assert_string_equal(catalog_setting_find(&f->catalog, "a", "default"), "2");
    assert_int_equal(HASH_COUNT(f->catalog.settings), 1);
}

static void a_setting_without_a_value_is_none(void **state)
{
    struct fixture *f = *state;
    const struct function_spec spec = {.isolation = "cell"};
    APPLY(f, setting("tenant.default.isolation", "gvisor"));
    APPLY(f, setting("tenant.alice.isolation", "cell"));
    assert_int_equal(isolation_allow(&f->catalog, &spec, "alice", &f->msg).code, STATUS_OK);
    APPLY(f, setting("tenant.alice.isolation", ""));
    APPLY(f, setting("nobody knows it", ""));
    assert_int_equal(isolation_allow(&f->catalog, &spec, "alice", &f->msg).code, STATUS_DENIED);
    assert_int_equal(HASH_COUNT(f->catalog.settings), 1);
}

static void empty_settings_of_older_snapshots_are_left_out(void **state)
{
    struct fixture *f = *state;
    APPLY(f, setting("a", "1"));
    struct pair settings[] = {{.key = "removed", .value = ""}, {.key = "a", .value = "1"}};
    const struct state older = {.index = f->catalog.index,
                                .time_ms = f->catalog.time_ms,
                                .settings = settings,
                                .settings_count = 2};
    struct catalog copy = {};
    assert_int_equal(catalog_import(&copy, &older, &f->msg).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(&f->catalog));
    catalog_close(&copy);
}

static void settings_over_their_limits_are_refused(void **state)
{
    struct fixture *f = *state;
    char text[CATALOG_TEXT_BYTES_MAX + 1], key[16];
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    refused(f, setting(text, "v"), STATUS_LIMIT, "setting: 256 bytes");
    refused(f, setting("a", text), STATUS_LIMIT, "a: 256 bytes");
    for (unsigned n = 0; n < CATALOG_SETTINGS_MAX; n++) {
        (void)snprintf(key, sizeof key, "k%u", n);
        APPLY(f, setting(key, "v"));
    }
    refused(f, setting("more", "v"), STATUS_LIMIT, "setting: there are 256");
    APPLY(f, setting("k7", "w"));
    APPLY(f, setting("k8", ""));
    APPLY(f, setting("more", "v"));
}

static void schedulers_are_put_and_removed(void **state)
{
    struct fixture *f = *state;
    char name[16];
    refused(f, named(COMMAND_SCHEDULER_REMOVE, "s1"), STATUS_NOT_FOUND, "no scheduler is named s1");
    for (unsigned n = 0; n < CATALOG_SCHEDULERS_MAX; n++) {
        (void)snprintf(name, sizeof name, "s%u", n);
        APPLY(f, scheduler_put(name, "127.0.0.1:1"));
    }
    refused(f, scheduler_put("more", "x"), STATUS_LIMIT, "scheduler: there are 16");
    APPLY(f, scheduler_put("s1", "127.0.0.1:2"));
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s1"));
    assert_int_equal(HASH_COUNT(f->catalog.schedulers), CATALOG_SCHEDULERS_MAX - 1);
}

/* ---- Snapshot and digest ---- */

static void what_is_exported_imports_to_the_same_digest(void **state)
{
    struct fixture *f = *state;
    populate(f);
    struct arena a = {};
    struct state s;
    assert_int_equal(catalog_export(&f->catalog, &a, &s).code, STATUS_OK);
    struct catalog copy = {};
    assert_int_equal(catalog_import(&copy, &s, &f->msg).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(&f->catalog));
    assert_int_equal(copy.index, f->catalog.index);
    const struct digest first = revision_n(1);
    assert_int_equal(digest_compare(&catalog_function_find(&copy, "alpha")->current, &first), 0);
    /* And both go on the same way. */
    struct command next = deploy(f, "alpha", 9, 0);
    next.time_ms = 999999;
    assert_int_equal(catalog_apply(&copy, f->index + 1, &next, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_apply(&f->catalog, f->index + 1, &next, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(&f->catalog));
    catalog_close(&copy);
    arena_close(&a);
}

static void a_function_and_a_namespace_of_one_name_keep_their_schedules_apart(void **state)
{
    struct fixture *f = *state;
    jobs_fired(&f->catalog.jobs, "a", "b", 1);
    jobs_fired(&f->catalog.jobs, "a/b", "c", 2);
    jobs_schedules_keep(&f->catalog.jobs, "a", nullptr);
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    assert_int_equal(catalog_export(&f->catalog, &a, &s).code, STATUS_OK);
    assert_int_equal(s.schedules_count, 1);
    assert_string_equal(s.schedules[0].function, "a/b");
    assert_int_equal(catalog_import(&copy, &s, &f->msg).code, STATUS_OK);
    assert_int_equal(jobs_last_fired(&copy.jobs, "a/b", "c"), 2);
    catalog_close(&copy);
    arena_close(&a);
}

static void what_the_leader_alone_has_of_a_function_keeps_no_namespace(void **state)
{
    struct fixture *f = *state;
    APPLY(f, ((struct command){.type = COMMAND_NAMESPACE_PUT,
                               .command_namespace_put = {.name = "a", .owner = "ann"}}));
    /* As while its last instance stops. */
    (void)jobs_function_get(&f->catalog.jobs, "a/f", HOLD_NONE);
    APPLY(f, ((struct command){.type = COMMAND_NAMESPACE_END,
                               .command_namespace_end = {.name = "a"}}));
}

static void importing_replaces_what_was_there(void **state)
{
    struct fixture *f = *state;
    populate(f);
    const struct state empty = {.index = 3, .time_ms = 4};
    struct catalog expected = {.index = 3, .time_ms = 4};
    assert_int_equal(catalog_import(&f->catalog, &empty, &f->msg).code, STATUS_OK);
    assert_int_equal(catalog_digest(&f->catalog), catalog_digest(&expected));
}

static void exporting_without_room_is_told(void **state)
{
    struct fixture *f = *state;
    populate(f);
    bool done = false;
    for (size_t max = 16; max < (64 << 10) && !done; max += 16) {
        struct arena a = {.bytes_max = max};
        struct state s;
        struct status exported = catalog_export(&f->catalog, &a, &s);
        done = status_is_ok(exported);
        assert_true(done || exported.code == STATUS_NOMEM);
        arena_close(&a);
    }
    assert_true(done);
}

/* Imports the state of `populate` after `change` and expects CORRUPT, an empty catalog and this
 * text. */
static void corrupt(struct fixture *f, void (*change)(struct state *s, const char *text),
                    const char *expected)
{
    char text[CATALOG_TEXT_BYTES_MAX + 1];
    memset(text, 'X', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    struct arena a = {};
    struct state s;
    assert_int_equal(catalog_export(&f->catalog, &a, &s).code, STATUS_OK);
    change(&s, text);
    struct catalog copy = {};
    struct errmsg msg = {.text = ""};
    assert_int_equal(catalog_import(&copy, &s, &msg).code, STATUS_CORRUPT);
    if (strstr(msg.text, expected) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", msg.text, expected);
    }
    struct catalog empty = {};
    assert_int_equal(catalog_digest(&copy), catalog_digest(&empty));
    arena_close(&a);
}

static void bad_function(struct state *s, const char *text)
{
    s->functions[0].name = text;
}
static void no_current(struct state *s, const char *)
{
    s->functions[1].current.v[0] ^= 1;
}
static void bad_node(struct state *s, const char *text)
{
    s->nodes[1].name = text;
}
static void bad_token(struct state *s, const char *text)
{
    s->tokens[1].used_by = text;
}
static void bad_revoked(struct state *s, const char *text)
{
    s->revoked[0].reason = text;
}
static void bad_family(struct state *s, const char *text)
{
    static struct pair given = {.key = "agent/n3"};
    given.value = (char *)(uintptr_t)text;
    s->given = &given;
    s->given_count = 1;
}
static void bad_given(struct state *s, const char *text)
{
    bad_family(s, text);
    s->given->key = "agent/none";
}
static void bad_setting(struct state *s, const char *text)
{
    s->settings[0].value = text;
}
static void bad_scheduler(struct state *s, const char *text)
{
    s->schedulers[0].key = text;
}

static void a_corrupt_state_is_refused_and_leaves_nothing(void **state)
{
    struct fixture *f = *state;
    populate(f);
    corrupt(f, bad_function, "function name");
    corrupt(f, no_current, "function beta lacks its current revision");
    corrupt(f, bad_node, "node name");
    corrupt(f, bad_token, "token used by: 256 bytes");
    corrupt(f, bad_revoked, "reason: 256 bytes");
    corrupt(f, bad_family, "family: 256 bytes");
    corrupt(f, bad_given, "agent/none was reissued, but not revoked");
    corrupt(f, bad_setting, "a: 256 bytes");
    corrupt(f, bad_scheduler, "scheduler: 256 bytes");
}

/* Every field that catalog.h lists: changed alone, the digest is another one, and the first
 * again when changed back. */
#define DIFFERS(place)                                                                             \
    do {                                                                                           \
        uint64_t was = catalog_digest(&f->catalog);                                                \
        *(unsigned char *)(void *)(place) ^= 1;                                                    \
        if (catalog_digest(&f->catalog) == was) {                                                  \
            fail_msg("the digest does not see " #place);                                           \
        }                                                                                          \
        *(unsigned char *)(void *)(place) ^= 1;                                                    \
        assert_int_equal(catalog_digest(&f->catalog), was);                                        \
    } while (0)

static void the_digest_sees_every_field(void **state)
{
    struct fixture *f = *state;
    f->spec.runtime = "python";
    populate(f);
    struct catalog *c = &f->catalog;
    DIFFERS(&c->index);
    DIFFERS(&c->time_ms);
    DIFFERS(c->functions->name);
    DIFFERS(&c->functions->current);
    DIFFERS(&c->functions->index);
    DIFFERS(&c->functions->revisions->id);
    DIFFERS(&c->functions->revisions->index);
    DIFFERS(&c->functions->revisions->time_ms);
    DIFFERS(&c->functions->revisions->spec.scale_max);
    DIFFERS((uintptr_t)c->functions->revisions->spec.runtime);
    DIFFERS(c->nodes->name);
    DIFFERS(&c->nodes->mode);
    DIFFERS(&c->nodes->index);
    DIFFERS(c->tokens->id);
    DIFFERS(c->tokens->role);
    DIFFERS(c->tokens->name);
    DIFFERS(&c->tokens->expires_ms);
    DIFFERS(c->tokens->used_by);
    DIFFERS(c->revoked->what);
    DIFFERS(c->revoked->reason);
    DIFFERS(c->revoked->kept);
    DIFFERS(&c->revoked->time_ms);
    DIFFERS(c->settings->key);
    DIFFERS(c->settings->value);
    DIFFERS(c->schedulers->key);
    DIFFERS(c->schedulers->value);
}

static void the_digest_tells_tables_apart(void **state)
{
    struct fixture *f = *state;
    APPLY(f, setting("s1", "127.0.0.1:1"));
    uint64_t as_setting = catalog_digest(&f->catalog);
    catalog_close(&f->catalog);
    f->index = 0;
    APPLY(f, scheduler_put("s1", "127.0.0.1:1"));
    assert_int_not_equal(catalog_digest(&f->catalog), as_setting);
}

static void the_same_commands_give_the_same_digest(void **state)
{
    struct fixture *f = *state;
    struct fixture other = {.time_ms = f->time_ms};
    populate(f);
    populate(&other);
    assert_int_equal(catalog_digest(&other.catalog), catalog_digest(&f->catalog));
    catalog_close(&other.catalog);
}

static void expiring_nothing_is_fine_at_any_time(void **state)
{
    struct fixture *f = *state;
    f->time_ms = UINT64_MAX;
    const struct command expire = {.type = COMMAND_EXPIRE, .command_expire = {.max = 10}};
    assert_int_equal(apply(f, expire).code, STATUS_OK);
}

static void a_deploy_may_want_a_new_name(void **state)
{
    struct fixture *f = *state;
    const struct command version = {.type = COMMAND_CLUSTER_VERSION,
                                    .command_cluster_version = {.version = VERSION_5}};
    APPLY(f, version);
    APPLY(f, deploy(f, "thumb", 1, CHECK_INDEX_NEW));
    assert_int_equal(apply(f, deploy(f, "thumb", 2, CHECK_INDEX_NEW)).code, STATUS_CONFLICT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_deploy_may_want_a_new_name),
        TEST(deploying_makes_a_function_and_its_revision),
        TEST(a_revision_keeps_its_own_copy_of_the_spec),
        TEST(deploying_again_makes_the_newest_current),
        TEST(a_deploy_at_another_index_is_a_conflict),
        TEST(a_bad_function_name_is_refused),
        TEST(revisions_over_the_limit_are_forgotten_oldest_first),
        TEST(revisions_have_room_together),
        TEST(the_current_revision_is_there_even_when_it_was_the_oldest),
        TEST(rolling_back_makes_an_older_revision_current),
        TEST(deleting_takes_a_function_away),
        TEST(functions_over_the_limit_are_refused),
        TEST(nodes_are_admitted_set_and_removed),
        TEST(commands_on_unknown_nodes_are_refused),
        TEST(nodes_over_the_limit_are_refused),
        TEST(a_job_has_the_size_that_version_1_gave_it),
        TEST(settings_are_put_and_replaced),
        TEST(a_setting_without_a_value_is_none),
        TEST(empty_settings_of_older_snapshots_are_left_out),
        TEST(settings_over_their_limits_are_refused),
        TEST(schedulers_are_put_and_removed),
        TEST(what_is_exported_imports_to_the_same_digest),
        TEST(a_function_and_a_namespace_of_one_name_keep_their_schedules_apart),
        TEST(what_the_leader_alone_has_of_a_function_keeps_no_namespace),
        TEST(importing_replaces_what_was_there),
        TEST(exporting_without_room_is_told),
        TEST(a_corrupt_state_is_refused_and_leaves_nothing),
        TEST(the_digest_sees_every_field),
        TEST(the_digest_tells_tables_apart),
        TEST(the_same_commands_give_the_same_digest),
        TEST(expiring_nothing_is_fine_at_any_time),
    };
    return cmocka_run_group_tests_name("catalog", tests, nullptr, nullptr);
}
