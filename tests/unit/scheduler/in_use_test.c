/* Revision 2 of "f" names a secret, an image, a layer, a shared volume and a cache. They are
 * in use for as long as that revision serves or runs work. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/store/image_map.h"
#include "proto/holds.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>

enum { HOUR_MS = 3600000, AGENT = 101 };

static void on_done(void *, struct status s, const char *message, uint64_t)
{
    if (!status_is_ok(s)) {
        fail_msg("%s", message);
    }
}

static void submit(struct world *w, struct command cmd)
{
    cmd.by = "user/a";
    core_submit(w->core, w->now, &cmd, on_done, nullptr);
    world_commit(w);
}

static void deploy(struct world *w, struct function_spec *spec, unsigned revision)
{
    submit(w, (struct command){
                  .type = COMMAND_DEPLOY,
                  .command_deploy = {.spec = spec, .revision = world_revision(revision)}});
    world_run(w, 100);
}

static void secret_set(struct world *w)
{
    submit(w, (struct command){.type = COMMAND_SECRET_PUT,
                               .command_secret_put = {.name = "db", .value = bytes_of("x", 1)}});
}

static void image_put(struct world *w, const char *space, const char *name, char *pin)
{
    const struct digest one = {{1}};
    struct image_spec spec = {.name = name,
                              .space = space,
                              .digest = one,
                              .bytes = IMAGE_CHUNK_BYTES,
                              .lists = bytes_of(one.v, DIGEST_BYTES),
                              .workdir = ""};
    submit(w, (struct command){.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &spec}});
    image_ref_format(name, &one, pin);
}

static int setup(void **state)
{
    char image[IMAGE_REF_BYTES], layer[IMAGE_REF_BYTES];
    assert_int_equal(world_setup_led(state), 0);
    struct world *w = *state;
    w->alive[1] = true;
    w->spec.idle_ms = w->spec.timeout_ms = w->spec.startup_timeout_ms = HOUR_MS;
    secret_set(w);
    image_put(w, "", "base", image);
    image_put(w, "default", "packages.python", layer);
    struct function_spec spec = w->spec;
    spec.image = image;
    spec.layers = &(struct pair){.key = "python", .value = layer};
    spec.secrets = &(struct secret_use){.name = "db", .version = 1, .env = ""};
    spec.layers_count = spec.secrets_count = 1;
    spec.volumes = (struct volume_use[]){{.path = "/v", .shared = "data", .write = true},
                                         {.path = "/c", .cache = "weights"}};
    spec.volumes_count = 2;
    deploy(w, &spec, 2);
    return 0;
}

/* The node reports i1 of revision 2, which runs v1 if it is busy. */
static void report(struct world *w, uint64_t term, enum hold_kind hold, bool busy)
{
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    struct attempt_report a = {
        .invocation = invocation_n(w, 1), .attempt = 1, .instance = i.instance};
    i.revision = world_revision(2);
    i.inflight = busy;
    i.hold = hold;
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = term,
                              .node_register = {.boot = 1,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = WORLD_MEMORY,
                                                .instances = &i,
                                                .instances_count = 1,
                                                .attempts = &a,
                                                .attempts_count = busy}};
    agent_close(w, 1);
    agent_open(w, 1);
    core_receive(w->core, w->now, AGENT, &m);
    world_run(w, 100);
}

static void expect_listed(struct world *w, const char *what, const char *text, bool listed)
{
    user_query(w, 1, what, "");
    if ((strstr(w->records, text) != nullptr) != listed) {
        fail_msg("%s: %s", text, w->records);
    }
}

