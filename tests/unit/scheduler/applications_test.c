/* One release for the functions of a manifest. front calls middle, which calls price. The agent
 * obeys by itself, and each invocation of a tree must run the version of the others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/nested.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/state/releases.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT = 101, STEP_MS = 50, FUNCTIONS = 3, PRICE = 2, RUNS_MAX = 1024, VERSIONS_MAX = 8 };

static const char *const names[FUNCTIONS] = {"front", "middle", "price"};
static const uint32_t steps[] = {100, 500};

/* An invocation that the agent runs. version 0: its tree has not met a function that changed. */
struct run {
    struct id128 id;
    unsigned version;
    bool asked, failed;
};

struct app {
    struct world *world;
    unsigned broken[FUNCTIONS];   /* the version whose starts fail */
    unsigned failing;             /* the version whose price fails */
    unsigned breaking;            /* the version whose price succeeds, but makes middle fail */
    unsigned without_price;       /* the version whose middle does not call price */
    bool same_front, same_middle; /* the function has one revision for all versions */
    bool front_apart;             /* front calls nothing, and always fails */
    bool no_trial;
    uint32_t callers, work_ms;
    uint64_t requests, mixed, failed, served[VERSIONS_MAX];
    struct run runs[RUNS_MAX];
    size_t runs_count;
};

static unsigned version_of(const struct digest *revision)
{
    return revision->v[0] / 10u;
}

static const struct catalog_function *function_of(const struct app *a, unsigned n)
{
    return catalog_function_find(core_catalog(a->world->core), names[n]);
}

static const struct state_release *record_of(const struct app *a)
{
    return &function_of(a, PRICE)->release->record;
}

static bool is_same(const struct app *a, unsigned n)
{
    return (n == 0 && a->same_front) || (n == 1 && a->same_middle);
}

static enum status_code deploy_one(struct app *a, unsigned n, unsigned version, size_t steps_count,
                                   bool hold)
{
    struct function_spec spec = a->world->spec;
    struct text callee = {names[n < PRICE ? n + 1 : 0]};
    struct release_step all[] = {{steps[0]}, {steps[1]}};
    spec.name = names[n];
    spec.calls = &callee;
    spec.calls_count = n < PRICE && !(n == 0 && a->front_apart);
    const unsigned revision = (is_same(a, n) ? 0 : version * 10) + n + 1;
    const struct command cmd = {.type = COMMAND_DEPLOY,
                                .by = "user/alice",
                                .time_ms = a->world->now.unix_ms,
                                .command_deploy = {.spec = &spec,
                                                   .revision = world_revision(revision),
                                                   .steps = all,
                                                   .steps_count = steps_count,
                                                   .hold = hold,
                                                   .application = version * 16 + steps_count,
                                                   .functions = n == 0 ? FUNCTIONS : 0,
                                                   .staged = steps_count == 0 && !a->no_trial}};
    return world_apply(a->world, &cmd).code;
}

static void deploy(struct app *a, unsigned version, size_t steps_count, bool hold)
{
    for (unsigned n = FUNCTIONS; n-- > 0;) {
        assert_int_equal(deploy_one(a, n, version, steps_count, hold), STATUS_OK);
    }
}

/* ---- The agent ---- */

static struct run *run_get(struct app *a, struct id128 id)
{
    for (size_t k = 0; k < RUNS_MAX; k++) {
        if (id_compare(a->runs[k].id, id) == 0) {
            return &a->runs[k];
        }
    }
    struct run *r = &a->runs[a->runs_count++ % RUNS_MAX];
    *r = (struct run){.id = id};
    return r;
}

static void receive(struct app *a, uint64_t peer, const struct message *m)
{
    struct world *w = a->world;
    forget_lines(w);
    w->instances.count = w->invocations.count = 0;
    if (message_caller(m) == nullptr || core_admit_nested(w->core, w->now, peer, m)) {
        core_receive(w->core, w->now, peer, m);
    }
}

