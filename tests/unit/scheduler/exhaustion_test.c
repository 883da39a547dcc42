/* The namespace shop exhausts each shared resource of docs/reference/limits.md that the core
 * divides. Each time, bank can still use that resource, and its call, spawn, schedule, deploy and
 * secret succeed. The limits are the defaults, except where a function here lowers one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "tests/unit/scheduler/namespace_kit.h"

#include <stdlib.h>

enum { MIB = 1 << 20, SHOP_USER = 10, SHOP_USERS = 20, BANK_USER = 2 };

/* ---- Item n of each resource. shop's users are not bank's. ---- */

static uint64_t user_of(const char *space, unsigned n)
{
    return strcmp(space, "shop") == 0 ? SHOP_USER + n % SHOP_USERS : BANK_USER;
}

static const char *function_of(const char *space)
{
    return name_of(space, "/", 0);
}

/* LIMIT, with the text in msg, if the last request was refused. */
static enum status_code answer(struct world *w)
{
    const bool refused = strstr(w->text, " LIMIT ") != nullptr;
    (void)snprintf(msg.text, sizeof msg.text, "%.200s", w->text);
    forget_lines(w);
    return refused ? STATUS_LIMIT : STATUS_OK;
}

static enum status_code add_call(struct world *w, const char *space, unsigned n)
{
    user_call(w, user_of(space, n), 100 + n, function_of(space), "ten bytes!", HOUR_MS);
    return answer(w);
}

static enum status_code add_spawn(struct world *w, const char *space, unsigned n)
{
    user_spawn(w, user_of(space, n), 100 + n,
               &(struct spawn){.function = function_of(space),
                               .payload = bytes_of(zeros, SPAWN_INLINE_BYTES_MAX),
                               .delay_ms = HOUR_MS});
    w->invocations.count = 0; /* The world numbers only a few. */
    return answer(w);
}

/* Commits an invocation that does not start. */
static struct id128 invocation_put(struct world *w, const char *space, struct command_spawn s)
{
    s.function = function_of(space);
    s.invocation = (struct id128){1, w->index + 1};
    s.tenant = s.tenant != nullptr ? s.tenant : "user1";
    s.key = s.schedule = "";
    s.priority = SPAWN_PRIORITY_DEFAULT;
    s.ttl_ms = HOUR_MS;
    s.not_before_ms = w->now.unix_ms + HOUR_MS;
    s.deadline_at_ms = w->now.unix_ms + 2 * HOUR_MS;
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_SPAWN, .by = "", .command_spawn = s}), STATUS_OK);
    return s.invocation;
}

/* As the server does for an input of that size. */
static enum status_code spawn_check(struct world *w, uint64_t user, const char *space,
                                    uint64_t bytes)
{
    const struct spawn s = {.function = function_of(space), .key = "", .payload_bytes = bytes};
    return core_spawn_check(w->core, w->now, user, &s, &(struct core_storing){}, &msg).code;
}

static enum status_code add_tenant(struct world *w, const char *space, unsigned n)
{
    char tenant[32];
    (void)snprintf(tenant, sizeof tenant, "token.%s%u", space, n);
    const enum status_code code = spawn_check(w, user_of(space, n), space, MIB);
    if (code == STATUS_OK) {
        (void)invocation_put(w, space, (struct command_spawn){.tenant = tenant});
    }
    return code;
}

static enum status_code add_payload_file(struct world *w, const char *space, unsigned n)
{
    const enum status_code code = spawn_check(w, user_of(space, n), space, 4 * MIB);
    if (code == STATUS_OK) {
        (void)invocation_put(
            w, space,
            (struct command_spawn){.payload_ref = digest_n(space, n), .payload_bytes = 4 * MIB});
    }
    return code;
}

static enum status_code outcome_ask(struct world *w, const char *space, unsigned n,
                                    uint32_t wait_ms)
{
    static struct id128 invocation;
    if (n == 0) {
        invocation = invocation_put(w, space, (struct command_spawn){.tenant = nullptr});
    }
    const struct message m = {.type = MESSAGE_OUTCOME_QUERY,
                              .request = 100 + n,
                              .outcome_query = {.invocation = invocation, .wait_ms = wait_ms}};
    core_receive(w->core, w->now, user_of(space, n), &m);
    return answer(w);
}

