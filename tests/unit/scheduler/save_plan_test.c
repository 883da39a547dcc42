#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/store/digest.h"
#include "proto/builders.h"
#include "proto/holds.h"
#include "proto/saves.h"
#include "scheduler/core/access/image_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/save_plan.h"
#include "scheduler/state/jobs/jobs_internal.h"
#include "tests/unit/scheduler/durable_kit.h"

enum { AGENT = 101, MIB = 1 << 20 };

static const struct digest key = {{7}};

/* User 1 holds instance 1. */
static struct hold_save held(struct world *w, const char *function)
{
    w->alive[1] = true;
    world_deploy(w, function, 1);
    user_spawn(w, 1, 7, &(struct spawn){.function = function, .hold = HOLD_EXEC});
    world_run(w, 100);
    for (int confirms = 0; confirms < 2; confirms++) {
        struct instance_report r = report_n(w, 1, INSTANCE_READY);
        r.function = function;
        r.hold = HOLD_EXEC;
        r.holder = confirms != 0 ? invocation_n(w, 1) : (struct id128){};
        r.concurrency = 2;
        core_receive(w->core, w->now, AGENT,
                     &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                       .term = WORLD_TERM,
                                       .instance_event = {.report = &r}});
    }
    return (struct hold_save){.function = function,
                              .hold = invocation_n(w, 1),
                              .instance = instance_n(w, 1),
                              .id = "1",
                              .name = ""};
}

static enum status_code refusal(const struct world *w, uint64_t user, const struct hold_save *m)
{
    struct save_plan plan;
    struct errmsg msg = {.text = ""};
    const struct status s = save_plan_make(w->core, user, m, &plan, &msg);
    arena_close(&plan.arena);
    return s.code;
}

static void only_the_owner_saves_a_sandbox_and_never_as_a_step(void **state)
{
    struct world *w = *state;
    struct hold_save m = held(w, "f");
    assert_int_equal(refusal(w, 1, &m), STATUS_INVALID);
    m.name = "other/draft";
    assert_int_equal(refusal(w, 1, &m), STATUS_INVALID);
    m.name = "draft";
    assert_int_equal(refusal(w, 1, &m), STATUS_OK);
    assert_int_equal(refusal(w, 2, &m), STATUS_NOT_FOUND);
    m.build_key = bytes_of(&key, sizeof key);
    assert_int_equal(refusal(w, 1, &m), STATUS_DENIED);
}

static void the_leader_chooses_the_namespace_and_key_of_a_step(void **state)
{
    struct world *w = *state;
    struct save_plan plan;
    struct digest scoped;
    w->spec.builder = BUILDER_STEP;
    w->spec.builds_for = "site";
    struct hold_save m = held(w, "skep.step-0123456789ab");
    m.build_key = bytes_of(&key, sizeof key);
    assert_int_equal(save_plan_make(w->core, 1, &m, &plan, nullptr).code, STATUS_OK);
    assert_int_equal(digest_of((struct bytes[]){bytes_of("site", 4), m.build_key}, 2, &scoped).code,
                     STATUS_OK);
    struct image_run run, found = {.uid = 33};
    const struct image_spec claimed = {
        .space = "other", .build_keys = m.build_key, .run = &found, .run_count = 1};
    const struct image_spec image = save_plan_image(&plan, &claimed, &run);
    assert_string_equal(image.space, "default");
    assert_memory_equal(image.build_keys.data, &scoped, sizeof scoped);
    assert_int_equal(image.run->uid, 33);
    arena_close(&plan.arena);
    m.name = "draft";
    assert_int_equal(refusal(w, 1, &m), STATUS_DENIED);
}

