/* Lives of a small cluster: calls, durable work, a change of the leader, nodes that come again, and
 * each message that reaches the core. */
#include "common/check.h"
#include "proto/codec.h"
#include "proto/items.h"
#include "scheduler/server/base/roles.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/values/function_spec.h"
#include "tests/fuzz/scheduler/core_world.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/lib/fuzz_steps.h"
#include "tests/unit/proto/values.h"

#include <stdcountof.h>

enum { USER = 0, AGENT = WORLD_USERS };
enum { AIM_FIRST = 16 }; /* at the first of three functions, and at the first invocation */

static void put_seed(const char *name, struct buffer *steps)
{
    seed_put(name, bytes_of(steps->data, steps->size));
    buffer_close(steps);
}

/* ---- What one cannot say with a step ---- */

static struct function_spec whole_spec(struct arena *a)
{
    struct function_spec s = value_spec(a);
    s.name = "whole";
    s.runtime = "command";
    s.handler = "";
    s.cpu_millis = 100;
    s.memory_bytes = MANIFEST_MEMORY_BYTES_MIN;
    s.tmp_bytes = 1 << 20;
    s.processes_max = 10;
    s.scale_min = 0;
    s.scale_max = 2;
    s.concurrency = 1;
    s.idle_ms = s.timeout_ms = s.startup_timeout_ms = 1000;
    s.queue_max = 2;
    s.env_count = s.require_count = 1;
    s.env[0] = (struct pair){.key = "KEY", .value = "value"};
    s.require[0] = (struct pair){.key = "zone", .value = "a"};
    s.chunks = bytes_of("0123456789abcdef0123456789abcdef", DIGEST_BYTES);
    s.package_bytes = 10;
    s.retries_max = 2;
    s.retry_backoff_ms = 100;
    s.retry_factor_milli = 2000;
    s.retry_cap_ms = 1000;
    s.running_max = s.rate_burst = s.poison_max = s.durable_queue_max = 2;
    s.rate_milli = 1000;
    s.queue_age_ms = 60000;
    s.data_class = "phi";
    s.schedules_count = 1;
    s.schedules[0] = (struct schedule_spec){.name = "s", .cron = "*/5 * * * *", .catch_up = 1};
    s.image = "";
    s.isolation = "cell";
    s.egress_count = 1;
    s.egress[0].text = "10.0.0.0/8:443/tcp";
    s.gpu_count = 0;
    s.gpu_model = "";
    s.gpu_memory_bytes = 0;
    s.gpu_share_millis = 0;
    s.prefer_count = s.anti_affinity_count = 1;
    s.prefer[0] = (struct pair){.key = "disk", .value = "ssd"};
    s.anti_affinity[0].text = "other";
    s.spread = "zone";
    s.priority = 7;
    s.snapshot = "";
    return s;
}

static void deploy_seed(void)
{
    struct arena a = {};
    struct buffer out = {};
    struct function_spec spec = whole_spec(&a);
    struct image_spec image = {.name = "base",
                               .digest = {{3}},
                               .bytes = 100,
                               .lists = bytes_of("0123456789abcdef0123456789abcdef", DIGEST_BYTES),
                               .workdir = ""};
    struct message m = {.type = MESSAGE_DEPLOY, .request = 1, .deploy = {.spec = &spec}};
    step_message_put(&out, USER, 0, &m);
    m = (struct message){.type = MESSAGE_IMAGE_PUT, .request = 2, .image_put = {.spec = &image}};
    step_message_put(&out, USER, 0, &m);
    spec.image = "base";
    m = (struct message){.type = MESSAGE_DEPLOY, .request = 3, .deploy = {.spec = &spec}};
    step_message_put(&out, USER, 0, &m);
    STEPS(&out, {STEP_CALL, 3, 100}, {STEP_ASK, 1, 0}, {STEP_ASK, 3, 3}, {STEP_ASK, 4, 3},
          {STEP_ADMIN, 1, 3}, {STEP_ADMIN, 3, 0}, {STEP_WAIT, 0, 100});
    put_seed("whole_spec", &out);
    arena_close(&a);
}

/* Each message that reaches the core, from its user or agent. */
static void message_seeds(void)
{
    struct arena a = {};
    for (int type = MESSAGE_NONE + 1; type < MESSAGE_TYPE_COUNT_; type++) {
        const struct message m = value_message(&a, (enum message_type)type);
        struct buffer out = {};
        if (!core_world_takes(m.type)) {
            continue;
        }
        STEPS(&out, {STEP_CALL, 0, 200}, {STEP_SPAWN, 1, 0}, {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1},
              {STEP_CONNECT, 2, 0}, {STEP_CONNECT, 2, 0});
        step_message_put(&out, roles_may_send(ROLE_USER, m.type) ? USER : AGENT, 1, &m);
        STEPS(&out, {STEP_WAIT, 0, 40}, {STEP_ASK, 5, 0}, {STEP_ASK, 6, 65}, {STEP_ASK, 7, 65},
              {STEP_ASK, 12, 0});
        put_seed(message_type_name(m.type), &out);
        arena_reset(&a);
    }
    arena_close(&a);
}

