/* A rollout on a full cluster stops an old instance only once its node has the new images. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/store/image_map.h"
#include "proto/prefetch.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { NODES = 2, AGENT_PEERS = 100, OLD = 9, MIB = 1 << 20, STEP_MS = 50 };

#define EVICTED(node, instance) "a" #node " stop i" #instance " evicted for the new revision\n"

/* What each agent reports in its heartbeats. A state of 0 is no report. */
static struct prefetch_report reports[NODES + 1];
static uint64_t step_bytes; /* by which a fetch advances in STEP_MS */
static unsigned nodes;

static void run(struct world *w, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += STEP_MS) {
        for (unsigned n = 1; n <= nodes; n++) {
            reports[n].fetched_bytes += step_bytes;
            const struct message m = {.type = MESSAGE_HEARTBEAT,
                                      .heartbeat = {.prefetches = &reports[n],
                                                    .prefetches_count = reports[n].state != 0}};
            core_receive(w->core, w->now, AGENT_PEERS + n, &m);
        }
        world_tick(w, STEP_MS);
    }
}

static void report(unsigned node, unsigned revision, enum prefetch_state state)
{
    reports[node] = (struct prefetch_report){.revision = world_revision(revision),
                                             .function = "f",
                                             .state = state,
                                             .fetch_bytes = UINT64_C(102400) * MIB,
                                             .fetch_source = "n7",
                                             .message = "the disk is full"};
}

static void expect_line(struct world *w, const char *line)
{
    w->text[w->size] = '\0';
    if (strstr(w->text, line) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", line, w->text);
    }
}

static void expect_no_stop(struct world *w)
{
    w->text[w->size] = '\0';
    assert_null(strstr(w->text, " stop "));
    forget_lines(w);
}

static void ask(struct world *w, const char *what, const char *text)
{
    user_query(w, 99, what, "f");
    forget_lines(w);
    expect_records(w, text);
}

/* Gives the spec an image that only this revision has. */
static void image_put(struct world *w, unsigned revision)
{
    static const uint8_t list[DIGEST_BYTES];
    static char ref[IMAGE_REF_BYTES];
    struct image_spec image = {.name = "root",
                               .digest = world_revision(revision),
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(list, sizeof list),
                               .workdir = ""};
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &image}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    image_ref_format(image.name, &image.digest, ref);
    w->spec.image = ref;
}

static void deploy(struct world *w, unsigned revision)
{
    image_put(w, revision);
    world_deploy(w, "f", revision);
}

/* Instance N of revision OLD fills node N. */
static void have_full(struct world *w, unsigned count)
{
    memset(reports, 0, sizeof reports);
    step_bytes = 5 * MIB;
    nodes = count;
    w->spec.memory_bytes = WORLD_MEMORY;
    for (unsigned n = 1; n <= count; n++) {
        if (n == 1) {
            agent_close(w, n); /* It has registered without an address. */
        }
        agent_open(w, n);
        agent_register(w, n, &(struct node_register){.address = "127.0.0.1:1"});
    }
    w->spec.scale_min = w->spec.scale_max = count;
    deploy(w, OLD);
    run(w, STEP_MS);
    for (unsigned n = 1; n <= count; n++) {
        agent_ready(w, n, n);
    }
    run(w, STEP_MS);
    forget_lines(w);
}

/* Node n1 fetches revision 2. */
static void have_fetching(struct world *w)
{
    have_full(w, 1);
    deploy(w, 2);
    run(w, STEP_MS);
    expect(w, "a1 prefetch f r2 images=1\n");
    report(1, 2, PREFETCH_FETCHING);
    run(w, 5000);
    expect(w, "");
}

static void the_old_instance_serves_until_its_node_has_the_images(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    run(w, 295000);
    expect_line(w, "a1 prefetch f r2 renew\n");
    expect_no_stop(w);
    user_call(w, 1, 1, "f", "a", 0);
    expect(w, "a1 invoke v1.1 i1 a\n");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    reports[1].state = PREFETCH_DONE;
    run(w, 2 * STEP_MS);
    expect_line(w, EVICTED(1, 1));
    run(w, 1000);
    agent_ended(w, 1, 1, STATUS_OK, "");
    run(w, 1000);
    expect_line(w, "a1 start i2 f\n");
    assert_null(strstr(w->text, "release"));
    forget_lines(w);
    agent_ready(w, 1, 2);
    run(w, 1000);
    expect(w, "a1 prefetch f r2 release\n");
}

