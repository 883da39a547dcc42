/* Where instances with a writable root are placed, and what users learn about other nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/image_ref.h"
#include "common/hex.h"
#include "common/manifest/sizes.h"
#include "common/manifest/step_needs.h"
#include "proto/codec.h"
#include "proto/node_checks.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_PEERS = 100 };

#define WHY "the agent lacks root"

/* The node n1 has no writable root, and w->spec is a sandbox with an image. */
static int setup(void **state)
{
    static const uint8_t list[DIGEST_BYTES];
    static char ref[IMAGE_REF_BYTES];
    (void)world_setup(state);
    struct world *w = *state;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.writable_root_why = WHY});
    struct image_spec image = {.name = "debian",
                               .digest = {{1}},
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(list, sizeof list),
                               .workdir = ""};
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &image}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    image_ref_format(image.name, &image.digest, ref);
    w->spec.image = ref;
    w->spec.sandbox_max = 1;
    w->spec.sizes_omitted = SIZE_ROOT;
    return 0;
}

static void deploy_and_call(struct world *w)
{
    world_deploy(w, "f", 1);
    forget_lines(w);
    user_call(w, 1, 1, "f", "", 0);
}

static void expect_start(struct world *w, const char *line)
{
    assert_non_null(strstr(w->text, line));
    forget_lines(w);
}

static bool deploy_warns(struct world *w)
{
    struct function_spec spec = {.cpu_millis = 100};
    const struct command cmd = {.type = COMMAND_DEPLOY, .command_deploy = {.spec = &spec}};
    struct buffer encoded = {};
    char text[512];
    assert_true(status_is_ok(command_encode(&cmd, &encoded)) && 2 * encoded.size < sizeof text);
    hex_format(bytes_of(encoded.data, encoded.size), text);
    buffer_close(&encoded);
    const struct message m = {.type = MESSAGE_QUERY,
                              .request = 9,
                              .query = {.what = "function_fit", .name = "f", .after = text}};
    core_receive(w->core, w->now, 1, &m);
    const bool warns = strstr(w->records, "writable_root_why=n1: " WHY) != nullptr;
    expect_records(w, "fits=node");
    return warns;
}

static void the_default_prefers_a_capable_node(void **state)
{
    struct world *w = *state;
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.writable_root = true});
    deploy_and_call(w);
    expect_start(w, "a2 start i1 f\n");
    assert_false(deploy_warns(w));
}

static void a_burst_waits_for_the_capable_node(void **state)
{
    struct world *w = *state;
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.writable_root = true, .processors = 1});
    w->spec.memory_bytes = 100;
    w->spec.scale_min = w->spec.scale_max = 4;
    world_deploy(w, "f", 1);
    world_run(w, 100);
    assert_null(strstr(w->text, "a1 start"));
    expect_start(w, "a2 start i2 f\n");
}

static void the_default_runs_on_another_node_and_says_so(void **state)
{
    struct world *w = *state;
    deploy_and_call(w);
    expect_start(w, "a1 start i1 f\n");
    user_query(w, 7, "why", "f");
    expect_records(w, "the root is read-only on n1: " WHY);
    user_query(w, 8, "node", "n1");
    expect_records(w, "writable_root=false writable_root_why=" WHY);
    assert_true(deploy_warns(w));
}

static void the_key_waits_for_a_capable_node(void **state)
{
    struct world *w = *state;
    w->spec.root = "writable";
    deploy_and_call(w);
    expect(w, "");
    user_query(w, 7, "why", "f");
    expect_records(w, "enable writable roots there (" WHY ")");
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.writable_root = true});
    expect_start(w, "a2 start i1 f\n");
}

static void expect_offers(struct world *w, const char *space, const char *row)
{
    const struct message m = {.type = MESSAGE_QUERY,
                              .request = 9,
                              .query = {.what = "offers", .name = "", .space = space}};
    core_receive(w->core, w->now, 1, &m);
    expect_records(w, row);
}

static void offers_come_from_the_nodes_that_a_namespace_may_use(void **state)
{
    struct world *w = *state;
    expect_offers(w, "",
                  "writable_root=false gvisor=false python= architecture=x86-64 gateway= "
                  "gvisor_pending=false read_only_steps=true");
    agent_open(w, 2);
    agent_register(
        w, 2,
        &(struct node_register){.writable_root = true, .gvisor = "systrap", .python = "3.12"});
    expect_offers(w, "", "writable_root=true gvisor=true python=3.12 architecture=x86-64 gateway=");
    const struct command create = {.type = COMMAND_NAMESPACE_PUT,
                                   .by = "",
                                   .command_namespace_put = {.name = "lab", .owner = "one"}};
    const struct command reserve = {
        .type = COMMAND_SETTING,
        .by = "",
        .command_setting = {.key = "namespace.lab.nodes", .value = "n2"}};
    assert_int_equal(world_apply(w, &create).code, STATUS_OK);
    assert_int_equal(world_apply(w, &reserve).code, STATUS_OK);
    expect_offers(w, "default", "writable_root=false gvisor=false");
    expect_offers(w, "lab", "writable_root=true gvisor=true");
}

static void offers_tell_that_a_node_still_probes_gvisor(void **state)
{
    struct world *w = *state;
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.gvisor_why = NODE_CHECKS_GVISOR_PENDING});
    expect_offers(w, "", "gvisor_pending=true");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_default_prefers_a_capable_node, setup, world_teardown),
        cmocka_unit_test_setup_teardown(the_default_runs_on_another_node_and_says_so, setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(a_burst_waits_for_the_capable_node, setup, world_teardown),
        cmocka_unit_test_setup_teardown(offers_come_from_the_nodes_that_a_namespace_may_use, setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(offers_tell_that_a_node_still_probes_gvisor, setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(the_key_waits_for_a_capable_node, setup, world_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