static void instance_step(struct app *a, unsigned n, const struct instance *i)
{
    const bool fails = i->state == INSTANCE_STARTING && a->broken[n] == version_of(&i->side->id) &&
                       a->broken[n] != 0;
    struct instance_report r = {.instance = i->id,
                                .revision = i->side->id,
                                .function = names[n],
                                .state = i->state == INSTANCE_STARTING && !fails ? INSTANCE_READY
                                                                                 : INSTANCE_ENDED,
                                .concurrency = i->concurrency,
                                .message = fails ? "no database" : ""};
    receive(a, AGENT,
            &(struct message){
                .type = MESSAGE_INSTANCE_EVENT,
                .term = WORLD_TERM,
                .instance_event = {.report = &r, .code = fails ? STATUS_CRASHED : STATUS_OK}});
}

static void attempt_step(struct app *a, unsigned n, const struct attempt *t)
{
    struct run *r = run_get(a, t->id), *parent = n == 0 ? nullptr : run_get(a, attempt_parent(t));
    const unsigned own = version_of(&t->instance->side->id),
                   above = parent == nullptr ? 0 : parent->version;
    r->version = own != 0 ? own : above;
    if (a->world->now.mono_us - t->sent_us < a->work_ms * UINT64_C(1000)) {
        return;
    }
    if (n == 0 && a->front_apart) {
        r->asked = r->failed = true;
    }
    if (n < PRICE && !r->asked && (n == 0 || own == 0 || own != a->without_price)) {
        struct caller from = {.invocation = t->id, .instance = t->instance->id};
        r->asked = r->failed = true;
        receive(a, AGENT,
                &(struct message){
                    .type = MESSAGE_CALL,
                    .request = NESTED_REQUEST | ++a->requests,
                    .call = {.function = names[n + 1], .caller = &from, .caller_count = 1}});
    } else if (nested_parent_find(a->world->core, t->id, t->instance->id) == nullptr) {
        const bool fails = n == PRICE ? own == a->failing : r->failed;
        a->mixed += above != 0 && above != r->version;
        a->failed += n == 0 && fails;
        a->served[r->version] += n == 0 && !fails;
        if (parent != nullptr) {
            parent->failed = fails || (n == PRICE && own == a->breaking);
        }
        receive(a, AGENT,
                &(struct message){.type = MESSAGE_RESULT,
                                  .term = WORLD_TERM,
                                  .result = {.invocation = t->id,
                                             .attempt = t->attempt,
                                             .instance = t->instance->id,
                                             .code = fails ? STATUS_FAILED : STATUS_OK,
                                             .message = ""}});
    }
}

static void function_step(struct app *a, unsigned n)
{
    struct id128 instances[RUNS_MAX], attempts[RUNS_MAX];
    size_t instances_count = 0, attempts_count = 0;
    const struct function_state *f = function_state_find(a->world->core, names[n]);
    for (const struct instance *i = f == nullptr ? nullptr : f->instances; i != nullptr;
         i = i->next) {
        instances[instances_count] = i->id;
        instances_count += i->state != INSTANCE_READY;
        for (const struct attempt *t = i->attempts; t != nullptr; t = t->next) {
            attempts[attempts_count++] = t->id;
        }
    }
    for (size_t k = 0; k < instances_count; k++) {
        instance_step(a, n, instance_find(a->world->core, instances[k]));
    }
    for (size_t k = 0; k < attempts_count; k++) {
        attempt_step(a, n, attempt_find(a->world->core, attempts[k]));
    }
}

static void run(struct app *a, uint64_t ms)
{
    struct world *w = a->world;
    for (uint64_t passed = 0; passed < ms; passed += STEP_MS) {
        for (uint64_t n = function_state_find(w->core, "front")->calls.count; n < a->callers; n++) {
            receive(a, 1,
                    &(struct message){.type = MESSAGE_CALL,
                                      .request = ++a->requests,
                                      .call = {.function = "front"}});
        }
        for (unsigned n = 0; n < FUNCTIONS; n++) {
            function_step(a, n);
        }
        agent_heartbeat(w, 1, 0);
        world_tick(w, STEP_MS);
    }
    core_check(w->core);
}

