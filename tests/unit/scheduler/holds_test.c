/* The leader's rules for holds. The simulator's feature `holds` adds faults. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/silence.h"
#include "proto/codec.h"
#include "proto/hold_ends.h"
#include "proto/hold_labels.h"
#include "proto/holds.h"
#include "proto/volumes.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/catalog_restore.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

enum { AGENT = 101 };

static void has(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", text, w->text);
    }
    forget_lines(w);
}

static int setup(void **state)
{
    const int failed = world_setup_led(state);
    struct world *w = *state;
    w->alive[1] = true;
    return failed;
}

static void hold_spawn(struct world *w, const char *key)
{
    user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_HANDLER, .key = key});
}

static void held_report(struct world *w, unsigned instance, struct id128 holder)
{
    struct instance_report r = report_n(w, instance, INSTANCE_READY);
    r.hold = HOLD_HANDLER;
    r.holder = holder;
    r.concurrency = 2;
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = &r}});
}

/* The invocation and the instance are the n-th of the test. */
static void have_held(struct world *w, unsigned n, const char *key)
{
    hold_spawn(w, key);
    world_run(w, 100);
    has(w, "a1 start");
    held_report(w, n, (struct id128){});
    has(w, "a1 invoke");
    held_report(w, n, invocation_n(w, n));
    forget_lines(w);
}

static void held_call(struct world *w, uint64_t user, unsigned hold, unsigned instance)
{
    core_receive(w->core, w->now, user,
                 &(struct message){.type = MESSAGE_CALL,
                                   .request = 8,
                                   .call = {.function = "f",
                                            .payload = bytes_of("x", 1),
                                            .hold = invocation_n(w, hold),
                                            .instance = instance_n(w, instance)}});
}

static void only_the_owner_reaches_the_instance_and_only_by_its_hold(void **state)
{
    struct world *w = *state;
    have_held(w, 1, nullptr);
    have_held(w, 2, nullptr);
    held_call(w, 2, 1, 1);
    has(w, "u2 call_reply 8 NOT_FOUND you have no sandbox");
    held_call(w, 1, 1, 2);
    has(w, "u1 call_reply 8 NOT_FOUND");
    user_call(w, 1, 9, "f", "y", 0);
    expect(w, "a1 start i3 f\n");
    held_call(w, 1, 1, 1);
    has(w, " i1 x\n");
}

static void a_new_leader_gives_no_hold_a_second_instance(void **state)
{
    struct world *w = *state;
    have_held(w, 1, nullptr);
    world_follow(w, "");
    core_role(w->core, w->now, true, WORLD_TERM + 1, "s1", "127.0.0.1:1");
    core_receive(
        w->core, w->now, AGENT,
        &(struct message){
            .type = MESSAGE_NODE_REGISTER,
            .term = WORLD_TERM + 1,
            .node_register = {.boot = 2, .cpu_millis = WORLD_CPU, .memory_bytes = WORLD_MEMORY}});
    world_run(w, 2000);
    assert_null(strstr(w->text, "invoke"));
    held_call(w, 1, 1, 1);
    has(w, "NOT_FOUND the sandbox has ended: its instance was lost");
}

static void a_new_leader_waits_for_a_slow_node(void **state)
{
    struct world *w = *state;
    have_held(w, 1, nullptr);
    world_follow(w, "");
    core_role(w->core, w->now, true, WORLD_TERM + 1, "s1", "127.0.0.1:1");
    w->alive[1] = false;
    world_run(w, 2500);
    held_call(w, 1, 1, 1);
    has(w, "u1 call_reply 8 UNAVAILABLE");
    world_run(w, SILENCE_LONG_MS - 1000);
    held_call(w, 1, 1, 1);
    has(w, "NOT_FOUND the sandbox has ended: its instance was lost");
}

static void cancel_with_exit_code(struct world *w, unsigned n, const char *code)
{
    char name[ID_STRING_BYTES];
    id_format(invocation_n(w, n), INVOCATION_PREFIX, name);
    user_admin(w, 8, "invocation.cancel", name, "exit_code", code);
}

