/* The alerts and the status of encryption at rest, and where seal.required lets phi run. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/model/encryption.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static void must(struct world *w, const struct command *cmd)
{
    assert_int_equal(world_apply(w, cmd).code, STATUS_OK);
}

static void report(struct world *w, bool has_key, uint64_t plain)
{
    const struct encryption all = {
        .has_key = has_key,
        .schedulers = {{.name = "s1", .known = true, .chunks = 9, .plain = plain}, {.name = "s2"}},
        .count = 2};
    encryption_report(w->core, &all);
}

static void key_add(struct world *w)
{
    must(w, &(struct command){
                .type = COMMAND_KEY_PUT,
                .by = "",
                .command_key_put = {.key = 1, .wrapped = bytes_of("w", 1), .wrapped_by = "f"}});
    report(w, true, 0);
}

static void require(struct world *w, const char *value)
{
    must(w, &(struct command){.type = COMMAND_SETTING,
                              .by = "",
                              .command_setting = {.key = SEAL_SETTING, .value = value}});
}

static void node_up(struct world *w, unsigned n, const char *method, const char *plaintext)
{
    agent_open(w, n);
    agent_register(w, n,
                   &(struct node_register){
                       .encryption = method, .encryption_why = "no loop", .plaintext = plaintext});
    w->alive[n] = false; /* The world's heartbeats name no encryption. */
}

static bool shows(struct world *w, const char *what, const char *name, const char *text)
{
    user_query(w, 70, what, name);
    forget_lines(w);
    return strstr(w->records, text) != nullptr;
}

static void expect_line(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("no \"%s\" in: %s", text, w->text);
    }
}