static void run_to_end(struct app *a, enum release_state state)
{
    for (unsigned s = 0; s < 1200 && release_is_open(record_of(a)); s++) {
        run(a, 1000);
    }
    assert_int_equal(record_of(a)->state, state);
}

static void expect_version(const struct app *a, unsigned version)
{
    for (unsigned n = 0; n < FUNCTIONS; n++) {
        assert_null(catalog_canary(function_of(a, n)));
        assert_int_equal(version_of(&function_of(a, n)->current), is_same(a, n) ? 0 : version);
    }
}

static void admin(struct app *a, const char *action, const char *name, const char *key)
{
    forget_lines(a->world);
    user_admin(a->world, 1, action, name, key, "true");
    assert_non_null(strstr(a->world->text, "reply 1 OK"));
}

static int setup(void **state)
{
    struct app *a = mem_must(mem_zalloc(1, sizeof *a));
    void *world = nullptr;
    (void)world_setup_led(&world);
    struct world *w = a->world = world;
    w->unnamed = true;
    w->spec.memory_bytes = 1;
    w->spec.cpu_millis = 10;
    w->spec.concurrency = 8;
    w->spec.scale_max = 16;
    w->spec.queue_max = 1000;
    w->spec.idle_ms = w->spec.timeout_ms = 60000;
    a->callers = 30;
    a->work_ms = 100;
    deploy(a, 1, 0, false);
    run(a, 2000);
    *state = a;
    return 0;
}

static int teardown(void **state)
{
    struct app *a = *state;
    void *world = a->world;
    a->callers = a->work_ms = 0;
    run(a, 1000);
    forget_lines(a->world);
    a->world->instances.count = a->world->invocations.count = 0;
    mem_free(a);
    return world_teardown(&world);
}

/* ---- Canary releases ---- */

static void a_good_version_is_promoted_without_a_mixed_tree(void **state)
{
    struct app *a = *state;
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_DONE);
    run(a, 2000);
    expect_version(a, 2);
    assert_true(a->served[1] > 100 && a->served[2] > 100);
    assert_int_equal(a->mixed + a->failed, 0);
}

static void the_side_passes_through_a_function_that_has_not_changed(void **state)
{
    struct app *a = *state;
    a->same_middle = true;
    deploy(a, 1, 0, false);
    run(a, 2000);
    a_good_version_is_promoted_without_a_mixed_tree(state);
}

static void one_failing_function_rolls_all_back_within_ten_requests(void **state)
{
    struct app *a = *state;
    a->failing = 2;
    a->work_ms = 1000;
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_BACK);
    run(a, 5000);
    expect_version(a, 1);
    assert_in_range(a->failed, 3, 10);
    assert_int_equal(a->mixed, 0);
}

static const struct release_counts *price_results(const struct app *a)
{
    return &function_state_find(a->world->core, "price")->release->evidence.total;
}

static void only_price_changes(struct app *a)
{
    a->same_front = a->same_middle = true;
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_DONE);
    run(a, 2000);
}

static void a_callee_that_breaks_its_unchanged_caller_is_not_promoted(void **state)
{
    struct app *a = *state;
    only_price_changes(a);
    a->breaking = 3;
    a->callers = 1;
    deploy(a, 3, 2, false);
    for (int k = 0; k < 1000 && a->failed < 2; k++) {
        run(a, STEP_MS);
    }
    a->callers = 0; /* Two failures are too few for the comparison. */
    run(a, 200000);
    user_query(a->world, 1, "releases", "price");
    expect_records(a->world, "because 2 of 2 invocations failed on the canary revision");
    run_to_end(a, RELEASE_BACK);
    expect_version(a, 2);
}

static void a_release_waits_as_long_as_its_unchanged_caller_may_run(void **state)
{
    struct app *a = *state;
    a->world->spec.timeout_ms = 3600000;
    only_price_changes(a);
    a->world->spec.timeout_ms = 60000;
    a->breaking = 3;
    a->callers = 1;
    deploy(a, 3, 2, false);
    for (int k = 0; k < 1000 && a->failed == 0; k++) {
        run(a, STEP_MS);
    }
    a->callers = 0;
    run(a, 1200000);
    assert_int_equal(a->failed, 1);
    assert_int_equal(record_of(a)->state, RELEASE_SHIFTING);
    assert_int_equal(record_of(a)->ending, 0);
}

