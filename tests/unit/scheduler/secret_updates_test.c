/* How running instances come to have a secret's next version. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_PEERS = 100 };

static void set_named(struct world *w, const char *name, const char *value)
{
    const struct message m = {
        .type = MESSAGE_SECRET_PUT,
        .request = 90,
        .secret_put = {.name = name, .value = bytes_of(value, strlen(value))}};
    core_receive(w->core, w->now, 1, &m);
    world_commit(w);
    assert_non_null(strstr(w->text, "u1 reply 90 OK"));
    forget_lines(w);
}

static void set(struct world *w, const char *value)
{
    set_named(w, "db", value);
}

static void answer(struct world *w, unsigned agent, unsigned instance, uint64_t index,
                   bool outdated)
{
    const struct message m = {.type = MESSAGE_SECRETS_HELD,
                              .secrets_held = {.instance = instance_n(w, instance),
                                               .index = index,
                                               .outdated = outdated}};
    core_receive(w->core, w->now, AGENT_PEERS + agent, &m);
}

static void expect_status(struct world *w, const char *text)
{
    user_query(w, 91, "secret_status", "db");
    forget_lines(w);
    expect_records(w, text);
}

/* Revision 2 of "f" has the secret db, and scaling.min asks for an instance. */
static void have_deployed(struct world *w, uint32_t version)
{
    static struct secret_use use;
    use = (struct secret_use){.name = "db", .version = version, .env = ""};
    set(w, "one");
    w->spec.secrets = &use;
    w->spec.secrets_count = 1;
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
}

/* It is i1, on n1. */
static void have_starting(struct world *w, uint32_t version)
{
    have_deployed(w, version);
    world_run(w, 50);
    expect(w, "a1 start i1 f db=one\n");
}

static void have_ready(struct world *w, uint32_t version)
{
    have_starting(w, version);
    agent_ready(w, 1, 1);
    world_run(w, 100);
    expect(w, "");
}

static void a_file_is_updated_until_the_agent_answers(void **state)
{
    struct world *w = *state;
    have_ready(w, 0);
    set(w, "two");
    uint64_t index = w->index;
    world_run(w, 100);
    expect(w, "a1 secrets_update i1 db=two\n");
    expect_status(w, "version=1 wanted=2 state=updating");
    world_run(w, 2000);
    expect(w, "a1 secrets_update i1 db=two\n");
    answer(w, 1, 1, index, false);
    expect_status(w, "version=2 wanted=2 state=current");
    world_run(w, 5000);
    expect(w, "");
}

static void a_late_answer_or_another_nodes_does_not_count(void **state)
{
    struct world *w = *state;
    have_ready(w, 0);
    agent_up(w, 2);
    set(w, "two");
    uint64_t index = w->index;
    world_run(w, 100);
    forget_lines(w);
    set(w, "three");
    world_run(w, 100);
    expect(w, "a1 secrets_update i1 db=three\n");
    answer(w, 1, 1, index, false);
    answer(w, 2, 1, w->index, false);
    expect_status(w, "version=1 wanted=3 state=updating");
}

static void a_pinned_version_stays(void **state)
{
    struct world *w = *state;
    have_ready(w, 1);
    set(w, "two");
    world_run(w, 100);
    expect(w, "");
    expect_status(w, "version=1 wanted=1 state=current");
}

static void one_that_starts_is_updated_once_it_is_ready(void **state)
{
    struct world *w = *state;
    have_starting(w, 0);
    set(w, "two");
    world_run(w, 100);
    expect(w, "");
    agent_ready(w, 1, 1);
    world_run(w, 100);
    expect(w, "a1 secrets_update i1 db=two\n");
}

static void a_new_leader_updates_what_it_adopts(void **state)
{
    struct world *w = *state;
    have_ready(w, 0);
    set(w, "two");
    world_lead(w, WORLD_TERM + 1);
    struct instance_report report = report_n(w, 1, INSTANCE_READY);
    report.revision = world_revision(2);
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = WORLD_TERM + 1,
                              .node_register = {.boot = 1,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = WORLD_MEMORY,
                                                .instances = &report,
                                                .instances_count = 1}};
    core_receive(w->core, w->now, AGENT_PEERS + 1, &m);
    expect_status(w, "version=0 wanted=2 state=updating");
    world_run(w, 100);
    expect(w, "a1 secrets_update i1 db=two\n");
    answer(w, 1, 1, w->index, false);
    expect_status(w, "version=2 wanted=2 state=current");
}

static void a_start_with_secrets_waits_for_room_in_the_queue(void **state)
{
    struct world *w = *state;
    w->full = true;
    have_deployed(w, 0);
    world_run(w, 500);
    expect(w, "");
    w->full = false;
    world_run(w, 100);
    expect(w, "a1 start i1 f db=one\n");
}