/* how NULL: nothing is in use. answer: part of the reply to each deletion. */
static void expect_use(struct world *w, const char *how, const char *answer)
{
    static const char *const deletions[][2] = {{"secret.delete", "db"},
                                               {"image.delete", "base"},
                                               {"image.delete", "default/packages.python"}};
    char row[100];
    struct volume_inventory v = {
        .why = "", .caches = &(struct cache_report){.name = "weights"}, .caches_count = 1};
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_HEARTBEAT,
                                   .heartbeat = {.volumes = &v, .volumes_count = 1}});
    (void)snprintf(row, sizeof row, "volume=data namespace=default function=f revision=%s",
                   how != nullptr ? how : "");
    expect_listed(w, "shared_volumes", row, how != nullptr);
    expect_listed(w, "secrets", "used_by=f", how != nullptr);
    expect_listed(w, "caches", "used_by=\n", how == nullptr);
    expect_listed(w, "images", "in_use=true", how != nullptr);
    user_admin(w, 2, "image.gc", "", nullptr, nullptr);
    for (size_t k = 0; k < countof(deletions); k++) {
        forget_lines(w);
        user_admin(w, 3, deletions[k][0], deletions[k][1], nullptr, nullptr);
        if (strstr(w->text, answer) == nullptr) {
            fail_msg("%s: %s", deletions[k][1], w->text);
        }
    }
}

/* Revision 3, which names nothing, takes over. */
static void replace(struct world *w)
{
    deploy(w, &w->spec, 3);
    agent_ready(w, 1, 2);
    world_run(w, 100);
}

static void a_revision_that_serves_until_its_successor_starts_counts(void **state)
{
    struct world *w = *state;
    expect_use(w, "current", "CONFLICT function f uses");
    report(w, WORLD_TERM, HOLD_NONE, false);
    deploy(w, &w->spec, 3);
    expect_use(w, "serving", "which still serves");
    for (unsigned n = 0; n < 2 * CATALOG_SECRET_VERSIONS_MAX; n++) {
        secret_set(w);
    }
    assert_non_null(secret_version_find(secrets_find(&core_catalog(w->core)->secrets, "db"), 1));
    replace(w);
    expect_use(w, nullptr, "reply 3 OK");
}

static void running_work_counts_after_any_number_of_deploys(void **state)
{
    struct world *w = *state;
    report(w, WORLD_TERM, HOLD_NONE, true);
    replace(w);
    for (unsigned n = 4; n < 3 * CATALOG_REVISIONS_MAX; n++) {
        expect_use(w, "running", "which still runs work");
        deploy(w, &w->spec, n);
    }
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    expect_use(w, nullptr, "reply 3 OK");
}

static void a_new_leader_waits_to_hear_of_a_sandbox(void **state)
{
    struct world *w = *state;
    deploy(w, &w->spec, 3);
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    world_run(w, 5000);
    expect_use(w, "unknown", "has not reported to the leader");
    report(w, WORLD_TERM + 1, HOLD_EXEC, true);
    expect_use(w, "running", "which still runs work");
}

static void a_node_that_never_reports_delays_deletions_briefly(void **state)
{
    struct world *w = *state;
    deploy(w, &w->spec, 3);
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    world_run(w, 29900);
    expect_listed(w, "secrets", "used_by=f", true);
    world_run(w, 100);
    expect_listed(w, "secrets", "used_by=f", false);
}

static void work_on_a_lost_node_counts_while_it_may_resume(void **state)
{
    struct world *w = *state;
    world_run(w, 60000);
    report(w, WORLD_TERM, HOLD_NONE, true);
    replace(w);
    agent_close(w, 1);
    expect_listed(w, "shared_volumes", "revision=running", true);
    world_run(w, 25000);
    expect_listed(w, "shared_volumes", "revision=unknown", true);
    world_run(w, 15000);
    expect_listed(w, "shared_volumes", "volume=", false);
}

static void a_call_of_a_deleted_function_may_use_any_volume(void **state)
{
    struct world *w = *state;
    report(w, WORLD_TERM, HOLD_NONE, true);
    user_admin(w, 2, "function.delete", "f", nullptr, nullptr);
    expect_listed(w, "shared_volumes", "volume=* namespace=default function=f", true);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    expect_listed(w, "shared_volumes", "volume=", false);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_revision_that_serves_until_its_successor_starts_counts),
        TEST(running_work_counts_after_any_number_of_deploys),
        TEST(a_new_leader_waits_to_hear_of_a_sandbox),
        TEST(a_node_that_never_reports_delays_deletions_briefly),
        TEST(work_on_a_lost_node_counts_while_it_may_resume),
        TEST(a_call_of_a_deleted_function_may_use_any_volume),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
