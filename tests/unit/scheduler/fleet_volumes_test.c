/* Disks, caches and directories in placement. */
#include "tests/unit/scheduler/fleet_yard.h"

#include <stdio.h>

enum { MANY = 40 }; /* so many that their tags get marks */

static struct cache_report weights = {.name = "weights", .bytes = 60};
static struct volume_inventory empty = {.disk_bytes = 100};
static struct volume_inventory filled = {.disk_bytes = 100, .caches = &weights, .caches_count = 1};

static struct yard_node *node_with(const char *name, const struct volume_inventory *volumes)
{
    struct yard_node *n = yard_node(name);
    fleet_node_volumes(yard_fleet(), n->node, volumes);
    return n;
}

static struct yard_function *function_with(const char *name, uint64_t disk_bytes,
                                           struct volume_use *volume)
{
    struct yard_function *f = yard_function(name, 10, 10);
    f->spec.disk_bytes = disk_bytes;
    f->spec.volumes = volume;
    f->spec.volumes_count = volume != nullptr;
    yard_ask(f);
    return f;
}

static void scratch_disks_are_counted_until_their_instances_end(void **)
{
    struct yard_node *old = yard_node("old"), *n = node_with("n", &empty);
    struct yard_function *f = function_with("f", 50, nullptr);
    assert_int_equal(yard_failing(f, old), FAILS(DISK));
    struct yard_instance *first = yard_start(f);
    (void)yard_start(f);
    assert_int_equal(fleet_node_disk(n->node), 100);
    assert_string_equal(yard_where(f), "nowhere");
    assert_int_equal(fleet_failing(f->group, n->node, &first->hold, 1), 0);
    yard_stop(first);
    assert_string_equal(yard_where(f), "n");
}

static void a_cache_counts_once_at_its_real_size_and_only_while_mounted(void **)
{
    static struct volume_use small = {.cache = "weights", .bytes = 20};
    static struct volume_use grown = {.cache = "weights", .bytes = 101};
    struct yard_node *n = node_with("n", &filled);
    struct yard_function *whole = function_with("whole", 100, nullptr);
    struct yard_function *f = function_with("f", 0, &small);
    assert_string_equal(yard_where(whole), "n");
    (void)yard_start(f);
    (void)yard_start(function_with("g", 40, &small));
    assert_int_equal(fleet_node_disk(n->node), 100);
    assert_string_equal(yard_where(f), "n");
    assert_string_equal(yard_where(function_with("team/f", 0, &small)), "nowhere");
    assert_int_equal(fleet_failing_empty(function_with("h", 0, &grown)->group, n->node),
                     FAILS(DISK));
}

static void a_namespace_leaves_a_quarter_where_there_are_others(void **)
{
    struct yard_node *n = node_with("n", &empty);
    struct yard_function *greedy = function_with("a/greedy", 76, nullptr);
    fleet_disks_share(yard_fleet(), true);
    assert_int_equal(yard_failing(greedy, n), FAILS(DISK_SHARE));
    struct yard_instance *first = yard_start(function_with("a/f", 75, nullptr));
    assert_int_equal(yard_failing(function_with("a/g", 1, nullptr), n), FAILS(DISK_SHARE));
    assert_string_equal(yard_where(function_with("b/f", 18, nullptr)), "n");
    yard_stop(first);
    assert_string_equal(yard_where(greedy), "nowhere");
    fleet_disks_share(yard_fleet(), false);
    assert_string_equal(yard_where(greedy), "n");
}

static void a_node_with_the_cache_comes_first_however_busy(void **)
{
    static struct volume_use use = {.cache = "weights", .bytes = 20};
    struct yard_function *f = function_with("f", 0, &use);
    (void)node_with("a", &empty);
    struct yard_node *late = node_with("late", &empty);
    (void)yard_load(late, 900, 900);
    assert_string_equal(yard_where(f), "a");
    fleet_node_volumes(yard_fleet(), late->node, &filled);
    assert_string_equal(yard_where(f), "late");
    assert_string_equal(yard_where(function_with("team/f", 0, &use)), "a");
    for (unsigned i = 0; i < 2 * MANY; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "n%02u", i);
        (void)yard_load(node_with(name, i < MANY ? &empty : &filled), i < MANY ? 1 : 500, 1);
    }
    assert_string_equal(yard_where(f), "n40");
}