static void the_failures_of_a_function_that_runs_no_new_code_do_not_count(void **state)
{
    struct app *a = *state;
    a->same_front = a->same_middle = a->front_apart = true;
    deploy(a, 2, 0, false);
    run(a, 2000);
    deploy(a, 3, 2, false);
    run_to_end(a, RELEASE_DONE);
    assert_true(a->failed > 100);
}

static void a_version_of_which_one_function_was_rolled_back_gets_only_its_share(void **state)
{
    struct app *a = *state;
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_DONE);
    forget_lines(a->world);
    user_admin(a->world, 1, "function.rollback", "price", nullptr, nullptr);
    run(a, 2000);
    assert_int_equal(version_of(&function_of(a, PRICE)->current), 1);
    deploy(a, 2, 2, true);
    run(a, 10000);
    assert_true(price_results(a)->canary.results > 0);
    assert_true(price_results(a)->old.results > 5 * price_results(a)->canary.results);
}

static void a_version_that_is_deployed_again_gets_only_its_share(void **state)
{
    struct app *a = *state;
    only_price_changes(a);
    deploy(a, 3, 2, false);
    run_to_end(a, RELEASE_DONE);
    deploy(a, 2, 2, true);
    run(a, 10000);
    assert_true(price_results(a)->canary.results > 0);
    assert_true(price_results(a)->old.results > 5 * price_results(a)->canary.results);
}

static void a_deploy_during_a_rollback_is_judged_anew(void **state)
{
    struct app *a = *state;
    a->failing = 2;
    a->work_ms = 1000;
    deploy(a, 2, 2, false);
    for (int k = 0; k < 1000 && record_of(a)->ending == 0; k++) {
        run(a, STEP_MS);
    }
    assert_int_equal(record_of(a)->ending, RELEASE_BACK);
    a->failing = 0;
    a->work_ms = 100;
    deploy(a, 2, 2, false);
    user_query(a->world, 1, "releases", "front");
    expect_records(a->world, " reason= ");
    run_to_end(a, RELEASE_DONE);
    expect_version(a, 2);
}

static void a_callee_that_the_new_version_does_not_call_is_promoted_with_it(void **state)
{
    struct app *a = *state;
    a->without_price = 2;
    a->callers = 4;
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_DONE);
    expect_version(a, 2);
}

static void the_calls_of_an_unchanged_server_try_the_canary(void **state)
{
    struct app *a = *state;
    only_price_changes(a);
    a->callers = 0;
    deploy(a, 3, 2, true);
    run(a, 2000);
    struct caller alone = {.instance =
                               function_state_find(a->world->core, "middle")->instances->id};
    for (unsigned k = 0; k < 50; k++) {
        receive(
            a, AGENT,
            &(struct message){.type = MESSAGE_CALL,
                              .request = NESTED_REQUEST | ++a->requests,
                              .call = {.function = "price", .caller = &alone, .caller_count = 1}});
        run(a, 200);
    }
    assert_in_range(price_results(a)->canary.results, 3, 7);
}

/* A retried parent must not get the result that such a child has got from the other side. */
static void the_sides_differ_in_an_unchanged_function_that_calls_a_changed_one(void **state)
{
    struct app *a = *state;
    only_price_changes(a);
    deploy(a, 3, 2, true);
    const uint64_t key = release_key(catalog_canary(function_of(a, PRICE)));
    const struct release_tag canary = {key, true}, old = {key, false}, before = {};
    assert_true(release_trees_differ(a->world->core, function_of(a, 1), old, canary));
    assert_true(release_trees_differ(a->world->core, function_of(a, 1), before, canary));
    assert_false(release_trees_differ(a->world->core, function_of(a, 1), before, old));
}