static void end_expect(struct world *w, unsigned n, enum hold_end end, uint32_t exit_code)
{
    const struct job_table *jobs = &w->core->catalog.jobs;
    struct arena a = {};
    struct state_job stored;
    jobs_content(jobs, jobs_find(jobs, invocation_n(w, n)), &a, &stored);
    assert_int_equal(stored.state, INVOCATION_CANCELED);
    assert_int_equal(stored.hold_end, end);
    assert_int_equal(stored.exit_code, exit_code);
    arena_close(&a);
}

static void a_cancel_stores_an_exit_code(void **state)
{
    struct world *w = *state;
    hold_spawn(w, "a");
    cancel_with_exit_code(w, 1, "256");
    has(w, "exit_code must be a number from 0 to 255");
    cancel_with_exit_code(w, 1, "255");
    end_expect(w, 1, HOLD_END_EXIT, 255);
}

static void labeled_spawn(struct world *w, const char *key, struct hold_labels labels)
{
    user_spawn(
        w, 1, 7,
        &(struct spawn){.hold = HOLD_HANDLER, .key = key, .labels = &labels, .labels_count = 1});
}

static void a_name_belongs_to_one_open_hold_of_an_application(void **state)
{
    struct world *w = *state;
    const struct hold_labels one = {.application = "a", .name = "one", .tags = ""};
    labeled_spawn(w, "k1", one);
    labeled_spawn(w, "k1", one); /* a repeated request */
    has(w, "OK v1 existing");
    labeled_spawn(w, "k2", one);
    has(w, "CONFLICT");
    labeled_spawn(w, "k3", (struct hold_labels){.application = "b", .name = "one", .tags = ""});
    has(w, "spawn_reply 7 OK");
    user_on_invocation(w, 8, "invocation.cancel", 1);
    labeled_spawn(w, "k4", one);
    has(w, "spawn_reply 7 OK");
}

static void tags_are_bounded(void **state)
{
    struct world *w = *state;
    char id[ID_STRING_BYTES], tags[HOLD_TAGS_BYTES_MAX + 2] = "";
    have_held(w, 1, nullptr);
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    memset(tags, 'x', HOLD_TAGS_BYTES_MAX + 1);
    user_admin(w, 1, "sandbox.tag", id, "tags", tags);
    has(w, "at most 4096 bytes");
    user_admin(w, 1, "sandbox.tag", id, "tags", tags + 1);
    has(w, "reply 1 OK");
    user_admin(w, 1, "sandbox.tag", id, "tags", "a=\n");
    has(w, "only printable ASCII");
    user_admin(w, 1, "sandbox.tag", id, "tags", "a=1");
    user_query(w, 2, "sandboxes", "f");
    expect_records(w, "tags=a=1 ");

    struct arena a = {};
    struct state exported;
    struct catalog copy = {};
    struct errmsg msg;
    assert_int_equal(catalog_export(&w->core->catalog, &a, &exported).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &exported, &msg).code, STATUS_OK);
    struct state_job job;
    struct buffer frame = {};
    jobs_content(&w->core->catalog.jobs, jobs_find(&w->core->catalog.jobs, invocation_n(w, 1)), &a,
                 &job);
    assert_int_equal(state_job_encode(&job, &frame).code, STATUS_OK);
    assert_int_equal(
        jobs_load(&copy.jobs, bytes_of(frame.data, frame.size), w->now.unix_ms, &msg).code,
        STATUS_OK);
    buffer_close(&frame);
    assert_int_equal(catalog_digest(&copy), catalog_digest(&w->core->catalog));
    catalog_close(&copy);
    arena_close(&a);
}

static void an_ended_hold_frees_its_key_but_not_from_the_limit(void **state)
{
    struct world *w = *state;
    w->spec.sandbox_max = 1;
    world_deploy(w, "f", 1000);
    hold_spawn(w, "a");
    hold_spawn(w, "a");
    has(w, "OK v1 existing");
    user_on_invocation(w, 8, "invocation.cancel", 1);
    hold_spawn(w, "b");
    has(w, "OK v2\n");
    hold_spawn(w, "a");
    has(w, "u1 spawn_reply 7 LIMIT");
    user_on_invocation(w, 8, "invocation.cancel", 2);
    hold_spawn(w, "a");
    has(w, "OK v3\n");
}