static enum status_code add_waiter(struct world *w, const char *space, unsigned n)
{
    return outcome_ask(w, space, n, HOUR_MS);
}

static enum status_code add_reading(struct world *w, const char *space, unsigned n)
{
    return outcome_ask(w, space, n, 0);
}

static enum status_code add_change(struct world *w, const char *space, unsigned n)
{
    static enum status_code code;
    propose_secret(w, name_of(space, "/", n), 1, &code);
    return code == STATUS_UNKNOWN ? STATUS_OK : code;
}

static enum status_code add_named_metrics(struct world *w, const char *space, unsigned n)
{
    assert_int_equal(add_function(w, space, n), STATUS_OK);
    struct function_state *f = function_state_find(w->core, name_of(space, "/", n));
    usage_started(w->core, w->now, f, nullptr);
    return f->usage->named != nullptr ? STATUS_OK : STATUS_LIMIT;
}

/* ---- What must be so before shop begins ---- */

static void nothing_commits(struct world *w)
{
    w->hold = true;
}

static void few_spawns_in_flight(struct world *w)
{
    w->hold = true;
    w->core->work_pending.count_max = 400;
}

static void little_memory_for_calls(struct world *w)
{
    w->core->payload_bytes_max = 1000;
}

static void little_memory(struct world *w)
{
    core_memory(w->core, 100 * MIB);
}

static void default_payload_store(struct world *w)
{
    w->core->config.payload_files_bytes_max = UINT64_C(8) << 30;
}

/* ---- Resources that shop floods without being refused ---- */

/* Deploys functions n1 and so on, which no node fits. */
static void deploy_many(struct world *w, const char *space, unsigned count,
                        struct function_spec spec)
{
    const struct function_spec usual = w->spec;
    w->spec = spec;
    w->spec.cpu_millis = 2 * WORLD_CPU;
    for (unsigned n = 1; n <= count; n++) {
        world_deploy(w, name_of(space, "/", n), 2);
    }
    w->spec = usual;
}

static void flood_schedules(struct world *w)
{
    static struct schedule_spec every[16];
    struct function_spec spec = w->spec;
    for (size_t k = 0; k < 16; k++) {
        every[k] = (struct schedule_spec){.name = &"abcdefghijklmnop"[k], .cron = "@every 1s"};
    }
    spec.schedules = every;
    spec.schedules_count = 16;
    deploy_many(w, "shop", 40, spec);
    world_run(w, 3000);
    assert_in_range(jobs_namespace_find(&catalog(w)->jobs, "shop/n0")->queued, 192, 3 * 256);
}

static void flood_alerts(struct world *w)
{
    struct function_spec spec = w->spec;
    spec.scale_min = 1;
    deploy_many(w, "shop", ALERTS_OF_KIND_MAX + 5, spec);
    world_run(w, 3000);
    deploy_many(w, "bank", 3, spec);
    world_run(w, 3000);
    user_query(w, 1, "alerts", "");
    expect_records(w, "5 more alerts of kind never_fits are not listed");
    expect_records(w, "never_fits/bank/n3");
}

static void flood_decisions(struct world *w)
{
    deploy_many(w, "shop", 20, w->spec);
    decisions_of(w->core, w->now, ABOUT(.function = "bank/n0"), "the first decision");
    for (unsigned n = 0; n < 2 * DECISIONS_TOTAL_MAX; n++) {
        decisions_of(w->core, w->now, ABOUT(.function = name_of("shop", "/", n % 20)),
                     "decision %u", n);
    }
    user_query(w, 1, "why", "bank/n0");
    expect_records(w, "the first decision");
}

/* ---- The table ---- */