static void a_phi_save_starts_only_in_phi_functions(void **state)
{
    struct world *w = *state;
    struct save_plan plan;
    struct image_run run;
    w->spec.data_class = "phi";
    struct hold_save m = held(w, "p");
    m.name = "draft";
    assert_int_equal(save_plan_make(w->core, 1, &m, &plan, nullptr).code, STATUS_OK);
    const struct image_spec packed = {.digest = key,
                                      .bytes = 4096,
                                      .content_lists = bytes_of(&key, sizeof key),
                                      .content_chunks = 1};
    struct image_spec image = save_plan_image(&plan, &packed, &run);
    const struct command put = {
        .type = COMMAND_IMAGE_PUT, .time_ms = w->now.unix_ms, .command_image_put.spec = &image};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    assert_string_equal(image.saved_from, "p");
    arena_close(&plan.arena);
    world_deploy(w, "g", 2);
    w->spec.data_class = "internal";
    world_deploy(w, "p", 3);
    const struct peer *owner = peer_find(w->core, 1);
    const struct catalog_image *i;
    assert_int_equal(image_rights_saved(w->core, owner, "g", "draft", &i, nullptr).code, STATUS_OK);
    assert_int_equal(image_rights_saved(w->core, owner, "p", "draft", &i, nullptr).code,
                     STATUS_DENIED);
}

static void a_save_keeps_the_package_layers_that_came_with_its_root(void **state)
{
    struct world *w = *state;
    struct save_plan plan;
    struct image_run run, found = {.user = ""};
    struct hold_save m = held(w, "f");
    m.name = "first";
    assert_int_equal(save_plan_make(w->core, 1, &m, &plan, nullptr).code, STATUS_OK);
    const struct image_spec packed = {.digest = key,
                                      .bytes = 4096,
                                      .content_lists = bytes_of(&key, sizeof key),
                                      .content_chunks = 1,
                                      .run = &found,
                                      .run_count = 1};
    struct image_spec image = save_plan_image(&plan, &packed, &run);
    image.saved_layers = &(struct pair){.key = "conda", .value = "layer"};
    image.saved_layers_count = 1;
    const struct command put = {
        .type = COMMAND_IMAGE_PUT, .time_ms = w->now.unix_ms, .command_image_put.spec = &image};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);

    /* The hold becomes a sandbox that has started from that save. */
    struct job_table *jobs = &w->core->catalog.jobs;
    struct job *j = jobs_find(jobs, m.hold);
    struct state_job content;
    jobs_content(jobs, j, &plan.arena, &content);
    content.options = &(struct hold_options){
        .saved = "first", .image = images_find_saved(&w->core->catalog.images, &image)->pin};
    content.options_count = 1;
    slot_put(jobs, j, &content);
    j->has_options = true;
    arena_close(&plan.arena);

    m.name = "second";
    assert_int_equal(save_plan_make(w->core, 1, &m, &plan, nullptr).code, STATUS_OK);
    assert_int_equal(plan.image.saved_layers_count, 1);
    arena_close(&plan.arena);
}

static void stacks_stay_shallow_without_copying_a_large_layer(void **)
{
    for (int saved = 0; saved < 2; saved++) {
        struct catalog_image images[SAVE_STACK_MAX] = {[1].spec.bytes = 1000 * MIB},
                             *stack[SAVE_STACK_MAX];
        for (size_t k = 0; k < SAVE_STACK_MAX; k++) {
            stack[k] = &images[k];
            images[k].spec.saved_by = saved != 0 && k > 0 ? "ivy" : "";
        }
        for (size_t step = 0, count = 2; step < 300; step++) {
            const size_t kept = save_plan_kept(stack, count);
            uint64_t bytes = MIB;
            assert_in_range(kept, 2, saved != 0 ? (int)SAVE_GENERATIONS_MAX : SAVE_STACK_MAX - 1);
            while (count > kept) {
                bytes += images[--count].spec.bytes;
            }
            images[count++].spec.bytes = bytes;
        }
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_owner_saves_a_sandbox_and_never_as_a_step),
        TEST(the_leader_chooses_the_namespace_and_key_of_a_step),
        TEST(a_phi_save_starts_only_in_phi_functions),
        TEST(a_save_keeps_the_package_layers_that_came_with_its_root),
        cmocka_unit_test(stacks_stay_shallow_without_copying_a_large_layer),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
