/* Placement keeps an image from the agents that are too old for its form. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/image_ref.h"
#include "common/store/digest.h"
#include "common/store/image_name.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static void first_node_cordon(struct world *w)
{
    user_admin(w, 50, "node.cordon", "n1", NULL, NULL);
    expect(w, "u1 reply 50 OK\n");
}

static void a_stack_of_layers_waits_for_an_agent_that_knows_stacks(void **state)
{
    struct world *w = *state;
    static const uint8_t list[DIGEST_BYTES];
    static char ref[IMAGE_REF_BYTES];
    static struct pair layer = {.key = "python.torch", .value = ref};
    struct image_spec image = {.name = "packages.python",
                               .space = "default",
                               .digest = {{1}},
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(list, sizeof list),
                               .workdir = ""};
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &image}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    image_ref_format(image.name, &image.digest, ref);
    w->spec.layers = &layer;
    w->spec.layers_count = 1;
    world_deploy(w, "p", 2);
    first_node_cordon(w);
    agent_open(w, 2);
    core_agent_speaks(w->core, 102, LAYER_STACKS_VERSION - 1);
    agent_register_empty(w, 2);
    forget_lines(w);
    user_call(w, 1, 1, "p", "", 0);
    expect(w, "");
    user_query(w, 7, "why", "p");
    expect_records(w, "1 with an agent that is too old");
    agent_open(w, 3);
    core_agent_speaks(w->core, 103, LAYER_STACKS_VERSION);
    agent_register_empty(w, 3);
    assert_non_null(strstr(w->text, "a3 start i1 p\n"));
    forget_lines(w);
}

/* Of two agents, only that of this version starts a function with the image. */
static void image_needs_agent(struct world *w, struct image_spec *image, uint32_t version)
{
    enum { AGENT_PEERS = 100 };
    char ref[IMAGE_REF_BYTES];
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = image}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    image_ref_format(image->name, &image->digest, ref);
    w->spec.image = ref;
    world_deploy(w, "p", 2);
    first_node_cordon(w);
    for (unsigned n = 2; n <= 3; n++) {
        agent_open(w, n);
        core_agent_speaks(w->core, AGENT_PEERS + n, version + n - 3);
        forget_lines(w);
        agent_register_empty(w, n);
        if (n == 2) {
            user_call(w, 1, 1, "p", "", 0);
            assert_null(strstr(w->text, "start"));
        }
    }
    assert_non_null(strstr(w->text, "a3 start i1 p\n"));
    forget_lines(w);
}

static void content_defined_chunks_need_an_agent_of_version_9(void **state)
{
    static const uint8_t list[DIGEST_BYTES];
    struct image_spec image = {.name = "root",
                               .digest = {{1}},
                               .bytes = 1,
                               .lists = bytes_of(list, sizeof list),
                               .content_lists = bytes_of(list, sizeof list),
                               .content_chunks = 1,
                               .workdir = ""};
    image_needs_agent(*state, &image, 9);
}

static void a_digest_of_lists_needs_an_agent_of_version_21(void **state)
{
    struct image_chunk only = {.size = 1};
    const struct image_map map = {1, true, &only, 1};
    struct buffer list = {0};
    struct digest list_digest = {{0}};
    struct image_spec image = {.name = "root",
                               .bytes = 1,
                               .content_lists = bytes_of(&list_digest, sizeof list_digest),
                               .content_chunks = 1,
                               .workdir = ""};
    assert_int_equal(image_map_list(&map, 0, &list).code, STATUS_OK);
    assert_int_equal(digest_of(&(struct bytes){list.data, list.size}, 1, &list_digest).code,
                     STATUS_OK);
    buffer_close(&list);
    assert_int_equal(image_name_of_map(&map, &image.digest).code, STATUS_OK);
    const struct command raise = {.type = COMMAND_CLUSTER_VERSION,
                                  .command_cluster_version.version = IMAGE_NAME_VERSION};
    assert_int_equal(world_apply(*state, &raise).code, STATUS_OK);
    image_needs_agent(*state, &image, 21);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_stack_of_layers_waits_for_an_agent_that_knows_stacks),
        LED(content_defined_chunks_need_an_agent_of_version_9),
        LED(a_digest_of_lists_needs_an_agent_of_version_21),
    };
    return cmocka_run_group_tests_name("agent versions", tests, NULL, NULL);
}