static void user_ends(struct app *a, const char *action, const char *ending, enum release_state end)
{
    a->work_ms = 1000;
    deploy(a, 2, 2, true);
    run(a, 4500);
    admin(a, action, "price", nullptr);
    assert_string_equal(release_state_name(record_of(a)), ending);
    run_to_end(a, end);
    run(a, 5000);
    expect_version(a, end == RELEASE_DONE ? 2 : 1);
    assert_string_equal(record_of(a)->ended_by, "user/user1");
    assert_int_equal(a->mixed + a->failed, 0);
}

static void a_promotion_waits_for_the_old_trees(void **state)
{
    user_ends(*state, "release.promote", "promoting", RELEASE_DONE);
}

static void an_abort_waits_for_the_new_trees(void **state)
{
    user_ends(*state, "release.abort", "rolling_back", RELEASE_BACK);
}

static void the_trees_of_a_superseded_version_fail_rather_than_mix(void **state)
{
    struct app *a = *state;
    a->work_ms = 1000;
    deploy(a, 2, 2, true);
    for (int k = 0; k < 100 && function_state_find(a->world->core, "front")->canary->slots == 0;
         k++) {
        run(a, STEP_MS);
    }
    deploy(a, 3, 2, true);
    run(a, 5000);
    assert_true(a->failed > 0);
    assert_int_equal(a->mixed, 0);
}

static void a_canary_may_exceed_a_full_quota_by_one_instance(void **state)
{
    struct app *a = *state;
    a->callers = 1;
    a->world->spec.scale_max = 1;
    deploy(a, 2, 0, false);
    run(a, 3000);
    const struct command quota = {.type = COMMAND_SETTING,
                                  .by = "user/alice",
                                  .command_setting = {"namespace.default.memory", "3"}};
    assert_int_equal(world_apply(a->world, &quota).code, STATUS_OK);
    deploy(a, 3, 2, true);
    run(a, 3000);
    assert_int_equal(record_of(a)->state, RELEASE_SHIFTING);
    for (unsigned n = 0; n < FUNCTIONS; n++) {
        assert_int_equal(function_state_find(a->world->core, names[n])->instances_count, 2);
    }
}

/* ---- Plain deploys and rollbacks ---- */

static void no_function_switches_if_another_cannot_start(void **state)
{
    struct app *a = *state;
    a->broken[0] = 2;
    deploy(a, 2, 0, false);
    run_to_end(a, RELEASE_BACK);
    expect_version(a, 1);
    assert_non_null(strstr(function_of(a, PRICE)->release->record.reason, "in front, 3 starts"));
    assert_int_equal(a->mixed + a->failed + a->served[2], 0);
}

static void a_lack_of_capacity_does_not_stop_a_plain_deploy(void **state)
{
    struct app *a = *state;
    a->world->spec.memory_bytes = WORLD_MEMORY;
    a->callers = 0;
    deploy(a, 2, 0, false);
    run(a, 3000);
    expect_version(a, 2);
}

static void no_function_switches_if_one_fits_no_node(void **state)
{
    struct app *a = *state;
    a->world->spec.gpu_count = 1;
    deploy(a, 2, 0, false);
    run_to_end(a, RELEASE_BACK);
    expect_version(a, 1);
    assert_non_null(strstr(record_of(a)->reason, "no node can take an instance"));
}

static void on_a_full_cluster_a_broken_function_takes_the_others_back(void **state)
{
    struct app *a = *state;
    a->world->spec.memory_bytes = WORLD_MEMORY;
    a->callers = 0;
    a->broken[0] = 2;
    deploy(a, 2, 0, false);
    run_to_end(a, RELEASE_BACK);
    run(a, 60000);
    expect_version(a, 1);
}

/* One busy instance of each function of version 2 fills the node. */
static void have_busy_node(struct app *a)
{
    a->world->spec.memory_bytes = WORLD_MEMORY / 3 - 1;
    a->world->spec.startup_timeout_ms = 600000;
    a->callers = 0;
    deploy(a, 2, 0, false);
    run(a, 30000);
    a->callers = 4;
    run(a, 10000);
    expect_version(a, 2);
    a->failed = a->mixed = 0;
}

