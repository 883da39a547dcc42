/* How many machines the leader adds to pools, and what it says about that. */
#include "tests/unit/scheduler/pool_kit.h"

#include "common/function/image_ref.h"
#include "common/function/manifest_limits.h"
#include "common/hex.h"
#include "proto/codec.h"
#include "scheduler/core/health/trial_starts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/pools/pool_census.h"
#include "scheduler/core/pools/pool_sizing.h"
#include "scheduler/core/scaling/idle_cpu.h"
#include "scheduler/core/scaling/prefetch.h"

#include <stdcountof.h>

/* ---- How many ---- */

static void a_backlog_brings_machines_and_idle_instances_hold_none(void **)
{
    pool_create("cpu", "10");
    struct load *work =
        add((struct load){.name = "work", .cpu = 250, .ms = 8000, .idle_ms = LONG_MS});
    expect_steady("cpu", 0);
    work->backlog = 12;
    run(SETTLED_MS);
    assert_in_range(counts("cpu").serving, 3, 4);
    work->backlog = 0;
    expect_steady("cpu", 0);
}

static void short_calls_hold_their_machine(void **)
{
    pool_create("cpu", "10");
    add((struct load){.name = "api", .cpu = 250, .ms = 1, .call_every_ms = 7000});
    expect_steady("cpu", 1);
}

static void scaling_min_counts_in_full_although_it_is_idle(void **)
{
    pool_create("cpu", "10");
    const struct load *api = add((struct load){.name = "api", .cpu = 250, .min = 9});
    expect_steady("cpu", 3);
    assert_int_equal(workload_held(provider.load, api), 9);
}

static void a_buffer_counts(void **)
{
    pool_create("cpu", "10");
    provider.world->spec.scale_buffer = 4;
    add((struct load){.name = "api", .cpu = 250, .ms = LONG_MS, .backlog = 1});
    expect_steady("cpu", 2);
}

static void large_instances_need_a_machine_each_and_small_ones_fill_them(void **)
{
    pool_create("cpu", "10");
    add((struct load){.name = "large", .cpu = 750, .ms = LONG_MS, .backlog = 4});
    expect_steady("cpu", 4);
    add((struct load){.name = "small", .cpu = 250, .ms = LONG_MS, .backlog = 4});
    expect_steady("cpu", 4);
}

static void anti_affinity_needs_separate_machines(void **)
{
    struct text shunned = {"a"};
    pool_create("cpu", "10");
    provider.world->spec.anti_affinity = &shunned;
    provider.world->spec.anti_affinity_count = 1;
    add((struct load){.name = "a", .cpu = 10, .min = 3});
    add((struct load){.name = "b", .cpu = 10, .min = 5});
    expect_steady("cpu", 4);
}

static void limits_add_no_machine(void **)
{
    pool_create("cpu", "10");
    add((struct load){.name = "bounded", .cpu = 500, .max = 2, .ms = LONG_MS, .backlog = 20});
    expect_steady("cpu", 1);
    add((struct load){.name = "lab/quota", .cpu = 500, .ms = LONG_MS})->backlog = 20;
    workload_set(provider.load, "namespace.lab.cpu", "1");
    expect_steady("cpu", 2);
    add((struct load){.name = "shop/limited", .cpu = 500, .ms = LONG_MS})->backlog = 20;
    workload_set(provider.load, "namespace.shop.running", "2");
    expect_steady("cpu", 3);
    assert_int_equal(provider.added, 3);
    ask("alerts", "");
    assert_null(strstr(provider.world->records, "pool_at_max"));
}

static void a_backlog_beyond_a_quota_is_no_load(void **)
{
    pool_create("cpu", "30");
    add((struct load){.name = "lab/a", .cpu = 500, .max = 20, .ms = LONG_MS, .backlog = 20});
    workload_set(provider.load, "namespace.lab.cpu", "1");
    expect_steady("cpu", 1);
    add((struct load){.name = "lab/b", .cpu = 500, .max = 20, .ms = LONG_MS, .backlog = 20});
    expect_steady("cpu", 1);
    ask("why", "pool/cpu");
    expect_records(provider.world, "the load fills 1.00 machines");
}

static void work_that_fits_other_nodes_holds_no_machine(void **)
{
    pool_create("cpu", "10");
    struct load *work = add((struct load){.name = "work", .cpu = 250, .ms = 4000, .backlog = 4});
    expect_steady("cpu", 0);
    work->backlog = 8;
    run(SETTLED_MS);
    assert_true(counts("cpu").serving > 0);
    work->backlog = 1;
    run(4 * SETTLED_MS);
    expect_steady("cpu", 0);
}