static void leaving_sandboxes_count_against_the_quota(void **state)
{
    struct world *w = *state;
    user_admin(w, 1, "setting.set", "namespace.default.cpu", "value", "200m");
    has(w, "u1 reply 1 OK");
    have_held(w, 1, nullptr);
    have_held(w, 2, nullptr);
    world_deploy(w, "f", 2);
    hold_spawn(w, nullptr);
    world_run(w, 3000);
    assert_null(strstr(w->text, "a1 start"));
    user_on_invocation(w, 8, "invocation.cancel", 1);
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 500);
    has(w, "a1 start i3");
}

static void why_tells_a_waiting_shell_from_its_function(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    hold_spawn(w, nullptr);
    world_run(w, 1000);
    user_query(w, 2, "why", "f");
    expect_records(w, "Minimums: a sandbox or shell needs its own instance, and f keeps the last");
    assert_null(strstr(w->records, "f has 0 instances"));
}

static void open_holds_are_listed_with_their_instances(void **state)
{
    struct world *w = *state;
    have_held(w, 1, "a");
    hold_spawn(w, "b");
    spawn(w, 8, "no hold");
    user_query(w, 9, "sandboxes", "");
    has(w, "records 9 OK rows=2\n");
    expect_records(w, "sandbox=handler state=running");
    expect_records(w, "node=n1");
    expect_records(w, "state=waiting");
    user_on_invocation(w, 10, "invocation.cancel", 1);
    user_query(w, 11, "sandboxes", "f");
    has(w, "records 11 OK rows=1\n");
}

/* ---- Options and renewals ---- */

static void node_report(struct world *w, uint64_t term, struct instance_report *instance)
{
    struct text any = {DIRECTORY_ANY_NAMESPACE};
    struct directory_report offered = {
        .name = "d", .namespaces = &any, .namespaces_count = 1, .write = true, .problem = ""};
    struct volume_inventory volumes = {.directories = &offered, .directories_count = 1};
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = term,
                              .node_register = {.boot = 2,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = WORLD_MEMORY,
                                                .volumes = &volumes,
                                                .volumes_count = 1,
                                                .instances = instance,
                                                .instances_count = instance != nullptr}};
    core_receive(w->core, w->now, AGENT, &m);
}

static struct world *with_volume(void **state)
{
    static struct volume_use volume = {
        .path = "/v", .cache = "", .directory = "d", .shared = "", .write = true};
    struct world *w = *state;
    agent_close(w, 1);
    agent_open(w, 1);
    w->alive[1] = true;
    node_report(w, WORLD_TERM, nullptr);
    w->spec.volumes = &volume;
    w->spec.volumes_count = 1;
    world_deploy(w, "f", 2);
    forget_lines(w);
    return w;
}

static void options_spawn(struct world *w, const char *key, struct hold_options o)
{
    user_spawn(
        w, 1, 7,
        &(struct spawn){.hold = HOLD_HANDLER, .key = key, .options = &o, .options_count = 1});
}

static void customer_spawn(struct world *w, const char *name)
{
    options_spawn(w, nullptr, (struct hold_options){.subdirectory = name});
}

static void is_ready(struct world *w, unsigned instance)
{
    held_report(w, instance, (struct id128){});
    world_run(w, 100);
}

static void a_hold_with_options_gets_only_the_instance_that_was_started_for_it(void **state)
{
    struct world *w = with_volume(state);
    customer_spawn(w, "ann");
    has(w, "a1 start i1 f /v/ann\n");
    hold_spawn(w, nullptr);
    has(w, "a1 start i2 f\n");
    customer_spawn(w, "bob");
    has(w, "a1 start i3 f /v/bob\n");
    is_ready(w, 3);
    has(w, "invoke v3.1 i3");
    is_ready(w, 2);
    has(w, "invoke v2.1 i2");
    is_ready(w, 1);
    has(w, "invoke v1.1 i1");
}

static void a_dedicated_instance_ends_with_its_hold(void **state)
{
    struct world *w = with_volume(state);
    customer_spawn(w, "ann");
    user_on_invocation(w, 8, "invocation.cancel", 1);
    hold_spawn(w, nullptr);
    is_ready(w, 1);
    assert_null(strstr(w->text, "invoke"));
    has(w, "a1 stop i1 its sandbox has ended\na1 start i2 f\n");
}

static void a_failed_start_ends_only_its_own_hold(void **state)
{
    struct world *w = with_volume(state);
    customer_spawn(w, "ann");
    customer_spawn(w, "bob");
    agent_ended(w, 1, 2, STATUS_IO, "a link");
    customer_spawn(w, "cy");
    has(w, "a1 start i3 f /v/cy\n");
    held_call(w, 1, 2, 2);
    has(w, "its instance could not start: a link");
    is_ready(w, 1);
    has(w, "invoke v1.1 i1");
}

