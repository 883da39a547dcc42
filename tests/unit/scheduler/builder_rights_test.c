#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/step_needs.h"
#include "proto/builders.h"
#include "proto/holds.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/access/permits.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/step_builders.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/builder_sizes.h"
#include "tests/unit/scheduler/durable_kit.h"

#define STEP "skep.step-0123456789ab"

enum { AGENT = 101 };

static void report(struct world *w, const char *function, struct id128 holder)
{
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    r.function = function;
    r.hold = HOLD_EXEC;
    r.holder = holder;
    r.concurrency = 2;
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = &r}});
}

static void call(struct world *w, uint64_t user, const char *function)
{
    core_receive(w->core, w->now, user,
                 &(struct message){.type = MESSAGE_CALL,
                                   .request = 8,
                                   .call = {.function = function,
                                            .hold = invocation_n(w, 1),
                                            .instance = instance_n(w, 1)}});
}

/* User 1 holds instance 1. */
static struct world *held(void **state, enum builder_kind kind)
{
    struct world *w = *state;
    w->alive[1] = true;
    w->spec.builder = kind;
    world_deploy(w, builder_name(kind), 1);
    user_spawn(w, 1, 7, &(struct spawn){.function = builder_name(kind), .hold = HOLD_EXEC});
    world_run(w, 100);
    report(w, builder_name(kind), (struct id128){});
    report(w, builder_name(kind), invocation_n(w, 1));
    return w;
}

static bool has_owner(struct world *w, uint64_t agent)
{
    return builder_owner_find(w->core, w->now, agent, instance_n(w, 1)) != nullptr;
}

static void a_builder_acts_only_while_its_owner_calls(void **state)
{
    struct world *w = held(state, BUILDER_DEPLOY);
    assert_false(has_owner(w, AGENT));
    call(w, 2, "skep.deploy");
    assert_false(has_owner(w, AGENT));
    call(w, 1, "skep.deploy");
    assert_true(has_owner(w, AGENT));
    assert_false(has_owner(w, AGENT + 1));
    w->now.mono_us += UINT64_C(89) * 1000000;
    assert_true(has_owner(w, AGENT));
    w->now.mono_us += UINT64_C(1) * 1000000;
    assert_false(has_owner(w, AGENT));
}

static void an_installer_acts_for_nobody(void **state)
{
    struct world *w = held(state, BUILDER_INSTALL);
    forget_lines(w);
    call(w, 1, "skep.install");
    assert_non_null(strstr(w->text, "a1 invoke"));
    assert_false(has_owner(w, AGENT));
}

static void builders_accept_only_holds(void **state)
{
    struct world *w = held(state, BUILDER_DEPLOY);
    for (unsigned kind = BUILDER_DEPLOY; kind < BUILDER_KINDS; kind++) {
        const char *name = kind == BUILDER_STEP ? STEP : builder_name(kind);
        w->spec.builder = kind;
        world_deploy(w, name, 1);
        const struct message work[] = {
            {.type = MESSAGE_CALL, .request = 8, .call = {.function = name}},
            {.type = MESSAGE_SPAWN, .request = 9, .spawn = {.function = name, .key = ""}},
        };
        for (size_t i = 0; i < countof(work); i++) {
            forget_lines(w);
            core_receive(w->core, w->now, 1, &work[i]);
            assert_non_null(strstr(w->text, "is a builder"));
        }
        assert_int_equal(permits_judge(w->core, w->now, peer_find(w->core, 1), name).valid_ms, 0);
    }
}

static void a_builder_sends_only_what_a_deploy_in_its_namespace_needs(void **state)
{
    struct world *w = held(state, BUILDER_BUILD);
    struct function_spec own = {.name = "cart"}, other = {.name = "shop/cart"};
    struct image_spec layer = {.space = "default", .name = "packages.python"};
    struct image_spec image = {.space = "default", .name = "base"};
    const struct message allowed[] = {
        {.type = MESSAGE_DEPLOY, .deploy.spec = &own},
        {.type = MESSAGE_IMAGE_PUT, .image_put.spec = &layer},
        {.type = MESSAGE_QUERY, .query.what = "function"},
        {.type = MESSAGE_SPAWN, .spawn = {.function = STEP, .hold = HOLD_EXEC}},
        {.type = MESSAGE_HOLD_SAVE, .hold_save.function = STEP},
        {.type = MESSAGE_SPAWN, .spawn = {.function = "skep.install", .hold = HOLD_EXEC}},
    };
    const struct message denied[] = {
        {.type = MESSAGE_DEPLOY, .deploy.spec = &other},
        {.type = MESSAGE_IMAGE_PUT, .image_put.spec = &image},
        {.type = MESSAGE_QUERY, .query.what = "tokens"},
        {.type = MESSAGE_SPAWN, .spawn = {.function = "cart", .hold = HOLD_EXEC}},
        {.type = MESSAGE_SPAWN, .spawn = {.function = "shop/skep.install", .hold = HOLD_EXEC}},
        {.type = MESSAGE_CALL, .call.function = "skep.install"},
        {.type = MESSAGE_ADMIN, .admin = {.action = "token.create", .name = "skep.install"}},
        {.type = MESSAGE_ADMIN, .admin = {.action = BUILDER_ACTION, .name = "skep.build"}},
        {.type = MESSAGE_SECRET_PUT},
        {.type = MESSAGE_HOLD_SAVE, .hold_save.function = "shop/" STEP},
        {.type = MESSAGE_HOLD_SAVE, .hold_save.function = "cart"},
    };
    for (size_t i = 0; i < countof(allowed); i++) {
        assert_int_equal(
            builder_request_check(w->core, instance_n(w, 1), &allowed[i], nullptr).code, STATUS_OK);
    }
    for (size_t i = 0; i < countof(denied); i++) {
        assert_int_equal(builder_request_check(w->core, instance_n(w, 1), &denied[i], nullptr).code,
                         STATUS_DENIED);
    }
}