static void a_rolling_update_of_a_full_pool_adds_no_machine(void **)
{
    pool_create("cpu", "10");
    const struct load *api = add((struct load){.name = "api", .cpu = 500, .min = 2});
    expect_steady("cpu", 1);
    workload_deploy(provider.load, api);
    expect_steady("cpu", 1);
    assert_int_equal(provider.added, 1);
}

static void a_revision_that_does_not_start_gets_one_machine(void **)
{
    pool_create("cpu", "10");
    struct load *work =
        add((struct load){.name = "work", .cpu = 1000, .broken = true, .backlog = 1});
    run(10000);
    work->backlog = 50;
    run(SETTLED_MS);
    assert_int_equal(provider.added, 1);
}

static void parents_that_lend_their_cpu_bring_no_machine(void **)
{
    pool_create("cpu", "1");
    struct load *parent = add((struct load){.name = "parent", .cpu = 500, .ms = LONG_MS});
    for (parent->backlog = 1; parent->backlog <= 8; parent->backlog++) {
        run(10000);
        struct instance *i = function_state_find(provider.world->core, "parent")->instances->prev;
        i->waiting = 1;
        idle_cpu_lend(provider.world->core, i);
    }
    parent->backlog = 8;
    pool_set("cpu", "max", "10");
    expect_steady("cpu", 1);
    const struct function_state *f = function_state_find(provider.world->core, "parent");
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        idle_cpu_take_back(provider.world->core, i);
    }
    world_run(provider.world, 1000);
    assert_int_equal(counts("cpu").all, 1);
    assert_int_equal(workload_held(provider.load, parent), 8);
}

static double load_after_a_while(void)
{
    const struct world *w = provider.world;
    run(20000);
    return pool_sizing_figures(w->core, w->now, catalog_pool_find(&w->core->catalog, "cpu")).load;
}

static void a_drain_does_not_turn_a_waiting_parent_into_load(void **)
{
    struct core *c = provider.world->core;
    pool_create("cpu", "3");
    add((struct load){.name = "parent", .cpu = 500, .ms = LONG_MS, .backlog = 1});
    run(10000);
    struct instance *i = function_state_find(c, "parent")->instances;
    i->waiting = 1;
    idle_cpu_lend(c, i);
    assert_float_equal(load_after_a_while(), 0, 0.01);
    user_admin(provider.world, 900, "node.drain", i->node->name, nullptr, nullptr);
    assert_float_equal(load_after_a_while(), 0, 0.01);
    assert_int_equal(i->node->mode, NODE_MODE_DRAINING);
    i->waiting = 0;
    idle_cpu_take_back(c, i);
    assert_float_equal(load_after_a_while(), 0.5, 0.01);
}

static void a_drain_does_not_turn_a_replaced_revision_into_load(void **)
{
    struct world *w = provider.world;
    pool_create("cpu", "3");
    add((struct load){.name = "work", .cpu = 500, .ms = LONG_MS, .backlog = 1});
    run(10000);
    const struct instance *i = function_state_find(w->core, "work")->instances;
    struct function_spec spec = i->function->current->spec;
    struct command deploy = {.type = COMMAND_DEPLOY,
                             .by = "user/user1",
                             .time_ms = w->now.unix_ms,
                             .command_deploy = {.spec = &spec, .revision = world_revision(200)}};
    assert_true(status_is_ok(world_apply(w, &deploy)));
    const double before = load_after_a_while();
    user_admin(w, 900, "node.drain", i->node->name, nullptr, nullptr);
    assert_float_equal(load_after_a_while(), before, 0.01);
    assert_int_equal(i->node->mode, NODE_MODE_DRAINING);
}

static void capacity_that_is_left_for_a_callee_is_not_the_parents(void **)
{
    pool_create("cpu", "10");
    add((struct load){.name = "child", .cpu = 10, .memory = 400});
    provider.world->spec.calls = &(struct text){"child"};
    provider.world->spec.calls_count = 1;
    const struct load *parent =
        add((struct load){.name = "parent", .cpu = 10, .memory = 400, .ms = LONG_MS, .backlog = 2});
    expect_steady("cpu", 2);
    assert_int_equal(workload_held(provider.load, parent), 2);
}