static void a_new_leader_gives_a_starting_instance_to_no_hold(void **state)
{
    struct world *w = with_volume(state);
    customer_spawn(w, "ann");
    struct instance_report r = report_n(w, 1, INSTANCE_STARTING);
    r.hold = HOLD_HANDLER;
    world_follow(w, "");
    core_role(w->core, w->now, true, WORLD_TERM + 1, "s1", "127.0.0.1:1");
    node_report(w, WORLD_TERM + 1, &r);
    has(w, "a1 stop i1 the leader does not know its sandbox");
}

static void options_are_checked(void **state)
{
    static const char *const wrong[] = {"..", ".", "a/b", "/a", "u2+a", "A"};
    customer_spawn(*state, "ann");
    has(*state, "INVALID subdirectory: f has no writable volume");
    struct world *w = with_volume(state);
    for (size_t k = 0; k < countof(wrong); k++) {
        customer_spawn(w, wrong[k]);
        has(w, "INVALID subdirectory");
    }
    options_spawn(w, nullptr, (struct hold_options){.image = "base"});
    has(w, "DENIED only a build step");
    options_spawn(w, nullptr, (struct hold_options){.saved = "work"});
    has(w, "INVALID a held handler");
    options_spawn(w, "k", (struct hold_options){.subdirectory = "ann"});
    options_spawn(w, "k", (struct hold_options){.subdirectory = "bob"});
    has(w, "CONFLICT the sandbox with the key k has another subdirectory");
}

static void left_is(struct world *w, const char *text)
{
    user_query(w, 9, "sandboxes", "");
    expect_records(w, text);
}

static void a_renewal_outlasts_the_first_timeout_and_a_key_never_shortens(void **state)
{
    struct world *w = with_volume(state);
    struct spawn s = {.hold = HOLD_HANDLER, .key = "k", .timeout_ms = 5000, .ttl_ms = 10000};
    char id[ID_STRING_BYTES];
    user_spawn(w, 1, 7, &s);
    is_ready(w, 1);
    held_report(w, 1, invocation_n(w, 1));
    s.timeout_ms = 60000;
    user_spawn(w, 1, 7, &s);
    has(w, "a1 lease_renewal");
    world_run(w, 20000);
    s.timeout_ms = 1000;
    user_spawn(w, 1, 7, &s);
    hold_spawn(w, "k");
    left_is(w, "left_ms=40000");
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    user_admin(w, 1, "sandbox.renew", id, "timeout", "25h");
    has(w, "INVALID timeout");
    user_admin(w, 1, "sandbox.renew", id, "timeout", "3s");
    left_is(w, "left_ms=3000");
    world_run(w, 16000);
    user_admin(w, 1, "sandbox.renew", id, "timeout", "1h");
    has(w, "NOT_FOUND the sandbox has ended");
}

static void a_key_does_not_shorten_a_hold_that_started_late(void **state)
{
    struct world *w = with_volume(state);
    struct spawn s = {.hold = HOLD_HANDLER, .key = "k", .timeout_ms = 5000};
    user_spawn(w, 1, 7, &s);
    world_run(w, 4000);
    is_ready(w, 1);
    held_report(w, 1, invocation_n(w, 1));
    s.timeout_ms = 2000;
    user_spawn(w, 1, 7, &s);
    assert_null(strstr(w->text, "lease_renewal"));
    s.timeout_ms = 6000;
    user_spawn(w, 1, 7, &s);
    left_is(w, "left_ms=6000");
}

/* ---- Revisions ---- */

/* Revision 2 is current. Revision 3 is held at 0%, mounts /new, and has the instance i1. */
static struct world *with_canary(void **state)
{
    static struct volume_use volume = {
        .path = "/new", .cache = "", .directory = "d", .shared = "", .write = true};
    struct world *w = with_volume(state);
    w->spec.volumes = &volume;
    w->spec.idle_ms = 600000;
    const struct command deploy = {.type = COMMAND_DEPLOY,
                                   .time_ms = w->now.unix_ms,
                                   .command_deploy = {.spec = &w->spec,
                                                      .revision = world_revision(3),
                                                      .steps = &(struct release_step){},
                                                      .steps_count = 1,
                                                      .hold = true}};
    assert_int_equal(world_apply(w, &deploy).code, STATUS_OK);
    world_run(w, 200);
    has(w, "a1 start i1 f");
    agent_ready(w, 1, 1);
    forget_lines(w);
    return w;
}