static void trials_on_a_full_cluster_end_under_steady_traffic(void **state)
{
    struct app *a = *state;
    have_busy_node(a);
    deploy(a, 3, 0, false);
    run(a, 60000);
    expect_version(a, 3);
    assert_true(a->served[3] > 0);
    assert_int_equal(a->failed, 0);
}

static void a_failed_deploy_on_a_busy_cluster_serves_nothing(void **state)
{
    struct app *a = *state;
    have_busy_node(a);
    a->broken[0] = 3;
    deploy(a, 3, 0, false);
    run(a, 60000);
    assert_int_equal(record_of(a)->state, RELEASE_BACK);
    const uint64_t served = a->served[2];
    run(a, 5000);
    assert_true(a->served[2] > served);
    assert_int_equal(a->mixed + a->failed + a->served[3], 0);
}

static void a_trial_gets_its_turn_beside_busy_functions_of_its_deploy(void **state)
{
    struct app *a = *state;
    a->front_apart = true;
    have_busy_node(a);
    a->world->spec.memory_bytes = WORLD_MEMORY;
    deploy(a, 3, 0, false);
    run(a, 60000);
    expect_version(a, 3);
}

static void functions_go_back_to_one_deploy_although_it_never_served(void **state)
{
    struct app *a = *state;
    a->callers = 0;
    run(a, 130000);
    admin(a, "node.cordon", "n1", nullptr);
    a->no_trial = true;
    for (unsigned version = 2; version <= 3; version++) {
        deploy(a, version, 0, false);
        run(a, 1000);
    }
    a->broken[0] = 3;
    a->callers = 1;
    admin(a, "node.uncordon", "n1", nullptr);
    run(a, 20000);
    expect_version(a, 2);
}

static void an_interrupted_deploy_switches_nothing(void **state)
{
    struct app *a = *state;
    a->callers = 1;
    assert_int_equal(deploy_one(a, PRICE, 2, 0, false), STATUS_OK);
    assert_int_equal(deploy_one(a, 1, 2, 0, false), STATUS_OK);
    run(a, 125000);
    assert_int_equal(deploy_one(a, 0, 2, 0, false), STATUS_CONFLICT);
    expect_version(a, 1);
    deploy(a, 2, 0, false);
    run_to_end(a, RELEASE_DONE);
    expect_version(a, 2);
}

static void each_rollback_undoes_one_deploy_of_the_application(void **state)
{
    struct app *a = *state;
    for (unsigned version = 2; version <= 3; version++) {
        deploy(a, version, 0, false);
        run(a, 2000);
    }
    admin(a, "function.rollback", "middle", "application");
    expect_version(a, 2);
    admin(a, "function.rollback", "front", "application");
    expect_version(a, 1);
}

static void a_rollback_leaves_what_the_last_deploy_has_not_changed(void **state)
{
    struct app *a = *state;
    deploy(a, 2, 0, false);
    run(a, 2000);
    a->same_middle = true;
    deploy(a, 3, 0, false);
    run(a, 2000);
    deploy(a, 4, 0, false);
    run(a, 2000);
    deploy(a, 3, 0, false);
    run(a, 2000);
    admin(a, "function.rollback", "front", "application");
    expect_version(a, 4);
}

static void a_rollback_beyond_what_the_history_knows_is_refused(void **state)
{
    struct app *a = *state;
    for (unsigned version = 2; version <= 4; version++) {
        a->same_middle = version != 3;
        deploy(a, version, 0, false);
        run(a, 2000);
    }
    admin(a, "function.rollback", "front", "application");
    forget_lines(a->world);
    user_admin(a->world, 1, "function.rollback", "front", "application", "true");
    assert_non_null(strstr(a->world->text, "CONFLICT an earlier revision of middle was deployed"));
    a->same_middle = false;
    expect_version(a, 3);
}