/* A value of each kind of setting, and invocations that these limits hold back. */
static void settings_seed(void)
{
    static const char *const settings[][2] = {{"backup.since", "2026-01-02T03:04:05Z"},
                                              {"cluster.finalize_after", "1h"},
                                              {"isolation.interval", "10m"},
                                              {"isolation.required", "cell"},
                                              {"placement.policy", "fgd"},
                                              {"tenant.u1.isolation", "cell"},
                                              {"tenant.u1.queued", "2"},
                                              {"tenant.u1.rate", "0.5/s"},
                                              {"tenant.u1.running", "1"},
                                              {"tenant.default.weight", "3"}};
    struct buffer out = {};
    for (size_t i = 0; i < countof(settings); i++) {
        struct pair value = {.key = "value", .value = settings[i][1]};
        const struct message m = {
            .type = MESSAGE_ADMIN,
            .request = 1,
            .admin = {
                .action = "setting.set", .name = settings[i][0], .args = &value, .args_count = 1}};
        step_message_put(&out, USER, 0, &m);
    }
    STEPS(&out, {STEP_SPAWN, 1, 2}, {STEP_SPAWN, 1, 0}, {STEP_SPAWN, 1, 0}, {STEP_SPAWN, 0, 0},
          {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1}, {STEP_WAIT, 0, 60}, {STEP_ASK, 21, 0},
          {STEP_ASK, 22, 0}, {STEP_DEPLOY, 0, 0});
    put_seed("settings", &out);
}

#define POOL_ADMIN(out, what, ...)                                                                 \
    do {                                                                                           \
        struct pair args[] = {__VA_ARGS__};                                                        \
        const struct message m = {                                                                 \
            .type = MESSAGE_ADMIN, .request = 1, .admin = {what, "cpu", args, countof(args)}};     \
        step_message_put(out, USER, 0, &m);                                                        \
    } while (0)
#define ARG(k, v) ((struct pair){.key = (k), .value = (v)})

static void put_pool_query(struct buffer *out, const char *what)
{
    const struct message m = {
        .type = MESSAGE_QUERY, .request = 1, .query = {what, "cpu", .state = "r", .limit = 4}};
    STEPS(out, {STEP_WAIT, 0, 40}, {STEP_WAIT, 0, 40}, {STEP_WAIT, 0, 40});
    step_message_put(out, USER, 0, &m);
}

static struct core_world *world_after(const struct buffer *steps)
{
    struct core_world *w = core_world_new();
    core_world_begin(w);
    for (struct reader in = reader_of(bytes_of(steps->data, steps->size)); in.rest.size > 0;) {
        core_world_step(w, &in);
    }
    return w;
}

/* The reports name their orders by number, so a change of the numbering would void the seed. */
static void machines_check(const struct buffer *steps)
{
    struct core_world *w = world_after(steps);
    uint32_t states = 0;
    const struct catalog *c = core_catalog(core_world_core(w));
    for (const struct catalog_machine *m = c->machines; m != nullptr; m = m->hh.next) {
        states |= 1U << m->state;
    }
    CHECK(states == (1U << MACHINE_WANTED | 1U << MACHINE_BOOTING));
    core_world_end(w);
}

/* A pool with every setting, and a runner that reports a list, a new machine and an error. */
static void pool_seed(void)
{
    struct buffer out = {};
    STEPS(&out, {STEP_ADMIN, 21, 0}); /* cluster.finalize */
    POOL_ADMIN(&out, "pool.set", ARG("min", "2"), ARG("max", "4"), ARG("spare", "99%"),
               ARG("boot_max", "90s"), ARG("idle", "1s"), ARG("max_age", "1m"), ARG("cpu", "2"),
               ARG("memory", "2Gi"), ARG("gpus", "1"), ARG("gpu_model", "H100"),
               ARG("gpu_memory", "1Gi"), ARG("egress", "yes"), ARG("external", "no"),
               ARG("label", "zone=a"), ARG("option", "type=large"));
    put_pool_query(&out, "pool_orders");
    POOL_ADMIN(&out, "pool.report", ARG("order", "1-2"), ARG("machine", "left running"),
               ARG("machine", "left stopped"));
    put_pool_query(&out, "pool_orders");
    POOL_ADMIN(&out, "pool.report", ARG("order", "1-3"), ARG("id", "i-1"));
    POOL_ADMIN(&out, "pool.report", ARG("order", "1-4"), ARG("error", "quota"),
               ARG("message", "full"), ARG("retry_after_s", "1"));
    put_pool_query(&out, "pool");
    machines_check(&out);
    POOL_ADMIN(&out, "pool.pause", ARG("", ""));
    put_pool_query(&out, "machines");
    POOL_ADMIN(&out, "pool.resume", ARG("", ""));
    POOL_ADMIN(&out, "pool.delete", ARG("force", "no"));
    put_pool_query(&out, "pool_orders");
    POOL_ADMIN(&out, "pool.report", ARG("order", "1-5"));
    STEPS(&out, {STEP_LEAD, 0, 0}, {STEP_LEAD, 0, 0}, {STEP_WAIT, 0, 250});
    POOL_ADMIN(&out, "pool.delete", ARG("force", "yes"));
    put_seed("pool", &out);
}