/* The subdirectory makes the start show the revision's volume. */
static void revision_spawn(struct world *w, const char *key, const char *revision)
{
    options_spawn(w, key, (struct hold_options){.revision = revision, .subdirectory = "x"});
    world_run(w, 300);
}

static void each_hold_gets_the_revision_that_it_names(void **state)
{
    struct world *w = with_canary(state);
    revision_spawn(w, nullptr, "03");
    has(w, "a1 start i2 f /new/x\n");
    hold_spawn(w, nullptr);
    world_run(w, 300);
    has(w, "a1 start i3 f\n");
    revision_spawn(w, nullptr, "02ab");
    has(w, "a1 start i4 f /v/x\n");
    world_run(w, 1000);
    expect(w, "");
    is_ready(w, 2);
    has(w, "invoke v1.1 i2");
    is_ready(w, 3);
    has(w, "invoke v2.1 i3");
    is_ready(w, 4);
    has(w, "invoke v3.1 i4");
}

static void a_hold_names_only_the_current_or_the_canary_revision(void **state)
{
    struct world *w = with_canary(state);
    revision_spawn(w, nullptr, "01");
    has(w, "NOT_FOUND revision 01 is neither the current revision of f nor its canary");
    revision_spawn(w, nullptr, "0");
    has(w, "INVALID revision 0 is ambiguous");
    revision_spawn(w, "a", "02");
    revision_spawn(w, "a", "02ab");
    has(w, "OK v1 existing");
    revision_spawn(w, "a", "03");
    has(w, "CONFLICT the sandbox with the key a was not created for that revision");
}

static void a_waiting_hold_ends_with_its_revision(void **state)
{
    struct world *w = with_canary(state);
    revision_spawn(w, nullptr, "03");
    has(w, "a1 start i2 f /new/x\n");
    user_admin(w, 8, "release.abort", "f", "reason", "");
    is_ready(w, 2);
    world_run(w, 1000);
    assert_null(strstr(w->text, "invoke"));
    assert_null(strstr(w->text, "a1 start"));
    has(w, "a1 stop i2");
    held_call(w, 1, 1, 2);
    has(w, "ended: its revision is no longer the current or the canary revision");
}

static void a_hold_of_the_canary_outlasts_its_promotion(void **state)
{
    struct world *w = with_canary(state);
    revision_spawn(w, nullptr, "03");
    user_admin(w, 8, "release.promote", "f", "reason", "");
    world_run(w, 5000);
    user_query(w, 9, "functions", "f");
    expect_records(w, "revision=03ab");
    is_ready(w, 2);
    has(w, "invoke v1.1 i2");
}

static void a_hold_is_told_of_a_canary(void **state)
{
    struct world *w = with_canary(state);
    revision_spawn(w, nullptr, "02");
    is_ready(w, 2);
    held_report(w, 2, invocation_n(w, 1));
    user_outcome(w, 1, 8, 1, 0);
    world_run(w, 100);
    has(w, "outcome 8 (canary r3) v1");
}

static void a_hold_is_not_told_of_a_staged_deploy(void **state)
{
    struct world *w = with_volume(state);
    have_held(w, 1, nullptr);
    const struct command deploy = {.type = COMMAND_DEPLOY,
                                   .time_ms = w->now.unix_ms,
                                   .command_deploy = {.spec = &w->spec,
                                                      .revision = world_revision(3),
                                                      .application = 1,
                                                      .functions = 1,
                                                      .staged = true}};
    assert_int_equal(world_apply(w, &deploy).code, STATUS_OK);
    assert_non_null(catalog_canary(catalog_function_find(core_catalog(w->core), "f")));
    user_outcome(w, 1, 8, 1, 0);
    world_run(w, 100);
    has(w, "outcome 8 v1");
}

/* ---- Pauses of the leader ---- */

enum { LONG_PAUSE_MS = 2 * SILENCE_LONG_MS, MARGIN_MS = 500 };