static void recurring_bursts_hold_their_machines_until_they_end(void **)
{
    pool_create("cpu", "10");
    pool_set("cpu", "idle", "auto");
    provider.boot_ms = 20000;
    struct load *work = add((struct load){.name = "work", .cpu = 500, .max = 4, .ms = 1000});
    unsigned added = 0;
    for (unsigned burst = 0; burst < 6; burst++) {
        added = burst == 3 ? provider.added : added;
        work->backlog = 200;
        run(40000);
        work->backlog = 0;
        run(240000);
    }
    assert_int_equal(provider.added, added);
    ask("why", "pool/cpu");
    expect_records(provider.world, "the load comes in bursts");
    run(600000);
    expect_steady("cpu", 0);
}

/* ---- Which pool ---- */

static void the_next_pool_takes_what_the_first_cannot(void **)
{
    pool_create("full", "10");
    pool_create("small", "2");
    pool_create("last", "10");
    add((struct load){
        .name = "work", .cpu = 1000, .min = 5, .max = 5, .ms = LONG_MS, .backlog = 5});
    expect_steady("last", 3);
    assert_int_equal(counts("small").serving, 2);
    assert_int_equal(provider.added, 5);
    ask("why", "pool/full");
    expect_records(provider.world, "it cannot add a machine: add failed (quota");
}

static void a_function_is_not_told_the_providers_words(void **)
{
    pool_create("full", "10");
    add((struct load){.name = "work", .cpu = 1000, .ms = LONG_MS, .backlog = 5});
    run(10000);
    ask("why", "work");
    expect_records(provider.world, "cannot add a machine: add failed; see skep why pool/full");
}

static void labels_choose_the_pool(void **)
{
    struct pair zone = {.key = "zone", .value = "b"};
    pool_create("a", "10");
    pool_create("b", "10");
    pool_set("a", "label", "zone=a");
    pool_set("b", "label", "zone=b");
    provider.world->spec.require = &zone;
    provider.world->spec.require_count = 1;
    add((struct load){.name = "api", .cpu = 100, .min = 1});
    expect_steady("b", 1);
    assert_int_equal(provider.added, 1);
}

static void a_pool_of_unknown_size_begins_with_one_machine(void **)
{
    pool_set("cpu", "max", "10");
    add((struct load){.name = "work", .cpu = 1000, .min = 3, .ms = LONG_MS, .backlog = 3});
    while (counts("cpu").serving == 0) {
        assert_true(provider.added <= 1 && provider.load->passed_ms < SETTLED_MS);
        run(POLL_MS);
    }
    expect_steady("cpu", 3);
}

/* ---- What users see ---- */

static void a_call_waits_for_the_boot_without_an_alert(void **)
{
    pool_create("cpu", "10");
    provider.boot_ms = 100000;
    struct load *api = add((struct load){.name = "api", .cpu = 100});
    provider.world->spec.timeout_ms = provider.world->spec.startup_timeout_ms = 1000;
    world_deploy(provider.world, "api", 99);
    run(1000);
    workload_call(provider.load, api);
    run(60000);
    ask("alerts", "");
    assert_null(strstr(provider.world->records, "api"));
    ask("function", "api");
    expect_records(provider.world, "start=waiting");
    expect_records(provider.world, "0 nodes; pool cpu is booting a machine");
    ask("why", "api");
    expect_records(provider.world, "see skep why pool/cpu kind=pool pool=cpu fits=not_now");
    assert_null(strstr(provider.world->records, "start an agent"));
    ask("why", "pool/cpu");
    expect_records(provider.world, "1 instance has no capacity, first of api; 1 invocation waits");
    expect_records(provider.world, "wants 1 (min 0, max 10) kind=pool_size machines=1 ready=0 "
                                   "booting=1 leaving=0 wanted=1");
    expect_records(provider.world, "kind=pool_demand busy=0 backlog=1 waiting=1 reserved=0");
    expect_records(provider.world, "boot_ms=60000 growth_milli=1000 load_milli=100");
    expect_records(provider.world, "api waits for a machine kind=pool_need needed=1 lacking=1");
    run(50000);
    assert_int_equal(api->done, 1);
    assert_int_equal(core_stats(provider.world->core).calls_ok, 1);
}