static void a_long_fetch_is_shown_and_is_no_lack_of_capacity(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    run(w, 595000);
    ask(w, "why",
        "an old instance keeps serving while n1 fetches the new revision: 60000 of 102400 MiB from "
        "n7 at 100 MiB/s, 7 min left");
    expect_records(w, "Deploys: f keeps an old instance serving until n1 has fetched");
    ask(w, "function", "start=starting start_why=an old instance keeps serving while n1");
    expect_records(w, "fetch_node=n1 fetch_ahead=true fetch_source=n7 fetch_bytes=107374182400 "
                      "fetched_bytes=62914560000 fetch_bytes_per_second=104857600 "
                      "fetch_left_ms=424000");
    expect_records(w, "rollout=running");
    user_query(w, 99, "alerts", "");
    assert_null(strstr(w->records, "no_room"));
}

static void all_nodes_fetch_in_a_chain_and_the_first_to_finish_is_replaced_first(void **state)
{
    struct world *w = *state;
    have_full(w, 2);
    deploy(w, 2);
    run(w, STEP_MS);
    expect(w, "a1 prefetch f r2 images=1\na2 prefetch f r2 images=1 from n1\n");
    report(1, 2, PREFETCH_FETCHING);
    report(2, 2, PREFETCH_DONE);
    run(w, 1000);
    expect(w, EVICTED(2, 2));
    agent_ended(w, 2, 2, STATUS_OK, "");
    agent_ready(w, 2, 3);
    run(w, 30000);
    expect_no_stop(w);
    ask(w, "function", "fetch_node=n1");
    expect_records(w, "rollout=running");
    reports[1].state = PREFETCH_DONE;
    run(w, 1000);
    expect_line(w, EVICTED(1, 1));
}

static void a_failed_fetch_ends_the_wait(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    reports[1].state = PREFETCH_FAILED;
    run(w, 1000);
    expect(w, "a1 prefetch f r2 release\n" EVICTED(1, 1));
    ask(w, "why", "n1 cannot fetch the revision before an instance starts: the disk is full");
}

static void a_stalled_fetch_ends_the_wait(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    step_bytes = 0;
    run(w, 59000);
    expect_no_stop(w);
    run(w, 2000);
    expect_line(w, EVICTED(1, 1));
    ask(w, "why", "the fetch has stalled");
}

static void an_agent_that_never_reports_ends_the_wait(void **state)
{
    struct world *w = *state;
    have_full(w, 1);
    deploy(w, 2);
    run(w, 59000);
    expect_no_stop(w);
    run(w, 2000);
    expect_line(w, EVICTED(1, 1));
}

static void free_capacity_needs_no_order(void **state)
{
    struct world *w = *state;
    have_full(w, 1);
    agent_up(w, 2);
    deploy(w, 2);
    run(w, 1000);
    expect(w, "a2 start i2 f\n");
}

static void old_instance_register(struct world *w, uint64_t boot)
{
    struct instance_report old = report_n(w, 1, INSTANCE_READY);
    old.revision = world_revision(OLD);
    old.memory_bytes = WORLD_MEMORY;
    agent_register(w, 1,
                   &(struct node_register){.boot = boot, .instances = &old, .instances_count = 1});
}

static void a_new_leader_orders_again_and_waits(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    old_instance_register(w, 1);
    run(w, 90000);
    expect_line(w, "a1 prefetch f r2 images=1\n");
    expect_no_stop(w);
    reports[1].state = PREFETCH_DONE;
    run(w, 1000);
    expect_line(w, EVICTED(1, 1));
}

static void a_restarted_agent_gets_the_order_again(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    agent_close(w, 1);
    for (unsigned k = 0; k < 50; k++) {
        world_tick(w, STEP_MS);
    }
    ask(w, "function", "start=starting");
    agent_open(w, 1);
    old_instance_register(w, 2);
    expect_no_stop(w);
    reports[1].state = 0;
    run(w, 1000);
    expect(w, "a1 prefetch f r2 images=1\n");
    report(1, 2, PREFETCH_FETCHING);
    run(w, 90000);
    expect_no_stop(w);
}