/* v1 holds i1. From now on, a long world_tick is a pause. */
static struct world *held_under_a_leader_that_pauses(void **state)
{
    struct world *w = *state;
    w->core->config.pause_ms = CORE_PAUSE_MS;
    user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_HANDLER, .timeout_ms = 3600000});
    world_run(w, 100);
    held_report(w, 1, (struct id128){});
    held_report(w, 1, invocation_n(w, 1));
    forget_lines(w);
    return w;
}

static bool is_open(const struct world *w, struct id128 hold)
{
    return jobs_find(&core_catalog(w->core)->jobs, hold)->state == INVOCATION_QUEUED;
}

/* The agent of n1 registers with the instance that the hold has. */
static void held_register(struct world *w, uint64_t term, struct id128 hold,
                          struct instance_report instance)
{
    struct attempt_report attempt = {.invocation = hold,
                                     .attempt = 1,
                                     .attempt_term = WORLD_TERM,
                                     .instance = instance.instance,
                                     .durable = true};
    instance.hold = HOLD_HANDLER;
    instance.holder = hold;
    instance.concurrency = 2;
    instance.inflight = 1;
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_NODE_REGISTER,
                                   .term = term,
                                   .node_register = {.boot = 1,
                                                     .cpu_millis = WORLD_CPU,
                                                     .memory_bytes = WORLD_MEMORY,
                                                     .instances = &instance,
                                                     .instances_count = 1,
                                                     .attempts = &attempt,
                                                     .attempts_count = 1}});
    w->alive[1] = true;
}

static void first_hold_takes_calls(struct world *w)
{
    world_run(w, MARGIN_MS);
    forget_lines(w);
    held_call(w, 1, 1, 1);
    has(w, " i1 x\n");
}

static void a_pause_is_no_silence_also_if_the_agent_wakes_last(void **state)
{
    struct world *w = held_under_a_leader_that_pauses(state);
    world_tick(w, LONG_PAUSE_MS);
    w->alive[1] = false;
    world_run(w, SILENCE_LONG_MS / 2);
    w->alive[1] = true;
    first_hold_takes_calls(w);
}

static void short_pauses_do_not_add_up_to_a_silence(void **state)
{
    struct world *w = held_under_a_leader_that_pauses(state);
    for (int pauses = 0; pauses < 12; pauses++) {
        world_tick(w, SILENCE_SHORT_MS - MARGIN_MS);
    }
    first_hold_takes_calls(w);
}

/* The leader reads the end of the connection before its first tick. */
static void an_agent_that_gave_up_a_paused_leader_has_time_to_return(void **state)
{
    struct world *w = held_under_a_leader_that_pauses(state);
    w->now.mono_us += LONG_PAUSE_MS * UINT64_C(1000);
    w->now.unix_ms += LONG_PAUSE_MS;
    agent_heartbeat(w, 1, 0);
    agent_close(w, 1);
    w->alive[1] = false;
    world_run(w, SILENCE_LONG_MS / 2);
    agent_open(w, 1);
    held_register(w, WORLD_TERM, invocation_n(w, 1), report_n(w, 1, INSTANCE_READY));
    first_hold_takes_calls(w);

    world_run(w, SILENCE_SHORT_MS);
    agent_close(w, 1);
    w->alive[1] = false;
    world_run(w, SILENCE_SHORT_MS + MARGIN_MS);
    assert_false(is_open(w, invocation_n(w, 1))); /* That end has nothing to do with the pause. */
}

static void a_dead_node_is_lost_under_a_leader_that_keeps_pausing(void **state)
{
    struct world *w = held_under_a_leader_that_pauses(state);
    for (int pauses = 0; pauses < SILENCE_LONG_MS / CORE_PAUSE_MS - 1; pauses++) {
        world_tick(w, LONG_PAUSE_MS);
    }
    assert_true(is_open(w, invocation_n(w, 1)));
    world_tick(w, LONG_PAUSE_MS);
    world_tick(w, LONG_PAUSE_MS);
    assert_false(is_open(w, invocation_n(w, 1)));
}

static void a_new_leader_that_pauses_still_waits_for_the_reports(void **state)
{
    struct world *w = held_under_a_leader_that_pauses(state);
    world_follow(w, "");
    world_tick(w, LONG_PAUSE_MS);
    world_lead(w, WORLD_TERM + 1);
    w->alive[1] = false;
    world_tick(w, LONG_PAUSE_MS);
    world_run(w, SILENCE_LONG_MS / 2);
    held_register(w, WORLD_TERM + 1, invocation_n(w, 1), report_n(w, 1, INSTANCE_READY));
    first_hold_takes_calls(w);
}