static void an_older_revision_gets_the_secrets_that_are_left(void **state)
{
    struct world *w = *state;
    static struct secret_use uses[] = {{.name = "gone", .env = ""}, {.name = "db", .env = ""}};
    const struct command delete = {
        .type = COMMAND_SECRET_DELETE, .by = "user/a", .command_secret_delete = {.name = "gone"}};
    w->full = true;
    have_deployed(w, 0);
    set_named(w, "gone", "x");
    w->spec.secrets = uses;
    w->spec.secrets_count = 2;
    world_deploy(w, "f", 3);
    w->full = false;
    world_run(w, 50);
    agent_ready(w, 1, 1);
    w->spec.secrets = &uses[1];
    w->spec.secrets_count = 1;
    world_deploy(w, "f", 4);
    world_run(w, 50);
    assert_int_equal(world_apply(w, &delete).code, STATUS_OK);
    set(w, "two");
    world_run(w, 100);
    expect(w, "a1 secrets_update i1 db=two\n");
}

static void have_outdated(struct world *w)
{
    have_ready(w, 0);
    set(w, "two");
    world_run(w, 100);
    forget_lines(w);
    answer(w, 1, 1, w->index, true);
}

static void an_outdated_one_serves_until_another_is_ready(void **state)
{
    struct world *w = *state;
    have_outdated(w);
    world_run(w, 100);
    expect(w, "a1 start i2 f db=two\n");
    expect_status(w, "version=1 wanted=2 state=replacing");
    user_call(w, 1, 1, "f", "a", 0);
    expect(w, "a1 invoke v1.1 i1 a\n");
    agent_ready(w, 1, 2);
    world_run(w, 100);
    expect(w, "");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    world_run(w, 100);
    expect(w, "u1 call_reply 1 OK \na1 stop i1 it has an old secret\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    user_call(w, 1, 2, "f", "b", 0);
    world_run(w, 100);
    expect(w, "a1 invoke v2.1 i2 b\n");
}

static void without_room_an_outdated_one_gives_way(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU;
    have_outdated(w);
    world_run(w, 100);
    expect(w, "a1 stop i1 it has an old secret\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 100);
    expect(w, "a1 start i2 f db=two\n");
}

static void lists_tell_who_uses_which_version(void **state)
{
    struct world *w = *state;
    have_ready(w, 1);
    set(w, "two");
    user_query(w, 1, "secrets", "db");
    expect(w, "u1 records 1 OK rows=2\n");
    expect_records(w, "functions=1 used_by=f\nname=db version=2");
    user_query(w, 2, "secrets", "");
    expect(w, "u1 records 2 OK rows=1\n");
    expect_records(w, "name=db version=2");
    expect_records(w, "functions=1 used_by=f\n");
    user_query(w, 3, "function", "f");
    forget_lines(w);
    expect_records(w, "secrets=db@1 ");
    user_query(w, 4, "secrets", "other");
    expect(w, "u1 records 4 NOT_FOUND rows=0 no secret is named other\n");
}

static void a_rotation_gives_no_function_a_reference_as_text(void **state)
{
    struct world *w = *state;
    const char *const text = "HOST=db\nURL=${HOST}/orders\n";
    set(w, text); /* A file may be a template. */
    set(w, "URL=db/orders\n");
    w->spec.secrets = &(struct secret_use){.name = "db", .env = "", .variables = true};
    w->spec.secrets_count = 1;
    world_deploy(w, "f", 2);
    forget_lines(w);
    core_receive(
        w->core, w->now, 1,
        &(struct message){.type = MESSAGE_SECRET_PUT,
                          .request = 90,
                          .secret_put = {.name = "db", .value = bytes_of(text, strlen(text))}});
    assert_non_null(strstr(w->text, "u1 reply 90 INVALID secret db: Skep does not expand"));
    assert_int_equal(w->pending_count, 0);
    set(w, "URL='${HOST}'\n");
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_file_is_updated_until_the_agent_answers),
        LED(a_late_answer_or_another_nodes_does_not_count),
        LED(a_pinned_version_stays),
        LED(one_that_starts_is_updated_once_it_is_ready),
        LED(a_new_leader_updates_what_it_adopts),
        LED(a_start_with_secrets_waits_for_room_in_the_queue),
        LED(an_older_revision_gets_the_secrets_that_are_left),
        LED(an_outdated_one_serves_until_another_is_ready),
        LED(without_room_an_outdated_one_gives_way),
        LED(lists_tell_who_uses_which_version),
        LED(a_rotation_gives_no_function_a_reference_as_text),
    };
    return cmocka_run_group_tests_name("rotation", tests, nullptr, nullptr);
}
