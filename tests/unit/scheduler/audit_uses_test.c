/* The audit records that name what a revision uses. */
#include "proto/holds.h"
#include "proto/stored_versions.h"
#include "proto/volume_command.h"
#include "proto/volumes.h"
#include "tests/unit/scheduler/audit_kit.h"

#include <stdio.h>

enum { AGENT = 101 };

/* f mounts as many volumes as it can, with the longest names. */
static struct world *with_volumes(void **state)
{
    static struct volume_use volumes[VOLUMES_MAX];
    static char paths[VOLUMES_MAX][NAME_BYTES_MAX + 2];
    struct world *w = *state;
    for (int i = 0; i < VOLUMES_MAX; i++) {
        (void)snprintf(paths[i], sizeof paths[i], "/%063d", i);
        volumes[i] = (struct volume_use){.path = paths[i],
                                         .cache = "",
                                         .directory = "",
                                         .shared = paths[i] + 1,
                                         .write = i == 0};
    }
    w->spec.volumes = volumes;
    w->spec.volumes_count = VOLUMES_MAX;
    w->spec.sandbox_max = 100;
    world_deploy(w, "f", 2);
    return w;
}

static void no_volume_is_cut_from_a_deploy_a_hold_or_a_rollback(void **state)
{
    struct world *w = with_volumes(state);
    user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_EXEC});
    w->spec.volumes_count = 0;
    world_deploy(w, "f", 3);
    apply(w, (struct command){
                 .type = COMMAND_FUNCTION_ROLLBACK,
                 .command_function_rollback = {.name = "f", .revision = world_revision(2)}});
    for (int i = 0; i < VOLUMES_MAX; i++) {
        char text[AUDIT_TEXT_BYTES_MAX];
        (void)snprintf(text, sizeof text, " volume=%063d:%s", i, i == 0 ? "rw" : "ro");
        assert_int_equal(times(w, text), 3);
        (void)snprintf(text, sizeof text, "\"%063d\",\"detail\":\"in=default/f access=%s", i,
                       i == 0 ? "write" : "read");
        assert_int_equal(times(w, text), 3);
    }
    assert_int_equal(times(w, " sandbox=v-"), VOLUMES_MAX);
}

static void a_log_of_version_19_keeps_its_records(void **state)
{
    world_replay_as(*state, VERSION_19);
    struct world *w = with_volumes(state);
    user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_EXEC});
    assert_int_equal(times(w, "\"kind=exec in=default/f\""), 1);
    assert_int_equal(times(w, "volume"), 0);
}

static void a_stated_command_hides_no_mount(void **state)
{
    struct world *w = with_volumes(state);
    struct pair env = {.key = VOLUME_COMMAND, .value = "ls"};
    w->spec.env = &env;
    w->spec.env_count = 1;
    world_deploy(w, "g", 3);
    assert_int_equal(times(w, "command="), 0);
    world_deploy(w, VOLUME_COMMAND_PREFIX "1", 4);
    assert_int_equal(times(w, "access=write command=ls\""), 1);
    env.value = "ls in=bank";
    world_deploy(w, VOLUME_COMMAND_PREFIX "2", 5);
    assert_int_equal(times(w, "-2 access=write\""), 1);
}

/* The revision with volumes gets a second instance. */
static struct instance_report held_report(struct world *w, struct id128 holder)
{
    struct instance_report r = report_n(w, w->spec.volumes_count > 0 ? 2 : 1, INSTANCE_READY);
    r.revision = catalog_function_find(core_catalog(w->core), "f")->current;
    r.hold = HOLD_EXEC;
    r.holder = holder;
    return r;
}

static void agent_reports(struct world *w, struct instance_report r)
{
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = &r}});
}

/* The hold has waited for its instance, which has yet to confirm it. */
static struct world *with_hold_sent(void **state, bool deploys_meanwhile)
{
    struct world *w = *state;
    user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_EXEC});
    if (deploys_meanwhile) {
        with_volumes(state);
    }
    w->alive[1] = true;
    struct directory_report shared = {.name = SHARED_DIRECTORY,
                                      .namespaces = &(struct text){"*"},
                                      .namespaces_count = 1,
                                      .write = true,
                                      .problem = ""};
    struct volume_inventory volumes = {.why = "", .directories = &shared, .directories_count = 1};
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_HEARTBEAT,
                                   .heartbeat = {.volumes = &volumes, .volumes_count = 1}});
    world_run(w, 500);
    agent_reports(w, held_report(w, (struct id128){}));
    if (strstr(w->text, "a1 invoke") == nullptr) {
        fail_msg("the hold was not sent: %s", w->text);
    }
    return w;
}

static void expect_starts(struct world *w, size_t count)
{
    audit_flush(w->core, w->now);
    world_commit(w);
    assert_int_equal(times(w, "sandbox.start"), count);
    assert_int_equal(times(w, " sandbox=v-"), count * VOLUMES_MAX);
}

static void a_hold_that_starts_after_a_deploy_names_the_new_revision(void **state)
{
    struct world *w = with_hold_sent(state, true);
    expect_starts(w, 0);
    for (int i = 0; i < 2; i++) {
        agent_reports(w, held_report(w, invocation_n(w, 1)));
        expect_starts(w, 1);
    }
}

static void a_start_that_only_a_registration_tells_is_recorded(void **state)
{
    struct world *w = with_hold_sent(state, true);
    struct instance_report instance = held_report(w, (struct id128){});
    struct attempt_report attempt = {.invocation = invocation_n(w, 1),
                                     .attempt = 1,
                                     .attempt_term = WORLD_TERM,
                                     .instance = instance.instance,
                                     .durable = true};
    core_peer_close(w->core, w->now, AGENT);
    agent_open(w, 1);
    agent_register(w, 1,
                   &(struct node_register){.instances = &instance,
                                           .instances_count = 1,
                                           .attempts = &attempt,
                                           .attempts_count = 1});
    expect_starts(w, 1);
}

static void a_hold_that_gets_the_recorded_revision_needs_no_second_record(void **state)
{
    struct world *w = with_hold_sent(state, false);
    agent_reports(w, held_report(w, invocation_n(w, 1)));
    expect_starts(w, 0);
}

static void a_long_run_of_holds_is_counted_whatever_they_use(void **state)
{
    struct world *w = with_volumes(state);
    fill(w, AUDIT_UNSTORED_BYTES_MAX / 2);
    audit_apply(w, (struct command_audit){.cut = true});
    for (int i = 0; i < 2 * AUDIT_REPEATS_MAX; i++) {
        user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_EXEC});
    }
    assert_int_equal(times(w, "sandbox.create"), AUDIT_REPEATS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(no_volume_is_cut_from_a_deploy_a_hold_or_a_rollback),
        TEST(a_log_of_version_19_keeps_its_records),
        TEST(a_stated_command_hides_no_mount),
        TEST(a_hold_that_starts_after_a_deploy_names_the_new_revision),
        TEST(a_start_that_only_a_registration_tells_is_recorded),
        TEST(a_hold_that_gets_the_recorded_revision_needs_no_second_record),
        TEST(a_long_run_of_holds_is_counted_whatever_they_use),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