static void a_pause_does_not_fail_the_start_of_an_instance(void **state)
{
    struct world *w = held_under_a_leader_that_pauses(state);
    hold_spawn(w, nullptr);
    world_run(w, 100);
    has(w, "a1 start i2");
    world_tick(w, LONG_PAUSE_MS);
    world_run(w, MARGIN_MS);
    held_report(w, 2, (struct id128){});
    has(w, "a1 invoke v2.1 i2");
}

/* ---- Ends that are delayed ---- */

static void a_hold_that_ended_while_its_agent_was_away_keeps_its_cause(void **state)
{
    struct world *w = *state;
    have_held(w, 1, nullptr);
    struct attempt_report finished = {.invocation = invocation_n(w, 1),
                                      .attempt = 1,
                                      .attempt_term = WORLD_TERM,
                                      .instance = instance_n(w, 1),
                                      .durable = true};
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1,
                   &(struct node_register){.boot = 1,
                                           .cpu_millis = WORLD_CPU,
                                           .memory_bytes = WORLD_MEMORY,
                                           .finished = &finished,
                                           .finished_count = 1});
    world_run(w, MARGIN_MS);
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_RESULT,
                                   .result = {.invocation = finished.invocation,
                                              .attempt = 1,
                                              .attempt_term = WORLD_TERM,
                                              .instance = finished.instance,
                                              .durable = true,
                                              .code = STATUS_TIMEOUT,
                                              .message = "its timeout has passed"}});
    world_run(w, MARGIN_MS);
    held_call(w, 1, 1, 1);
    has(w, "the sandbox has ended: its timeout has passed");
}

static void a_lost_hold_ends_although_the_log_refused_its_end_at_first(void **state)
{
    struct world *w = *state;
    have_held(w, 1, nullptr);
    w->propose_code = STATUS_UNAVAILABLE;
    agent_event(w, 1, 1, INSTANCE_ENDED, STATUS_CRASHED, "killed");
    world_run(w, 2000);
    assert_true(is_open(w, invocation_n(w, 1)));
    w->propose_code = STATUS_OK;
    world_run(w, 2000);
    assert_false(is_open(w, invocation_n(w, 1)));
    assert_null(strstr(w->text, "start"));
}

/* ---- Restores ---- */

/* A new cluster, into which a backup with an open hold is restored. */
struct restored {
    struct world *world;
    struct id128 hold;
    struct instance_report instance;
};

static struct restored restored_from(void **state, enum restore_kind kind)
{
    struct world *first = *state;
    struct buffer backup = {};
    have_held(first, 1, "a");
    world_snapshot(first, &backup);
    struct restored r = {.hold = invocation_n(first, 1),
                         .instance = report_n(first, 1, INSTANCE_READY)};
    assert_int_equal(world_teardown(state), 0);
    assert_int_equal(world_setup(state), 0);
    struct world *w = r.world = *state;
    w->seed = 1000; /* Its IDs differ from those of the first cluster. */
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_up(w, 2);
    w->alive[2] = true;
    const struct command restore = {.type = COMMAND_RESTORE,
                                    .by = "",
                                    .command_restore = {.restore = {.high = 1},
                                                        .total = backup.size,
                                                        .data = bytes_of(backup.data, backup.size),
                                                        .kind = kind}};
    assert_int_equal(world_apply(w, &restore).code, STATUS_OK);
    buffer_close(&backup);
    return r;
}

static void restored_call(const struct restored *r)
{
    core_receive(r->world->core, r->world->now, 1,
                 &(struct message){.type = MESSAGE_CALL,
                                   .request = 8,
                                   .call = {.function = "f",
                                            .payload = bytes_of("x", 1),
                                            .hold = r->hold,
                                            .instance = r->instance.instance}});
}

static void has_ended_by_the_restore(const struct restored *r)
{
    assert_null(strstr(r->world->text, "start"));
    restored_call(r);
    has(r->world, "NOT_FOUND the sandbox has ended: the cluster was restored from a backup");
}