/* middle has the revisions A, B, A, C, A. Its history keeps only B, C, A. */
static void a_revision_that_returned_twice_also_ends_the_rollbacks(void **state)
{
    struct app *a = *state;
    for (unsigned version = 2; version <= 6; version++) {
        a->same_middle = version % 2 == 0;
        deploy(a, version, 0, false);
        run(a, 2000);
    }
    admin(a, "function.rollback", "front", "application");
    forget_lines(a->world);
    user_admin(a->world, 1, "function.rollback", "front", "application", "true");
    assert_non_null(strstr(a->world->text, "CONFLICT an earlier revision of middle was deployed"));
}

static void a_canary_that_was_tried_twice_does_not_prevent_a_rollback(void **state)
{
    struct app *a = *state;
    a->failing = 2;
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_BACK);
    deploy(a, 3, 0, false);
    run(a, 2000);
    deploy(a, 2, 2, false);
    run_to_end(a, RELEASE_BACK);
    admin(a, "function.rollback", "front", "application");
    expect_version(a, 1);
}

static void a_snapshot_keeps_a_release_that_is_ending(void **state)
{
    struct app *a = *state;
    struct world *w = a->world;
    struct buffer saved = {};
    a->work_ms = 1000;
    deploy(a, 2, 2, true);
    run(a, 2000);
    admin(a, "release.promote", "front", nullptr);
    const uint64_t digest = catalog_digest(core_catalog(w->core));
    world_follow(w, "127.0.0.1:2");
    world_snapshot(w, &saved);
    assert_int_equal(core_restore(w->core, w->now, bytes_of(saved.data, saved.size), nullptr).code,
                     STATUS_OK);
    buffer_close(&saved);
    assert_int_equal(catalog_digest(core_catalog(w->core)), digest);
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    a->callers = 0;
    run_to_end(a, RELEASE_DONE);
    expect_version(a, 2);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_good_version_is_promoted_without_a_mixed_tree),
        TEST(the_side_passes_through_a_function_that_has_not_changed),
        TEST(one_failing_function_rolls_all_back_within_ten_requests),
        TEST(a_callee_that_breaks_its_unchanged_caller_is_not_promoted),
        TEST(a_release_waits_as_long_as_its_unchanged_caller_may_run),
        TEST(the_failures_of_a_function_that_runs_no_new_code_do_not_count),
        TEST(a_version_of_which_one_function_was_rolled_back_gets_only_its_share),
        TEST(a_version_that_is_deployed_again_gets_only_its_share),
        TEST(a_deploy_during_a_rollback_is_judged_anew),
        TEST(a_callee_that_the_new_version_does_not_call_is_promoted_with_it),
        TEST(the_calls_of_an_unchanged_server_try_the_canary),
        TEST(the_sides_differ_in_an_unchanged_function_that_calls_a_changed_one),
        TEST(a_promotion_waits_for_the_old_trees),
        TEST(an_abort_waits_for_the_new_trees),
        TEST(the_trees_of_a_superseded_version_fail_rather_than_mix),
        TEST(a_canary_may_exceed_a_full_quota_by_one_instance),
        TEST(no_function_switches_if_another_cannot_start),
        TEST(a_lack_of_capacity_does_not_stop_a_plain_deploy),
        TEST(no_function_switches_if_one_fits_no_node),
        TEST(on_a_full_cluster_a_broken_function_takes_the_others_back),
        TEST(trials_on_a_full_cluster_end_under_steady_traffic),
        TEST(a_failed_deploy_on_a_busy_cluster_serves_nothing),
        TEST(a_trial_gets_its_turn_beside_busy_functions_of_its_deploy),
        TEST(functions_go_back_to_one_deploy_although_it_never_served),
        TEST(an_interrupted_deploy_switches_nothing),
        TEST(each_rollback_undoes_one_deploy_of_the_application),
        TEST(a_rollback_leaves_what_the_last_deploy_has_not_changed),
        TEST(a_rollback_beyond_what_the_history_knows_is_refused),
        TEST(a_revision_that_returned_twice_also_ends_the_rollbacks),
        TEST(a_canary_that_was_tried_twice_does_not_prevent_a_rollback),
        TEST(a_snapshot_keeps_a_release_that_is_ending),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