/* The functions that are added from now on have an image. */
static void image_use(void)
{
    static const uint8_t list[DIGEST_BYTES];
    static char ref[IMAGE_REF_BYTES];
    struct image_spec image = {.name = "root",
                               .digest = {{1}},
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(list, sizeof list),
                               .workdir = ""};
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &image}};
    assert_int_equal(world_apply(provider.world, &put).code, STATUS_OK);
    image_ref_format(image.name, &image.digest, ref);
    provider.world->spec.image = ref;
}

/* Counts the machines without an instance that were told to fetch the function's images. */
static unsigned spares_prepared_for(const char *function)
{
    unsigned count = 0;
    for (const struct node *n = provider.world->core->nodes; n != nullptr; n = n->hh.next) {
        const struct prefetch_order *o = n->instances == nullptr ? n->prefetches : nullptr;
        for (; o != nullptr; o = o->next) {
            count += o->is_for_spare && strcmp(o->function.text, function) == 0;
        }
    }
    return count;
}

static void a_spare_machine_fetches_the_function_that_the_pool_grew_for(void **)
{
    image_use();
    pool_create("cpu", "10");
    add((struct load){.name = "model", .cpu = 750, .min = 1});
    expect_steady("cpu", 1);
    add((struct load){.name = "later", .cpu = 100, .min = 1});
    pool_set("cpu", "min", "2");
    expect_steady("cpu", 2);
    assert_int_equal(spares_prepared_for("model"), 1);
    assert_int_equal(spares_prepared_for("later"), 0);
}

static void a_pool_that_grew_for_no_function_prepares_for_its_last_start(void **)
{
    image_use();
    pool_create("cpu", "10");
    pool_set("cpu", "min", "2");
    expect_steady("cpu", 2);
    add((struct load){.name = "model", .cpu = 750, .min = 1});
    run(SETTLED_MS);
    assert_int_equal(spares_prepared_for("model"), 1);
}

static void a_spare_machine_fetches_one_function_until_it_gets_an_instance(void **)
{
    image_use();
    pool_create("cpu", "10");
    pool_set("cpu", "min", "3");
    expect_steady("cpu", 3);
    add((struct load){.name = "model", .cpu = 750, .min = 1});
    run(2000);
    assert_int_equal(spares_prepared_for("model"), 2);
    add((struct load){.name = "later", .cpu = 750, .min = 1});
    run(2000);
    assert_int_equal(spares_prepared_for("model"), 1);
    assert_int_equal(spares_prepared_for("later"), 0);
    for (const struct node *n = provider.world->core->nodes; n != nullptr; n = n->hh.next) {
        assert_true(n->instances == nullptr || n->prefetches == nullptr);
    }
}

static void a_pool_grows_for_an_image_with_a_gpu(void **)
{
    static struct gpu_report gpu = {.uuid = "GPU-1", .model = "H100", .health = GPU_HEALTH_OK};
    static struct gpu_inventory all = {.state = GPU_STATE_OK, .gpus = &gpu, .gpus_count = 1};
    image_use();
    provider.world->spec.gpu_count = 1;
    provider.offer.gpu = &all;
    pool_create("gpu", "10");
    pool_set("gpu", "gpus", "1");
    const struct load *model = add((struct load){.name = "model", .cpu = 100, .min = 1});
    expect_steady("gpu", 1);
    assert_int_equal(model->starts, 1);
}

/* For an hour, the pool has at most a machine, its successor, and a machine that is leaving. */
static void expect_few_machines(const char *pool)
{
    const struct load *waiting = add((struct load){.name = "model", .cpu = 100, .min = 1});
    for (unsigned k = 0; k < 3600 * 1000 / POLL_MS; k++) {
        run(POLL_MS);
        assert_in_range(counts(pool).all, 0, 3);
    }
    assert_in_range(provider.added, 2, 7);
    assert_int_equal(waiting->starts, 0);
}

static void gpus_that_fail_on_each_machine_do_not_fill_the_pool(void **)
{
    static struct gpu_report gpu = {.uuid = "GPU-1", .model = "H100", .health = GPU_HEALTH_FAILED};
    static struct gpu_inventory all = {.state = GPU_STATE_OK, .gpus = &gpu, .gpus_count = 1};
    provider.world->spec.gpu_count = 1;
    provider.offer.gpu = &all;
    pool_create("gpu", "10");
    pool_set("gpu", "gpus", "1");
    expect_few_machines("gpu");
}