static void a_later_deploy_replaces_the_order(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    deploy(w, 3);
    reports[1].state = PREFETCH_DONE;
    run(w, 1000);
    expect(w, "a1 prefetch f r2 release\na1 prefetch f r3 images=1\n");
    report(1, 3, PREFETCH_DONE);
    run(w, 1000);
    expect(w, EVICTED(1, 1));
}

static void a_return_to_the_old_revision_releases_the_images(void **state)
{
    struct world *w = *state;
    have_fetching(w);
    deploy(w, OLD);
    run(w, 90000);
    expect(w, "a1 prefetch f r2 release\n");
}

static void a_canary_release_outwaits_a_long_fetch(void **state)
{
    struct world *w = *state;
    have_full(w, 2);
    image_put(w, 2);
    struct release_step step = {.weight = 500};
    const struct command release = {
        .type = COMMAND_DEPLOY,
        .time_ms = w->now.unix_ms,
        .command_deploy = {
            .spec = &w->spec, .revision = world_revision(2), .steps = &step, .steps_count = 1}};
    assert_int_equal(world_apply(w, &release).code, STATUS_OK);
    report(1, 2, PREFETCH_FETCHING);
    report(2, 2, PREFETCH_FETCHING);
    run(w, 900000);
    expect_no_stop(w);
    ask(w, "releases",
        "an instance of the canary revision (an old instance keeps serving while n1");
    reports[2].state = PREFETCH_DONE;
    run(w, 1000);
    expect_line(w, "a2 stop i2 evicted for the canary revision\n");
}

static void images_are_held_for_a_bounded_time(void **state)
{
    struct world *w = *state;
    w->spec.startup_timeout_ms = 3600000;
    have_fetching(w);
    reports[1].state = PREFETCH_DONE;
    run(w, 1000);
    agent_ended(w, 1, 1, STATUS_OK, "");
    run(w, 15 * 60 * 1000);
    expect_line(w, "a1 prefetch f r2 release\n");
    forget_lines(w);
    run(w, 60000);
    expect(w, "");
}

/* Reports for so long that instance 2 on n2 is fetching. */
static void start_fetch(struct world *w, uint64_t seconds)
{
    struct instance_report r = report_n(w, 2, INSTANCE_STARTING);
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    r.revision = world_revision(OLD);
    r.fetch_bytes = UINT64_C(102400) * MIB;
    for (uint64_t k = 0; k < seconds; k++) {
        r.fetched_bytes += MIB;
        core_receive(w->core, w->now, AGENT_PEERS + 2, &m);
        run(w, 1000);
    }
}

static void a_drain_outwaits_the_fetch_of_the_replacement(void **state)
{
    struct world *w = *state;
    have_full(w, 1);
    agent_up(w, 2);
    nodes = 2;
    user_admin(w, 7, "node.drain", "n1", nullptr, nullptr);
    run(w, 1000);
    expect_line(w, "a2 start i2 f");
    start_fetch(w, w->spec.startup_timeout_ms / 1000 + 300);
    expect_no_stop(w);
    agent_ready(w, 2, 2);
    run(w, 1000);
    expect_line(w, "a1 stop i1 the node is draining\n");
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(the_old_instance_serves_until_its_node_has_the_images),
        LED(a_long_fetch_is_shown_and_is_no_lack_of_capacity),
        LED(all_nodes_fetch_in_a_chain_and_the_first_to_finish_is_replaced_first),
        LED(a_failed_fetch_ends_the_wait),
        LED(a_stalled_fetch_ends_the_wait),
        LED(an_agent_that_never_reports_ends_the_wait),
        LED(free_capacity_needs_no_order),
        LED(a_new_leader_orders_again_and_waits),
        LED(a_restarted_agent_gets_the_order_again),
        LED(a_later_deploy_replaces_the_order),
        LED(a_return_to_the_old_revision_releases_the_images),
        LED(a_canary_release_outwaits_a_long_fetch),
        LED(images_are_held_for_a_bounded_time),
        LED(a_drain_outwaits_the_fetch_of_the_replacement),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