/* A stream with credit, through a change of the leader, up to a gap. */
static void stream_seed(void)
{
    static const uint8_t data[ITEM_WINDOW_BYTES / 64];
    struct stream_item item = {.data = bytes_of(data, sizeof data)};
    struct message items = {.type = MESSAGE_ITEMS, .items = {.items = &item, .items_count = 1}};
    const struct message call = {
        .type = MESSAGE_CALL, .request = 1000, .call = {.stream = STREAM_ALL}};
    const struct message credit = {.type = MESSAGE_CREDIT, .credit = {.until = UINT64_MAX}};
    struct buffer out = {};
    step_message_put(&out, USER, AIM_FIRST, &call);
    STEPS(&out, {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1});
    step_message_put(&out, AGENT, AIM_FIRST, &items);
    step_message_put(&out, USER, AIM_FIRST, &credit);
    STEPS(&out, {STEP_LEAD, 0, 0});
    items.items.offset = item_cost(sizeof data);
    step_message_put(&out, AGENT, AIM_FIRST, &items);
    step_message_put(&out, AGENT, AIM_FIRST, &items);
    struct core_world *w = world_after(&out);
    const struct core_stats stats = core_stats(core_world_core(w));
    CHECK(stats.stream_items == 2 && stats.streams_broken == 1);
    core_world_end(w);
    put_seed("stream", &out);
}

void seeds_make(void)
{
    struct buffer out = {};
    STEPS(&out, {STEP_CALL, 0, 200}, {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1}, {STEP_READY, 1, 1},
          {STEP_RESULT, 0, 0}, {STEP_CALL, 0, 100}, {STEP_RESULT, 1, 8}, {STEP_CALL, 0, 10},
          {STEP_WAIT, 0, 20}, {STEP_ENDED, 1, 0}, {STEP_ASK, 16, 0}, {STEP_ASK, 4, 0});
    put_seed("calls", &out);
    STEPS(&out, {STEP_SPAWN, 1, 2}, {STEP_SPAWN, 1, 2}, {STEP_SPAWN, 0, 130}, {STEP_WAIT, 0, 40},
          {STEP_READY, 0, 1}, {STEP_READY, 1, 1}, {STEP_RESULT, 0, 8}, {STEP_WAIT, 0, 60},
          {STEP_RESULT, 1, 8}, {STEP_WAIT, 0, 100}, {STEP_RESULT, 2, 8}, {STEP_ASK, 17, 0},
          {STEP_ASK, 18, 128}, {STEP_ASK, 19, 0}, {STEP_ADMIN, 14, 128}, {STEP_ADMIN, 13, 129},
          {STEP_ADMIN, 15, 128}, {STEP_WAIT, 255, 255}, {STEP_ASK, 20, 0});
    put_seed("durable", &out);
    STEPS(&out, {STEP_CALL, 0, 200}, {STEP_SPAWN, 1, 0}, {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1},
          {STEP_READY, 1, 1}, {STEP_LEAD, 0, 0}, {STEP_LEAD, 0, 0}, {STEP_REGISTER, 0, 10},
          {STEP_WAIT, 0, 40}, {STEP_RESULT, 0, 0}, {STEP_RESULT, 1, 0}, {STEP_CONNECT, 2, 0},
          {STEP_WAIT, 0, 100}, {STEP_CONNECT, 2, 0}, {STEP_REGISTER, 0, 130});
    put_seed("leader", &out);
    STEPS(&out, {STEP_REGISTER, 1, 15}, {STEP_CALL, 2, 200}, {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1},
          {STEP_ADMIN, 6, 65}, {STEP_ADMIN, 9, 64}, {STEP_WAIT, 0, 40}, {STEP_HEARTBEAT, 1, 0},
          {STEP_ADMIN, 7, 65}, {STEP_ASK, 5, 0}, {STEP_ASK, 9, 0}, {STEP_ASK, 11, 65});
    put_seed("nodes", &out);
    STEPS(&out, {STEP_DEPLOY, 129, 0}, {STEP_ASK, 200, 0}, {STEP_WAIT, 0, 40}, {STEP_READY, 0, 1},
          {STEP_READY, 1, 1}, {STEP_WAIT, 0, 40}, {STEP_SPAWN, 0, 0}, {STEP_RESULT, 0, 8},
          {STEP_RESULT, 1, 8}, {STEP_ASK, 192, 0}, {STEP_ASK, 203, 0}, {STEP_ASK, 193, 0},
          {STEP_LEAD, 0, 0}, {STEP_LEAD, 0, 0}, {STEP_REGISTER, 0, 10}, {STEP_ASK, 196, 0},
          {STEP_DEPLOY, 192, 8}, {STEP_ASK, 194, 0}, {STEP_ASK, 195, 0}, {STEP_WAIT, 0, 100});
    put_seed("release", &out);
    deploy_seed();
    settings_seed();
    pool_seed();
    stream_seed();
    message_seeds();
}