static const struct resource {
    const char *name;
    enum status_code (*add)(struct world *w, const char *space, unsigned n); /* NULL: a flood */
    const char *refusal;
    const char *usage; /* shop's row of skep namespace usage; with it comes the alert */
    void (*prepare)(struct world *w);
} resources[] = {
    {"open calls", add_call, "shop/n0 has reached its limit of open calls (100000,",
     "calls used=100000 limit=100000", nullptr},
    {"bytes of open calls", add_call, "limit of open calls (100,",
     "call_bytes used=1000 limit=1000", little_memory_for_calls},
    {"spawns being committed", add_spawn, "shop has reached its limit of uncommitted work", nullptr,
     few_spawns_in_flight},
    {"bytes of spawns being committed", add_spawn, "shop has reached its limit of uncommitted work",
     nullptr, nothing_commits},
    {"stored invocations", add_spawn, "shop has reached its limit of stored invocations",
     "invocation_bytes used=157", little_memory},
    {"tenants", add_tenant, "shop has reached its limit of tenants",
     "tenants used=60000 limit=60000", nullptr},
    {"payload files", add_payload_file, "shop has reached its share of limits.payloads",
     "payload_file_bytes used=53", default_payload_store},
    {"requests that wait for an outcome", add_waiter, "shop has reached its limit of requests",
     "outcome_waits used=100000 limit=100000", nullptr},
    {"requests that read an outcome", add_reading, "too many queries", nullptr, nothing_commits},
    {"scheduled spawns", nullptr, nullptr, nullptr, flood_schedules},
    {"functions", add_function, "shop would have 10000 functions", "functions used=9999 limit=9999",
     nullptr},
    {"specifications", add_large_function, "bytes of function specifications",
     "spec_bytes used=267", nullptr},
    {"code", upload, "shop would have 8126464 bytes of code",
     "code_bytes used=7864320 limit=7864320", nullptr},
    {"changes being committed", add_change, "too many changes are in flight", nullptr,
     nothing_commits},
    {"secrets", add_secret, "shop would have 10001 secrets", "secrets used=10000 limit=10000",
     nullptr},
    {"bytes of secrets", add_large_secret, "bytes of secrets",
     "secret_bytes used=67108864 limit=67108864", nullptr},
    {"API tokens", add_api_token, "shop would have 10001 API tokens",
     "api_tokens used=10000 limit=10000", nullptr},
    {"bindings", add_binding, "shop would have 50000 bindings", "bindings used=49999 limit=49999",
     nullptr},
    {"join tokens", add_join_token, "shop would have 1001 join tokens",
     "join_tokens used=1000 limit=1000", nullptr},
    {"functions with their own metrics", add_named_metrics, "", nullptr, nullptr},
    {"alerts", nullptr, nullptr, nullptr, flood_alerts},
    {"decisions", nullptr, nullptr, nullptr, flood_decisions},
};

/* ---- The test ---- */

static void expect_line(const struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" is not in:\n%s", text, w->text);
    }
}

/* Completes bank's call or attempt with that payload, and returns the invocation's number. */
static unsigned bank_runs(struct world *w, const char *payload)
{
    char tail[32];
    (void)snprintf(tail, sizeof tail, ".1 i1 %s\n", payload);
    for (unsigned waited = 0; strstr(w->text, tail) == nullptr && waited < 2000; waited += 50) {
        world_run(w, 50);
    }
    expect_line(w, tail);
    const char *at = strstr(w->text, tail);
    while (at[-1] != 'v') {
        at--;
    }
    const unsigned invocation = (unsigned)strtoul(at, nullptr, 10);
    (strcmp(payload, "call") == 0 ? agent_result : agent_durable_result)(w, 1, invocation, 1, 1,
                                                                         STATUS_OK, "ok");
    return invocation;
}

static void (*world_send)(void *data, uint64_t peer, const struct message *m);

/* The world's record is too small for the replies to all that shop has in flight. */
static void send_except_to_shop(void *data, uint64_t peer, const struct message *m)
{
    if (peer < SHOP_USER || peer >= SHOP_USER + SHOP_USERS) {
        world_send(data, peer, m);
    }
}