static void cells_that_fail_on_each_machine_do_not_fill_the_pool(void **)
{
    static struct gpu_inventory none = {.state = GPU_STATE_NONE};
    provider.offer.gpu = &none;
    provider.offer.no_cells = "no cell starts";
    pool_create("cpu", "10");
    expect_few_machines("cpu");
}

static void a_node_whose_cells_fail_is_no_capacity(void **)
{
    const struct message beat = {
        .type = MESSAGE_HEARTBEAT, .term = WORLD_TERM, .heartbeat.no_cells = "no cell starts"};
    agent_open(provider.world, 1);
    agent_register(provider.world, 1, &(struct node_register){.no_cells = beat.heartbeat.no_cells});
    provider.world->alive[1] = false;
    pool_create("cpu", "10");
    const struct load *api = add((struct load){.name = "api", .cpu = 100, .min = 1});
    for (unsigned k = 0; k < SETTLED_MS / POLL_MS && api->starts == 0; k++) {
        receive(101, &beat); /* The world gives n1 this peer number. */
        run(POLL_MS);
    }
    assert_int_equal(provider.added, 1);
    ask("node", "n1");
    expect_records(provider.world, "state=joining");
}

static void what_no_machine_takes_never_fits(void **)
{
    pool_create("cpu", "10");
    add((struct load){.name = "large", .cpu = 1500, .min = 1});
    expect_steady("cpu", 0);
    ask("alerts", "");
    expect_records(provider.world, "never_fits/large");
    expect_records(provider.world, "pool cpu has machines with only 1 of CPU");
    pool_set("cpu", "cpu", "2");
    run(1500);
    ask("alerts", "");
    assert_null(strstr(provider.world->records, "never_fits"));
}

static void fit_ask(const char *text)
{
    forget_lines(provider.world);
    receive(1, &(struct message){.type = MESSAGE_QUERY,
                                 .request = 1,
                                 .query = {.what = "function_fit", .name = "new", .after = text}});
}

static void fit_ask_of(struct function_spec spec)
{
    struct buffer encoded = {};
    char text[16 * WORD_BYTES];
    const struct command cmd = {.type = COMMAND_DEPLOY, .command_deploy = {.spec = &spec}};
    assert_true(status_is_ok(command_encode(&cmd, &encoded)) && 2 * encoded.size < sizeof text);
    hex_format(bytes_of(encoded.data, encoded.size), text);
    buffer_close(&encoded);
    fit_ask(text);
}

static void expect_fit(uint32_t cpu_millis, const char *answer)
{
    fit_ask_of((struct function_spec){.cpu_millis = cpu_millis});
    expect_records(provider.world, answer);
}

static void a_plan_learns_where_an_instance_would_fit(void **)
{
    expect_fit(2000, "fits=never pools= egress_default=");
    pool_create("cpu", "10");
    pool_set("cpu", "cpu", "2");
    run(1000);
    expect_fit(1000, "fits=node");
    expect_fit(2000, "fits=pool pools=pool cpu can add a machine");
    expect_fit(3000, "fits=never pools=pool cpu has machines with only 2 of CPU");
    const char *const bad[] = {"", "0", "zz", "ffff"};
    for (size_t k = 0; k < countof(bad); k++) {
        fit_ask(bad[k]);
        assert_non_null(strstr(provider.world->text, "INVALID"));
    }
    struct pair labels[MANIFEST_REQUIRE_MAX + 1];
    for (size_t k = 0; k <= MANIFEST_REQUIRE_MAX; k++) {
        labels[k] = (struct pair){.key = "a", .value = "b"};
    }
    fit_ask_of(
        (struct function_spec){.require = labels, .require_count = MANIFEST_REQUIRE_MAX + 1});
    assert_non_null(strstr(provider.world->text, "INVALID"));
}

static void a_pool_at_its_max_says_so(void **)
{
    pool_create("cpu", "1");
    add((struct load){.name = "work", .cpu = 1000, .ms = LONG_MS, .backlog = 3});
    expect_steady("cpu", 1);
    ask("why", "pool/cpu");
    expect_records(provider.world, "max leaves 2 instances without capacity");
    ask("why", "work");
    expect_records(provider.world, "pool cpu is at its max of 1");
    forget_lines(provider.world);
    ask("why", "pool/other");
    assert_non_null(strstr(provider.world->text, "NOT_FOUND"));
}

static void a_deploy_brings_the_machine_that_takes_its_snapshot(void **)
{
    pool_create("cpu", "10");
    run(1000);
    provider.world->spec.snapshot = "memory";
    const struct load *api = add((struct load){.name = "api", .cpu = 100});
    expect_steady("cpu", 0);
    assert_int_equal(api->starts, 1);
}