static void a_builders_disk_grows(void **state)
{
    struct world *w = held(state, BUILDER_BUILD);
    const struct function_spec builder = {.name = "skep.build"};
    assert_true(builder_sizes_choose(w->core, w->now, &builder).grows);
}

static void a_step_grows_with_its_node_but_not_under_a_quota(void **state)
{
    struct world *w = held(state, BUILDER_BUILD);
    const struct function_spec builder = {.name = STEP, .builder = BUILDER_STEP};
    struct node *n = node_find(w->core, "n1");
    n->writable_root = true;
    n->cpu_millis = 64000;
    n->memory_bytes = UINT64_C(2) << 30;
    assert_int_equal(builder_sizes_choose(w->core, w->now, &builder).step_cpus, 2);
    n->memory_bytes = UINT64_C(256) << 30;
    assert_int_equal(builder_sizes_choose(w->core, w->now, &builder).step_cpus, 64);
    const struct command quota = {
        .type = COMMAND_SETTING,
        .by = "",
        .command_setting = {.key = "namespace.default.memory", .value = "2Gi"}};
    assert_int_equal(world_apply(w, &quota).code, STATUS_OK);
    const struct builder_sizes sizes = builder_sizes_choose(w->core, w->now, &builder);
    assert_int_equal(sizes.step_cpus, 0);
    assert_int_equal(sizes.memory_limit_bytes, 512 << 20);
}

static void steps_are_refused_where_no_node_has_a_writable_root(void **state)
{
    struct world *w = held(state, BUILDER_BUILD);
    const struct function_spec builder = {.name = STEP, .builder = BUILDER_STEP};
    struct errmsg msg;
    node_find(w->core, "n1")->writable_root = false;
    assert_int_equal(builder_root_check(w->core, w->now, &builder, &msg).code, STATUS_UNSUPPORTED);
    assert_non_null(strstr(msg.text, "Run an agent as root"));
    node_find(w->core, "n1")->writable_root = true;
    assert_int_equal(builder_root_check(w->core, w->now, &builder, &msg).code, STATUS_OK);
}

static void only_an_idle_builder_of_steps_is_deleted(void **state)
{
    static const char busy[] = "skep.step-000000000000";
    struct world *w = held(state, BUILDER_BUILD);
    world_deploy(w, "skep.build-m", 1);
    w->spec.builder = BUILDER_STEP;
    world_deploy(w, STEP, 1);
    world_deploy(w, busy, 1);
    user_spawn(w, 1, 9, &(struct spawn){.function = busy, .hold = HOLD_EXEC});
    world_run(w, STEP_BUILDERS_PERIOD_MS - 100);
    assert_int_equal(builder_of_function(w->core, STEP), BUILDER_STEP);
    world_run(w, STEP_BUILDERS_PERIOD_MS + 200);
    assert_int_equal(builder_of_function(w->core, STEP), BUILDER_NONE);
    assert_int_equal(builder_of_function(w->core, busy), BUILDER_STEP);
    assert_int_equal(builder_of_function(w->core, "skep.build-m"), BUILDER_BUILD);
}

static void the_waiting_step_of_a_killed_deploy_ends(void **state)
{
    struct world *w = held(state, BUILDER_BUILD);
    w->spec.builder = BUILDER_STEP;
    w->spec.gpu_count = 64;
    world_deploy(w, STEP, 1);
    user_spawn(w, 1, 9, &(struct spawn){.function = STEP, .hold = HOLD_EXEC});
    world_tick(w, STEP_WAIT_MS);
    world_run(w, UINT64_C(3) * STEP_BUILDERS_PERIOD_MS);
    assert_int_equal(builder_of_function(w->core, STEP), BUILDER_STEP);
    world_tick(w, 60000);
    world_run(w, UINT64_C(3) * STEP_BUILDERS_PERIOD_MS);
    assert_int_equal(builder_of_function(w->core, STEP), BUILDER_NONE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_builder_acts_only_while_its_owner_calls),
        TEST(steps_are_refused_where_no_node_has_a_writable_root),
        TEST(only_an_idle_builder_of_steps_is_deleted),
        TEST(the_waiting_step_of_a_killed_deploy_ends),
        TEST(builders_accept_only_holds),
        TEST(an_installer_acts_for_nobody),
        TEST(a_step_grows_with_its_node_but_not_under_a_quota),
        TEST(a_builders_disk_grows),
        TEST(a_builder_sends_only_what_a_deploy_in_its_namespace_needs),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