/* n1 encrypts nothing. The function p has data_class phi. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    report(w, false, 9);
    w->spec.data_class = "phi";
    world_deploy(w, "p", 2);
    forget_lines(w);
    return 0;
}

static void a_cluster_without_a_key_has_one_alert(void **state)
{
    struct world *w = *state;
    world_run(w, 70000);
    assert_true(shows(w, "alerts", "", "alert=no_cluster_key/cluster"));
    assert_false(shows(w, "alerts", "", "_unencrypted"));
    key_add(w);
    assert_false(shows(w, "alerts", "", "no_cluster_key"));
}

static void what_stays_unencrypted_beside_a_key_has_an_alert(void **state)
{
    struct world *w = *state;
    key_add(w);
    report(w, true, 4);
    world_run(w, 70000);
    assert_true(shows(w, "alerts", "", "alert=scheduler_unencrypted/s1"));
    assert_true(shows(w, "alerts", "", "alert=node_unencrypted/n1"));
    expect_records(w, "code and images are unencrypted");
}

static void the_status_has_every_scheduler_and_node(void **state)
{
    struct world *w = *state;
    key_add(w);
    require(w, "yes");
    report(w, true, 4);
    node_up(w, 2, "ephemeral", "");
    node_up(w, 3, "ephemeral", "1 image");
    node_up(w, 4, "none", "");
    assert_true(shows(w, "encryption", "", "phi=refused required=true key=1"));
    expect_records(w, "name=s1 state=partly encrypted=false");
    expect_records(w, "chunks=9 chunks_unencrypted=4");
    expect_records(w, "name=s2 state=unknown");
    expect_records(w, "name=n1 state=unencrypted");
    expect_records(w, "name=n2 state=encrypted encrypted=true");
    expect_records(w, "name=n3 state=partly");
    expect_records(w, "name=n4 state=unencrypted encrypted=false detail=code and images are "
                      "unencrypted (no loop)");
}

static void phi_inputs_are_refused_without_a_key(void **state)
{
    struct world *w = *state;
    require(w, "yes");
    user_call(w, 1, 7, "p", "x", 0);
    expect_line(w, "call_reply 7 DENIED data_class phi needs encryption at rest (setting "
                   "seal.required), and the cluster has no key");
    user_spawn(w, 1, 8, &(struct spawn){.function = "p"});
    expect_line(w, "spawn_reply 8 DENIED");
    user_spawn(w, 1, 9, &(struct spawn){.function = "f"});
    expect_line(w, "spawn_reply 9 OK");
    require(w, "no");
    user_spawn(w, 1, 10, &(struct spawn){.function = "p"});
    expect_line(w, "spawn_reply 10 OK");
}

static void phi_code_waits_until_all_chunks_are_converted(void **state)
{
    struct world *w = *state;
    key_add(w);
    require(w, "yes");
    report(w, true, 1);
    assert_int_equal(encryption_admit_code(w->core, nullptr).code, STATUS_DENIED);
    assert_int_equal(encryption_admit_input(w->core, nullptr).code, STATUS_OK);
    report(w, true, 0);
    assert_int_equal(encryption_admit_code(w->core, nullptr).code, STATUS_OK);
}

static void phi_is_placed_only_on_a_node_that_encrypts(void **state)
{
    struct world *w = *state;
    key_add(w);
    require(w, "yes");
    node_up(w, 2, "none", "");
    user_call(w, 1, 7, "p", "x", 5000);
    world_run(w, 200);
    assert_null(strstr(w->text, " start "));
    assert_true(shows(w, "why", "p", "without the encryption that data_class phi needs"));
    node_up(w, 3, "dm-crypt", "");
    world_run(w, 200);
    expect_line(w, "a3 start i1 p");
}

static void the_setting_moves_a_running_instance(void **state)
{
    struct world *w = *state;
    key_add(w);
    w->spec.scale_min = 1;
    world_deploy(w, "q", 3);
    world_run(w, 100);
    expect_line(w, "a1 start i1 q");
    agent_ready(w, 1, 1);
    node_up(w, 2, "ephemeral", "");
    world_run(w, 100);
    forget_lines(w);
    require(w, "yes");
    world_run(w, 300);
    user_call(w, 1, 7, "q", "x", 0);
    assert_null(strstr(w->text, "a1 invoke"));
    expect_line(w, "a1 stop i1 its node lacks the encryption that data_class phi needs");
    expect_line(w, "a2 start i2 q");
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, world_teardown)

static void phi_waits_for_its_directory_to_be_declared(void **state)
{
    struct world *w = *state;
    struct directory_report d = {.name = "data",
                                 .namespaces = &(struct text){"*"},
                                 .namespaces_count = 1,
                                 .write = true,
                                 .problem = ""};
    struct volume_inventory offers = {.why = "", .directories = &d, .directories_count = 1};
    const struct node_register node = {.encryption = "ephemeral",
                                       .encryption_why = "",
                                       .plaintext = "",
                                       .volumes = &offers,
                                       .volumes_count = 1};
    key_add(w);
    require(w, "yes");
    w->spec.volumes = &(struct volume_use){.path = "/data", .directory = "data", .write = true};
    w->spec.volumes_count = 1;
    world_deploy(w, "q", 3);
    agent_open(w, 2);
    agent_register(w, 2, &node);
    w->alive[2] = false;
    user_call(w, 1, 7, "q", "x", 5000);
    world_run(w, 200);
    user_query(w, 70, "why", "q");
    expect_records(w, "encrypt its directory data and declare encrypted: yes");
    d.encrypted = true;
    agent_open(w, 3);
    agent_register(w, 3, &node);
    w->alive[3] = false;
    world_run(w, 200);
    expect_line(w, "a3 start i1 q");
}

static void the_setting_stops_an_instance_that_writes_phi_to_a_plain_directory(void **state)
{
    struct world *w = *state;
    struct directory_report d = {.name = "data",
                                 .namespaces = &(struct text){"*"},
                                 .namespaces_count = 1,
                                 .write = true,
                                 .problem = ""};
    struct volume_inventory offers = {.why = "", .directories = &d, .directories_count = 1};
    key_add(w);
    w->spec.volumes = &(struct volume_use){.path = "/data", .directory = "data", .write = true};
    w->spec.volumes_count = w->spec.scale_min = 1;
    world_deploy(w, "q", 3);
    agent_open(w, 2);
    agent_register(w, 2,
                   &(struct node_register){.encryption = "ephemeral",
                                           .encryption_why = "",
                                           .plaintext = "",
                                           .volumes = &offers,
                                           .volumes_count = 1});
    w->alive[2] = false;
    world_run(w, 200);
    agent_ready(w, 2, 1);
    assert_null(strstr(w->text, "a2 stop"));
    require(w, "yes");
    world_run(w, 300);
    expect_line(w, "a2 stop i1 its node lacks the encryption that data_class phi needs");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_cluster_without_a_key_has_one_alert),
        TEST(what_stays_unencrypted_beside_a_key_has_an_alert),
        TEST(the_status_has_every_scheduler_and_node),
        TEST(phi_inputs_are_refused_without_a_key),
        TEST(phi_code_waits_until_all_chunks_are_converted),
        TEST(phi_is_placed_only_on_a_node_that_encrypts),
        TEST(the_setting_moves_a_running_instance),
        TEST(phi_waits_for_its_directory_to_be_declared),
        TEST(the_setting_stops_an_instance_that_writes_phi_to_a_plain_directory),
    };
    return cmocka_run_group_tests_name("encryption", tests, nullptr, nullptr);
}