/* bank asks for everything while shop's proposals are still in flight. */
static void bank_works(struct world *w)
{
    static struct schedule_spec tick = {
        .name = "tick", .cron = "@every 1s", .payload = {(const uint8_t *)"tick", 4}};
    enum status_code deployed, stored;
    forget_lines(w);
    user_call(w, BANK_USER, 1, "bank/work", "call", 0);
    user_spawn(w, BANK_USER, 2,
               &(struct spawn){.function = "bank/work", .payload = bytes_of("spawn", 5)});
    propose_secret(w, "bank/db", SECRET_BYTES_MAX, &stored);
    w->spec.schedules = &tick;
    w->spec.schedules_count = 1;
    propose_deploy(w, "bank/cron", &deployed);
    w->hold = false;
    world_send = w->core->env.send;
    w->core->env.send = send_except_to_shop;
    world_commit(w);
    assert_int_equal(stored, STATUS_OK);
    assert_int_equal(deployed, STATUS_OK);
    assert_non_null(secrets_find(&catalog(w)->secrets, "bank/db"));
    expect_line(w, "u2 spawn_reply 2 OK");

    expect_line(w, "a1 start i1 bank/work");
    agent_ready(w, 1, 1);
    (void)bank_runs(w, "call");
    expect_line(w, "u2 call_reply 1 OK ok");
    user_outcome(w, BANK_USER, 3, bank_runs(w, "spawn"), 0);
    expect_line(w, "done OK ok");

    world_run(w, 2100);
    expect_line(w, "a1 start i2 bank/cron");
    agent_ready(w, 1, 2);
    world_run(w, 50);
    expect_line(w, " i2 tick for ");
}

static void exhaust(struct world *w, const struct resource *r)
{
    (void)fill(w, "shop", r->add);
    said(r->refusal);
    if (r->usage != nullptr) {
        user_query(w, 1, "namespace_usage", "shop");
        expect_records(w, r->usage);
        user_query(w, 1, "alerts", "");
        expect_records(w, "kind=namespace_full object=shop");
        assert_null(strstr(w->records, "object=bank"));
    }
    for (unsigned n = 0; n < 3; n++) {
        assert_int_equal(r->add(w, "bank", n), STATUS_OK);
    }
}

/* The namespaces together may hold more than one limit, and a snapshot must still load. */
static void snapshot_loads(struct world *w)
{
    struct buffer snapshot = {};
    void *other;
    (void)world_setup(&other);
    struct core *copy = ((struct world *)other)->core;
    world_snapshot(w, &snapshot);
    assert_int_equal(core_restore(copy, w->now, bytes_of(snapshot.data, snapshot.size), &msg).code,
                     STATUS_OK);
    assert_int_equal(catalog_digest(core_catalog(copy)), catalog_digest(catalog(w)));
    buffer_close(&snapshot);
    (void)world_teardown(&other);
}

static void shop_exhausts_a_resource_and_bank_works(void **state)
{
    const struct resource *r = *state;
    void *world;
    (void)setup(&world);
    struct world *w = world;
    user_open(w, BANK_USER);
    for (unsigned n = 0; n < SHOP_USERS; n++) {
        user_open(w, SHOP_USER + n);
    }
    agent_up(w, 1);
    world_run(w, 1100);
    w->spec.queue_max = 2 * CORE_CALLS_MAX;
    w->spec.scale_max = 1;
    w->spec.concurrency = 2;
    w->spec.timeout_ms = w->spec.idle_ms = HOUR_MS;
    world_deploy(w, "bank/work", 1);
    w->spec.cpu_millis = 2 * WORLD_CPU; /* What fills a resource never starts. */
    world_deploy(w, function_of("shop"), 1);
    world_deploy(w, function_of("bank"), 1);
    w->spec.cpu_millis = WORLD_CPU / 10;

    if (r->prepare != nullptr) {
        r->prepare(w);
    }
    if (r->add != nullptr) {
        exhaust(w, r);
    }
    bank_works(w);
    snapshot_loads(w);
    (void)world_teardown(&world);
}

int main(void)
{
    enum { COUNT = countof(resources) };
    struct resource rows[COUNT];
    struct CMUnitTest tests[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        rows[i] = resources[i];
        tests[i] = (struct CMUnitTest){.name = rows[i].name,
                                       .test_func = shop_exhausts_a_resource_and_bank_works,
                                       .initial_state = &rows[i]};
    }
    return cmocka_run_group_tests_name("exhaustion", tests, nullptr, nullptr);
}