static void a_restore_under_another_ca_ends_holds_at_once(void **state)
{
    const struct restored r = restored_from(state, RESTORE_OTHER_CA);
    world_run(r.world, MARGIN_MS);
    has_ended_by_the_restore(&r);
}

static void a_restored_hold_ends_if_its_node_stays_away(void **state)
{
    const struct restored r = restored_from(state, RESTORE_DATA);
    world_run(r.world, SILENCE_LONG_MS - MARGIN_MS);
    assert_true(is_open(r.world, r.hold));
    world_run(r.world, 2 * MARGIN_MS);
    has_ended_by_the_restore(&r);
}

static void a_restored_hold_goes_on_if_its_node_still_runs_it(void **state)
{
    const struct restored r = restored_from(state, RESTORE_DATA);
    world_run(r.world, SILENCE_LONG_MS / 2);
    agent_open(r.world, 1);
    held_register(r.world, WORLD_TERM, r.hold, r.instance);
    world_run(r.world, SILENCE_LONG_MS);
    assert_null(strstr(r.world->text, "start"));
    restored_call(&r);
    has(r.world, "a1 invoke");
}

static void the_next_leader_also_waits_for_the_node_of_a_restored_hold(void **state)
{
    const struct restored r = restored_from(state, RESTORE_DATA);
    world_follow(r.world, "");
    world_lead(r.world, WORLD_TERM + 1);
    core_receive(
        r.world->core, r.world->now, AGENT + 1,
        &(struct message){
            .type = MESSAGE_NODE_REGISTER,
            .term = WORLD_TERM + 1,
            .node_register = {.boot = 1, .cpu_millis = WORLD_CPU, .memory_bytes = WORLD_MEMORY}});
    world_run(r.world, SILENCE_LONG_MS - MARGIN_MS);
    assert_true(is_open(r.world, r.hold));
    world_run(r.world, 2 * MARGIN_MS);
    has_ended_by_the_restore(&r);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_owner_reaches_the_instance_and_only_by_its_hold),
        TEST(a_new_leader_gives_no_hold_a_second_instance),
        TEST(a_new_leader_waits_for_a_slow_node),
        TEST(an_ended_hold_frees_its_key_but_not_from_the_limit),
        TEST(leaving_sandboxes_count_against_the_quota),
        TEST(why_tells_a_waiting_shell_from_its_function),
        TEST(open_holds_are_listed_with_their_instances),
        TEST(a_hold_with_options_gets_only_the_instance_that_was_started_for_it),
        TEST(a_dedicated_instance_ends_with_its_hold),
        TEST(a_failed_start_ends_only_its_own_hold),
        TEST(a_new_leader_gives_a_starting_instance_to_no_hold),
        TEST(options_are_checked),
        TEST(each_hold_gets_the_revision_that_it_names),
        TEST(a_hold_names_only_the_current_or_the_canary_revision),
        TEST(a_waiting_hold_ends_with_its_revision),
        TEST(a_cancel_stores_an_exit_code),
        TEST(a_name_belongs_to_one_open_hold_of_an_application),
        TEST(tags_are_bounded),
        TEST(a_hold_of_the_canary_outlasts_its_promotion),
        TEST(a_hold_is_told_of_a_canary),
        TEST(a_hold_is_not_told_of_a_staged_deploy),
        TEST(a_renewal_outlasts_the_first_timeout_and_a_key_never_shortens),
        TEST(a_key_does_not_shorten_a_hold_that_started_late),
        TEST(a_pause_is_no_silence_also_if_the_agent_wakes_last),
        TEST(short_pauses_do_not_add_up_to_a_silence),
        TEST(an_agent_that_gave_up_a_paused_leader_has_time_to_return),
        TEST(a_dead_node_is_lost_under_a_leader_that_keeps_pausing),
        TEST(a_new_leader_that_pauses_still_waits_for_the_reports),
        TEST(a_pause_does_not_fail_the_start_of_an_instance),
        TEST(a_hold_that_ended_while_its_agent_was_away_keeps_its_cause),
        TEST(a_lost_hold_ends_although_the_log_refused_its_end_at_first),
        TEST(the_next_leader_also_waits_for_the_node_of_a_restored_hold),
        TEST(a_restore_under_another_ca_ends_holds_at_once),
        TEST(a_restored_hold_ends_if_its_node_stays_away),
        TEST(a_restored_hold_goes_on_if_its_node_still_runs_it),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