static void spreading_comes_before_the_cache(void **)
{
    static struct volume_use use = {.cache = "weights", .bytes = 20};
    struct yard_function *f = function_with("f", 0, &use);
    f->spec.spread = "node";
    yard_ask(f);
    (void)node_with("a", &empty);
    (void)node_with("b", &filled);
    assert_string_equal(yard_start(f)->node->name, "b");
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_where(f), "b");
}

static void a_directory_is_required_for_the_namespace_and_the_access(void **)
{
    static struct text namespaces[] = {{"team"}};
    static struct directory_report up = {
        .name = "data", .namespaces = namespaces, .namespaces_count = 1, .problem = ""};
    static struct directory_report down = {.name = "data",
                                           .namespaces = namespaces,
                                           .namespaces_count = 1,
                                           .write = true,
                                           .problem = "it does not answer"};
    static struct volume_inventory offers = {.directories = &up, .directories_count = 1};
    static struct volume_inventory hangs = {.directories = &down, .directories_count = 1};
    static struct volume_use reads = {.directory = "data"};
    static struct volume_use writes = {.directory = "data", .write = true};
    struct yard_node *a = node_with("a", &empty), *b = node_with("b", &hangs);
    struct yard_function *f = function_with("team/f", 0, &reads);
    assert_int_equal(yard_failing(f, a), FAILS(DIRECTORY));
    assert_int_equal(yard_failing(f, b), FAILS(DIRECTORY_DOWN));
    assert_int_equal(fleet_failing_empty(f->group, b->node), 0);
    assert_string_equal(yard_where(f), "nowhere");
    fleet_node_volumes(yard_fleet(), b->node, &offers);
    assert_string_equal(yard_where(f), "b");
    assert_int_equal(yard_failing(function_with("team/g", 0, &writes), b), FAILS(DIRECTORY));
    assert_int_equal(yard_failing(function_with("other/f", 0, &reads), b), FAILS(DIRECTORY));
}

static void phi_writes_only_to_a_directory_that_is_declared_encrypted(void **)
{
    static struct text all[] = {{"*"}};
    static struct directory_report directories[] = {
        {.name = "plain", .namespaces = all, .namespaces_count = 1, .write = true, .problem = ""},
        {.name = "safe",
         .namespaces = all,
         .namespaces_count = 1,
         .write = true,
         .problem = "",
         .encrypted = true}};
    static struct volume_inventory offers = {.directories = directories, .directories_count = 2};
    static struct volume_use uses[] = {{.directory = "plain", .write = true},
                                       {.directory = "plain"},
                                       {.directory = "safe", .write = true}};
    static const char *const names[] = {"f", "g", "h"};
    struct yard_node *n = node_with("n", &offers);
    for (size_t i = 0; i < 3; i++) {
        struct yard_function *f = yard_function(names[i], 10, 10);
        f->spec.data_class = "phi";
        f->spec.volumes = &uses[i];
        f->spec.volumes_count = 1;
        yard_ask(f);
        n->facts.encrypted_only = false;
        yard_describe(n);
        assert_int_equal(yard_failing(f, n), 0);
        n->facts.encrypted_only = true;
        yard_describe(n);
        assert_int_equal(yard_failing(f, n), i == 0 ? FAILS(DIRECTORY) : 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        YARD_TEST(scratch_disks_are_counted_until_their_instances_end),
        YARD_TEST(a_cache_counts_once_at_its_real_size_and_only_while_mounted),
        YARD_TEST(a_namespace_leaves_a_quarter_where_there_are_others),
        YARD_TEST(a_node_with_the_cache_comes_first_however_busy),
        YARD_TEST(spreading_comes_before_the_cache),
        YARD_TEST(a_directory_is_required_for_the_namespace_and_the_access),
        YARD_TEST(phi_writes_only_to_a_directory_that_is_declared_encrypted),
    };
    return cmocka_run_group_tests_name("fleet volumes", tests, nullptr, nullptr);
}