static void a_trial_instance_brings_no_machine(void **)
{
    pool_create("cpu", "10");
    run(1000);
    provider.world->spec.snapshot = "memory";
    add((struct load){.name = "api", .cpu = 100});
    trial_start_request(provider.world->core, "api",
                        &catalog_function_find(catalog(), "api")->current);
    run(SETTLED_MS);
    assert_int_equal(provider.added, 0);
}

static void the_trial_of_a_later_revision_brings_a_machine(void **)
{
    pool_create("cpu", "10");
    run(1000);
    provider.world->spec.startup_timeout_ms = 60000;
    const struct load *api = add((struct load){.name = "api", .cpu = 100});
    workload_deploy(provider.load, api);
    trial_start_request(provider.world->core, "api",
                        &catalog_function_find(catalog(), "api")->current);
    expect_steady("cpu", 0);
    assert_int_equal(provider.added, 1);
    assert_int_equal(api->starts, 1);
    assert_string_equal(trial_start_text(function_state_find(provider.world->core, "api")),
                        "passed");
}

static void a_census_of_many_functions_takes_several_rounds(void **)
{
    struct pool_census *census = mem_must(mem_zalloc(1, sizeof *census));
    struct world *w = provider.world;
    pool_create("cpu", "1000");
    w->spec.scale_min = 1;
    for (unsigned k = 0; k < 3000; k++) {
        char name[WORD_BYTES];
        (void)snprintf(name, sizeof name, "f%u", k);
        world_deploy(w, name, 1);
    }
    unsigned steps = 1;
    for (pool_census_begin(census, w->core, 0); pool_census_step(census, w->now) != CENSUS_DONE;) {
        assert_true(++steps < 100);
    }
    assert_true(steps > 1);
    assert_int_equal(census->plan.pools[0].machines, 300);
    pool_census_close(census);
    mem_free(census);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_backlog_brings_machines_and_idle_instances_hold_none),
        TEST(short_calls_hold_their_machine),
        TEST(scaling_min_counts_in_full_although_it_is_idle),
        TEST(a_buffer_counts),
        TEST(large_instances_need_a_machine_each_and_small_ones_fill_them),
        TEST(anti_affinity_needs_separate_machines),
        TEST(limits_add_no_machine),
        TEST(a_backlog_beyond_a_quota_is_no_load),
        WITH_NODE(work_that_fits_other_nodes_holds_no_machine),
        TEST(a_rolling_update_of_a_full_pool_adds_no_machine),
        TEST(a_revision_that_does_not_start_gets_one_machine),
        TEST(parents_that_lend_their_cpu_bring_no_machine),
        TEST(a_drain_does_not_turn_a_waiting_parent_into_load),
        TEST(a_drain_does_not_turn_a_replaced_revision_into_load),
        TEST(capacity_that_is_left_for_a_callee_is_not_the_parents),
        TEST(recurring_bursts_hold_their_machines_until_they_end),
        TEST(the_next_pool_takes_what_the_first_cannot),
        TEST(a_function_is_not_told_the_providers_words),
        WITH_NODE(labels_choose_the_pool),
        TEST(a_pool_of_unknown_size_begins_with_one_machine),
        TEST(a_call_waits_for_the_boot_without_an_alert),
        TEST(a_spare_machine_fetches_the_function_that_the_pool_grew_for),
        TEST(a_pool_that_grew_for_no_function_prepares_for_its_last_start),
        TEST(a_spare_machine_fetches_one_function_until_it_gets_an_instance),
        TEST(a_pool_grows_for_an_image_with_a_gpu),
        TEST(gpus_that_fail_on_each_machine_do_not_fill_the_pool),
        TEST(cells_that_fail_on_each_machine_do_not_fill_the_pool),
        TEST(a_node_whose_cells_fail_is_no_capacity),
        TEST(what_no_machine_takes_never_fits),
        WITH_NODE(a_plan_learns_where_an_instance_would_fit),
        TEST(a_pool_at_its_max_says_so),
        TEST(a_deploy_brings_the_machine_that_takes_its_snapshot),
        TEST(a_trial_instance_brings_no_machine),
        TEST(the_trial_of_a_later_revision_brings_a_machine),
        TEST(a_census_of_many_functions_takes_several_rounds),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
