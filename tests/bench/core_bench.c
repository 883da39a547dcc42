/* What the leader's core alone costs, against the number of nodes:
 *
 *     core_bench [--only PART] [NODES...]
 *
 * PART: call, start, rest, waiting, nodes, leader, replay, or full, which runs only when named.
 * Prints core_ROW_NODES lines, in the processor time of this thread. The clock of the cluster is
 * virtual, agents are played by this file and obey at once, and proposals commit at once. Under
 * callgrind each row is a dump of its instructions, which core_bench.py compares.
 *
 * Thread: one. */
#include "common/check.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/core/core.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <uthash.h>
#include <valgrind/callgrind.h>

enum {
    NODES_MIN = 1000,
    NODES_MAX = 10000,
    INSTANCES_MAX = 2 * NODES_MAX,
    LOG_MAX = 4 * NODES_MAX,
    SAMPLES_MAX = NODES_MAX,
    USER = 1, /* the peer; that of node n is AGENTS + n */
    AGENTS = 2,
    TICKS_A_SECOND = 1000 / CORE_TICK_MS,
    SETTLE_TICKS = 2 * TICKS_A_SECOND,
    REPORT_TICKS = 2 * TICKS_A_SECOND, /* over which the agents find a new leader */
    LEASE_TICKS = 4 * TICKS_A_SECOND,  /* a silent node is lost by then */
    FUNCTIONS_MANY = 10000,
    FUNCTIONS_WAITING = 1000,
    FUNCTIONS_CALLED = 10,
    CALLS = 1000,
    NODES_LEAVING = 100,
    CPU_MILLIS = 500,
    CPU_MILLIS_NOWHERE = 1000 * 1000,
    MEMORY_BYTES = 256 << 20,
    HOUR_MS = 3600 * 1000,
    FULL_NODE_INSTANCES = 4,
    FULL_NAMESPACES = 100,
    FULL_START_TICKS = TICKS_A_SECOND / 2,
    FULL_JOB_TICKS = 10 * TICKS_A_SECOND, /* the mean */
    FULL_PHASE_TICKS = 20 * TICKS_A_SECOND,
};

struct played_instance {
    struct id128 id;
    struct digest revision;
    char function[NAME_BYTES_MAX + 1];
    struct played_instance *next; /* of its node */
};

struct played_node {
    struct played_instance *instances;
    bool registered;
};

struct log_entry {
    uint64_t ticket; /* 0: not proposed by the core */
    struct buffer bytes;
};

/* An instance of the part `full`, whose agent takes time to obey. */
struct timed_instance {
    struct played_instance played;
    size_t node, function;
    bool stopped;
    UT_hash_handle hh;
};

struct timed_order {
    struct timed_instance *instance;
    uint32_t type;
    struct id128 invocation;
    uint32_t attempt;
    struct timed_order *next; /* that is done in the same tick */
};

static struct bench {
    struct core *core;
    struct core_time now;
    uint64_t term, random, ticks;
    size_t nodes_count;
    struct played_node nodes[NODES_MAX];
    struct played_instance instances[INSTANCES_MAX];
    size_t instance_nodes[INSTANCES_MAX];
    size_t started, confirmed; /* of instances */
    struct log_entry log[LOG_MAX];
    size_t logged, applied, compacted;
    struct message invoke; /* the last one; its pointers are not valid */
    uint64_t invoke_peer;
    struct {
        bool on;
        struct timed_instance *instances;
        struct timed_order *orders[2 * FULL_JOB_TICKS];
        uint32_t queued[NODES_MAX], held[NODES_MAX]; /* by function */
    } full;
} bench;

/* ---- Measuring ---- */

static struct meter {
    double begun_us, floor_us; /* floor: what a span of nothing takes */
    double samples_us[SAMPLES_MAX];
    size_t count;
    double sum_us;
} meter;

static double thread_us(void)
{
    struct timespec t;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t) == 0);
    return (double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3;
}

static void span_begin(void)
{
    meter.begun_us = thread_us();
    CALLGRIND_TOGGLE_COLLECT;
}

static void span_end(void)
{
    CALLGRIND_TOGGLE_COLLECT;
    double us = thread_us() - meter.begun_us - meter.floor_us;
    us = us < 0 ? 0 : us;
    meter.sum_us += us;
    if (meter.count < SAMPLES_MAX) {
        meter.samples_us[meter.count++] = us;
    }
}

static int sample_compare(const void *a, const void *b)
{
    const double *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

static double meter_percentile_us(size_t percent)
{
    qsort(meter.samples_us, meter.count, sizeof meter.samples_us[0], sample_compare);
    return meter.samples_us[meter.count * percent / 100];
}

static void show(const char *row, double value, const char *unit)
{
    (void)printf("core_%s_%zu %.2f %s\n", row, bench.nodes_count, value, unit);
    (void)fflush(stdout);
}

/* Shows what the spans since the last row took, for each of so many events. */
static void row_end(const char *row, size_t events)
{
    char dump[100];
    (void)snprintf(dump, sizeof dump, "%s %zu", row, events);
    CALLGRIND_DUMP_STATS_AT(dump);
    show(row, meter.sum_us / (double)events, "us");
    meter.count = 0;
    meter.sum_us = 0;
}

static void meter_init(void)
{
    for (size_t i = 0; i < CALLS; i++) {
        span_begin();
        span_end();
    }
    meter = (struct meter){.floor_us = meter_percentile_us(50)};
}

/* ---- The core's environment ---- */

static uint64_t env_random(void *)
{
    bench.random = bench.random * UINT64_C(6364136223846793005) + 1;
    return bench.random ^ (bench.random >> 32);
}

static void order_add(struct timed_order order, uint64_t ticks)
{
    struct timed_order **due = &bench.full.orders[(bench.ticks + ticks) % (2 * FULL_JOB_TICKS)];
    order.next = *due;
    *due = mem_must(mem_alloc(sizeof order));
    **due = order;
}

static void order_take(size_t node, const struct message *m)
{
    struct timed_instance *i;
    if (m->type == MESSAGE_START) {
        const char *name = m->start.spec->name;
        i = mem_must(mem_alloc(sizeof *i));
        *i = (struct timed_instance){
            .played = {.id = m->start.instance, .revision = m->start.revision},
            .node = node,
            .function = strtoul(strchr(name, '/') + 2, nullptr, 10)};
        memcpy(i->played.function, name, strlen(name) + 1);
        HASH_ADD(hh, bench.full.instances, played.id, sizeof i->played.id, i);
        bench.full.held[i->function]++;
        order_add((struct timed_order){.instance = i, .type = m->type}, FULL_START_TICKS);
    } else if (m->type == MESSAGE_STOP) {
        HASH_FIND(hh, bench.full.instances, &m->stop.instance, sizeof m->stop.instance, i);
        CHECK(i != nullptr && !i->stopped);
        i->stopped = true;
        bench.full.held[i->function]--;
        order_add((struct timed_order){.instance = i, .type = m->type}, 2);
    } else if (m->type == MESSAGE_INVOKE) {
        HASH_FIND(hh, bench.full.instances, &m->invoke.instance, sizeof m->invoke.instance, i);
        CHECK(i != nullptr);
        bench.full.queued[i->function]--;
        order_add((struct timed_order){.instance = i,
                                       .type = m->type,
                                       .invocation = m->invoke.invocation,
                                       .attempt = m->invoke.attempt},
                  FULL_JOB_TICKS / 2 + env_random(nullptr) % FULL_JOB_TICKS);
    }
}

static void env_send(void *, uint64_t peer, const struct message *m)
{
    if (bench.full.on) {
        order_take(peer - AGENTS, m);
        return;
    }
    if (m->type == MESSAGE_INVOKE) {
        bench.invoke = *m;
        bench.invoke_peer = peer;
    }
    if (m->type != MESSAGE_START) {
        return;
    }
    CHECK(bench.started < INSTANCES_MAX);
    bench.instance_nodes[bench.started] = peer - AGENTS;
    struct played_instance *i = &bench.instances[bench.started++];
    i->id = m->start.instance;
    i->revision = m->start.revision;
    memcpy(i->function, m->start.spec->name, strlen(m->start.spec->name) + 1);
}

static struct status env_propose(void *, uint64_t ticket, const struct command *c)
{
    CHECK(bench.logged < LOG_MAX);
    struct log_entry *e = &bench.log[bench.logged++];
    e->ticket = ticket;
    return command_encode(c, &e->bytes);
}

/* ---- The log ---- */

static void log_commit(void)
{
    while (bench.applied < bench.logged) {
        struct log_entry *e = &bench.log[bench.applied++];
        struct arena arena = {};
        struct command c;
        struct errmsg msg = {.text = ""};
        CHECK(
            status_is_ok(command_decode(bytes_of(e->bytes.data, e->bytes.size), &arena, &c, &msg)));
        const uint64_t index = bench.compacted + bench.applied;
        struct status s = core_apply(bench.core, bench.now, index, &c, &msg);
        CHECK(status_is_ok(s) || e->ticket != 0);
        if (e->ticket != 0) {
            core_proposed(bench.core, bench.now, e->ticket, status_ok(), index);
        }
        arena_close(&arena);
    }
}

static void log_compact(void)
{
    for (size_t k = 0; k < bench.logged; k++) {
        buffer_close(&bench.log[k].bytes);
        bench.log[k] = (struct log_entry){};
    }
    bench.compacted += bench.logged;
    bench.logged = bench.applied = 0;
}

static void log_deploy(const char *name, uint32_t min, uint32_t cpu_millis, bool idle_auto)
{
    static const uint8_t chunk[DIGEST_BYTES];
    struct function_spec spec = {.name = name,
                                 .runtime = "c",
                                 .handler = "./f",
                                 .cpu_millis = cpu_millis,
                                 .memory_bytes = MEMORY_BYTES,
                                 .processes_max = 1,
                                 .scale_min = min,
                                 .scale_max = CALLS,
                                 .concurrency = 1,
                                 .idle_ms = idle_auto ? 60 * 1000 : HOUR_MS,
                                 .idle_auto = idle_auto,
                                 .queue_max = CALLS,
                                 .timeout_ms = HOUR_MS,
                                 .startup_timeout_ms = HOUR_MS,
                                 .chunks = bytes_of(chunk, sizeof chunk),
                                 .package_bytes = 1};
    struct command c = {.type = COMMAND_DEPLOY,
                        .by = "user",
                        .time_ms = bench.now.unix_ms,
                        .command_deploy.spec = &spec};
    memcpy(c.command_deploy.revision.v, &bench.logged, sizeof bench.logged);
    CHECK(status_is_ok(env_propose(nullptr, 0, &c)));
}

static void log_deploys(const char *stem, size_t count, uint32_t min, uint32_t cpu_millis)
{
    char name[NAME_BYTES_MAX + 1];
    for (size_t k = 0; k < count; k++) {
        (void)snprintf(name, sizeof name, "%s%zu", stem, k);
        log_deploy(name, min, cpu_millis, false);
    }
}

/* ---- Agents ---- */

static struct instance_report instance_ready(const struct played_instance *i)
{
    return (struct instance_report){.instance = i->id,
                                    .revision = i->revision,
                                    .function = i->function,
                                    .state = INSTANCE_READY,
                                    .concurrency = 1,
                                    .cpu_millis = CPU_MILLIS,
                                    .memory_bytes = MEMORY_BYTES,
                                    .message = "",
                                    .origin = "cold",
                                    .origin_why = ""};
}

static void node_connect(size_t n)
{
    struct identity who = {.role = ROLE_AGENT};
    (void)snprintf(who.name.text, sizeof who.name.text, "n%05zu", n);
    core_peer_open(bench.core, bench.now, AGENTS + n, &who);
    core_agent_speaks(bench.core, AGENTS + n, VERSION_LATEST);
}

/* Nodes have four sizes, except in the part `full`. */
static void node_register(size_t n)
{
    enum { REPORTS_MAX = 256 };
    static struct instance_report reports[REPORTS_MAX];
    struct message m = {.type = MESSAGE_NODE_REGISTER,
                        .request = 1,
                        .term = bench.term,
                        .node_register = {.boot = n + 1,
                                          .cpu_millis = UINT32_C(8000) << (n % 4),
                                          .memory_bytes = UINT64_C(32) << (30 + n % 4),
                                          .instances = reports,
                                          .unix_ms = bench.now.unix_ms}};
    if (bench.full.on) {
        m.node_register.cpu_millis = FULL_NODE_INSTANCES * CPU_MILLIS;
        m.node_register.processors = FULL_NODE_INSTANCES;
    }
    for (const struct played_instance *i = bench.nodes[n].instances; i != nullptr; i = i->next) {
        CHECK(m.node_register.instances_count < REPORTS_MAX);
        reports[m.node_register.instances_count++] = instance_ready(i);
    }
    core_receive(bench.core, bench.now, AGENTS + n, &m);
    bench.nodes[n].registered = true;
}

static void node_leave(size_t n)
{
    core_peer_close(bench.core, bench.now, AGENTS + n);
    bench.nodes[n].registered = false;
}

static void node_beat(size_t n)
{
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .request = 1,
                              .term = bench.term,
                              .heartbeat = {.sequence = bench.ticks, .unix_ms = bench.now.unix_ms}};
    if (bench.nodes[n].registered) {
        core_receive(bench.core, bench.now, AGENTS + n, &m);
    }
}

static void starts_confirm(void)
{
    for (; bench.confirmed < bench.started; bench.confirmed++) {
        struct played_instance *i = &bench.instances[bench.confirmed];
        size_t n = bench.instance_nodes[bench.confirmed];
        i->next = bench.nodes[n].instances;
        bench.nodes[n].instances = i;
        struct instance_report report = instance_ready(i);
        const struct message m = {
            .type = MESSAGE_INSTANCE_EVENT, .term = bench.term, .instance_event.report = &report};
        core_receive(bench.core, bench.now, AGENTS + n, &m);
    }
}

/* ---- The cluster ---- */

/* The time of a tick passes, in which some nodes send the heartbeat of this second. */
static void time_pass(void)
{
    bench.now.mono_us += (uint64_t)CORE_TICK_MS * 1000;
    bench.now.unix_ms += CORE_TICK_MS;
    for (size_t n = bench.ticks++ % TICKS_A_SECOND; n < bench.nodes_count; n += TICKS_A_SECOND) {
        node_beat(n);
    }
    log_commit();
    starts_confirm();
}

static void ticks_run(size_t count)
{
    for (size_t k = 0; k < count; k++) {
        time_pass();
        core_tick(bench.core, bench.now);
    }
}

static void ticks_measure(size_t count)
{
    for (size_t k = 0; k < count; k++) {
        time_pass();
        span_begin();
        core_tick(bench.core, bench.now);
        span_end();
    }
}

/* Another scheduler takes the place of the last one; it has applied nothing yet. */
static void scheduler_replace(void)
{
    const struct core_env env = {.send = env_send, .propose = env_propose, .random = env_random};
    const struct identity user = {.role = ROLE_USER, .name.text = "user"};
    core_free(bench.core);
    bench.core = mem_must(core_new(&env, &(struct core_config){}));
    core_peer_open(bench.core, bench.now, USER, &user);
    bench.applied = 0;
    for (size_t n = 0; n < bench.nodes_count; n++) {
        bench.nodes[n].registered = false;
    }
}

static void scheduler_lead(void)
{
    core_role(bench.core, bench.now, true, ++bench.term, "s1", "127.0.0.1:1");
}

static void cluster_open_empty(size_t nodes)
{
    const struct command version = {.type = COMMAND_CLUSTER_VERSION,
                                    .by = "user",
                                    .command_cluster_version.version = VERSION_LATEST};
    bench.now = (struct core_time){.mono_us = 1000000, .unix_ms = UINT64_C(1700000000000)};
    bench.nodes_count = nodes;
    scheduler_replace();
    CHECK(status_is_ok(env_propose(nullptr, 0, &version)));
    log_commit();
    scheduler_lead();
    for (size_t n = 0; n < nodes; n++) {
        node_connect(n);
        node_register(n);
        log_commit();
    }
}

/* A leader with so many nodes, and as many instances, spread over so many functions. */
static void cluster_open(size_t nodes, size_t functions)
{
    cluster_open_empty(nodes);
    log_deploys("warm", functions, (uint32_t)(nodes / functions), CPU_MILLIS);
    ticks_run(SETTLE_TICKS);
    CHECK(core_stats(bench.core).instances_ready == nodes / functions * functions);
    CALLGRIND_START_INSTRUMENTATION; /* Without it callgrind is several times as fast. */
}

static void cluster_close(void)
{
    CALLGRIND_STOP_INSTRUMENTATION;
    core_free(bench.core);
    log_compact();
    memset(&bench, 0, sizeof bench);
}

/* ---- The parts ---- */

/* One call a millisecond, so that the rounds which calls cause are counted too. */
static void calls_measure(const char *function, const char *row)
{
    struct message call = {.type = MESSAGE_CALL, .call = {.function = function}};
    const uint64_t ok = core_stats(bench.core).calls_ok;
    for (size_t k = 0; k < CALLS; k++) {
        call.request = k + 1;
        span_begin();
        core_receive(bench.core, bench.now, USER, &call);
        const struct message result = {.type = MESSAGE_RESULT,
                                       .term = bench.term,
                                       .result = {.invocation = bench.invoke.invoke.invocation,
                                                  .attempt = bench.invoke.invoke.attempt,
                                                  .instance = bench.invoke.invoke.instance,
                                                  .attempt_term = bench.term,
                                                  .message = ""}};
        core_receive(bench.core, bench.now, bench.invoke_peer, &result);
        span_end();
        if (k % CORE_TICK_MS == 0) {
            ticks_measure(1);
        }
    }
    CHECK(core_stats(bench.core).calls_ok == ok + CALLS);
    row_end(row, CALLS);
}

/* From a call that finds an idle instance to its answer. */
static void part_call(size_t nodes)
{
    cluster_open(nodes, 100);
    log_deploy("fixed", 1, CPU_MILLIS, false);
    log_deploy("auto", 1, CPU_MILLIS, true);
    ticks_run(TICKS_A_SECOND / 5);
    calls_measure("fixed", "call");
    calls_measure("auto", "call_auto");
    cluster_close();
}

/* From the call to its START, with the tick if the start waits for one. */
static void part_start(size_t nodes)
{
    char name[NAME_BYTES_MAX + 1];
    struct message m = {.type = MESSAGE_CALL, .call = {.function = name}};
    cluster_open(nodes, 100);
    log_deploys("cold", FUNCTIONS_CALLED, 0, CPU_MILLIS);
    ticks_run(TICKS_A_SECOND / 10);
    for (size_t k = 0; k < CALLS; k++) {
        const size_t before = bench.started;
        (void)snprintf(name, sizeof name, "cold%zu", k % FUNCTIONS_CALLED);
        m.request = k + 1;
        span_begin();
        core_receive(bench.core, bench.now, USER, &m);
        if (bench.started == before) {
            core_tick(bench.core, bench.now);
        }
        span_end();
        CHECK(bench.started == before + 1);
    }
    show("start_p50", meter_percentile_us(50), "us");
    show("start_p99", meter_percentile_us(99), "us");
    row_end("start", CALLS);
    span_begin();
    starts_confirm();
    span_end();
    row_end("ready", CALLS);
    cluster_close();
}

static void part_rest(size_t nodes)
{
    cluster_open(nodes, 100);
    ticks_measure(TICKS_A_SECOND);
    row_end("tick", TICKS_A_SECOND);
    span_begin();
    for (size_t n = 0; n < nodes; n++) {
        node_beat(n);
    }
    span_end();
    row_end("heartbeat", nodes);
    log_deploys("idle", FUNCTIONS_MANY - 100, 0, CPU_MILLIS);
    ticks_run(TICKS_A_SECOND / 2);
    ticks_measure(TICKS_A_SECOND);
    row_end("tick_functions", TICKS_A_SECOND);
    cluster_close();
}

static void part_waiting(size_t nodes)
{
    cluster_open(nodes, 100);
    log_deploys("huge", FUNCTIONS_WAITING, 1, CPU_MILLIS_NOWHERE);
    ticks_measure(TICKS_A_SECOND / 5);
    row_end("waiting_first", FUNCTIONS_WAITING);
    ticks_measure(TICKS_A_SECOND / 2);
    row_end("tick_waiting", TICKS_A_SECOND / 2);
    cluster_close();
}

/* A loss has the ticks of a lease in it, and the starts that make up for the node. */
static void part_nodes(size_t nodes)
{
    const size_t step = nodes / NODES_LEAVING - 1;
    cluster_open(nodes, 100);
    for (size_t k = 0; k < NODES_LEAVING; k++) {
        span_begin();
        node_leave(k * step);
        node_connect(k * step);
        node_register(k * step);
        span_end();
    }
    row_end("register", NODES_LEAVING);
    span_begin();
    for (size_t k = 0; k < NODES_LEAVING; k++) {
        node_leave(k * step);
    }
    span_end();
    ticks_measure(LEASE_TICKS);
    row_end("lost", NODES_LEAVING);
    CHECK(core_stats(bench.core).nodes_ready == nodes - NODES_LEAVING);
    cluster_close();
}

/* The cost is for each node. */
static void leader_measure(size_t nodes, size_t functions)
{
    char row[64];
    cluster_open(nodes, functions);
    const size_t before = bench.started;
    scheduler_replace();
    log_commit();
    for (size_t n = 0; n < nodes; n++) {
        node_connect(n);
    }
    span_begin();
    scheduler_lead();
    span_end();
    for (size_t tick = 0; tick < REPORT_TICKS; tick++) {
        span_begin();
        for (size_t n = tick; n < nodes; n += REPORT_TICKS) {
            node_register(n);
        }
        span_end();
        ticks_measure(1);
    }
    ticks_measure(SETTLE_TICKS);
    (void)snprintf(row, sizeof row, "leader_%zuf", functions);
    row_end(row, nodes);
    (void)snprintf(row, sizeof row, "leader_%zuf_twice", functions);
    show(row, (double)(bench.started - before), "instances");
    cluster_close();
}

static void part_leader(size_t nodes)
{
    leader_measure(nodes, 100);
    leader_measure(nodes, 1000);
}

/* As many deploys as there are nodes elsewhere, until the scheduler leads. */
static void part_replay(size_t deploys)
{
    bench.now = (struct core_time){.mono_us = 1000000, .unix_ms = UINT64_C(1700000000000)};
    bench.nodes_count = deploys;
    log_deploys("idle", deploys, 0, CPU_MILLIS);
    scheduler_replace();
    CALLGRIND_START_INSTRUMENTATION;
    span_begin();
    log_commit();
    scheduler_lead();
    core_tick(bench.core, bench.now);
    span_end();
    row_end("replay", deploys);
    cluster_close();
}

/* ---- A full cluster ---- */

static void order_obey(const struct timed_order *o)
{
    const struct timed_instance *i = o->instance;
    struct instance_report report = instance_ready(&i->played);
    struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = bench.term, .instance_event.report = &report};
    if (o->type == MESSAGE_STOP) {
        report.state = INSTANCE_ENDED;
    } else if (o->type == MESSAGE_INVOKE) {
        m.type = MESSAGE_RESULT;
        m.result = (struct result){.invocation = o->invocation,
                                   .attempt = o->attempt,
                                   .instance = i->played.id,
                                   .attempt_term = bench.term,
                                   .durable = true,
                                   .message = ""};
    } else if (i->stopped) {
        return;
    }
    core_receive(bench.core, bench.now, AGENTS + i->node, &m);
}

static void full_name(size_t function, char out[NAME_BYTES_MAX + 1])
{
    (void)snprintf(out, NAME_BYTES_MAX + 1, "s%zu/f%zu", function % FULL_NAMESPACES, function);
}

/* The first tenth of the functions has enough work to fill the cluster. */
static void backlog_fill(size_t function)
{
    char name[NAME_BYTES_MAX + 1];
    full_name(function, name);
    const struct message m = {
        .type = MESSAGE_SPAWN, .request = 1, .spawn = {.function = name, .key = ""}};
    const uint32_t backlog = function < bench.nodes_count / 10 ? 50 : 8;
    while (bench.full.queued[function] < backlog) {
        bench.full.queued[function]++;
        core_receive(bench.core, bench.now, USER, &m);
        log_commit();
    }
}

/* Returns how many of the functions with a backlog have no instance afterwards. */
static size_t full_phase(size_t functions, const char *row)
{
    for (size_t tick = 0; tick < FULL_PHASE_TICKS; tick++) {
        for (size_t k = tick % TICKS_A_SECOND; k < functions; k += TICKS_A_SECOND) {
            backlog_fill(k);
        }
        struct timed_order **due = &bench.full.orders[bench.ticks % (2 * FULL_JOB_TICKS)];
        for (struct timed_order *o; (o = *due) != nullptr; mem_free(o)) {
            *due = o->next;
            order_obey(o);
        }
        ticks_measure(1);
        log_commit();
        log_compact();
    }
    row_end(row, FULL_PHASE_TICKS / TICKS_A_SECOND);
    CHECK(core_stats(bench.core).spawns_limit == 0);
    size_t without = 0;
    for (size_t k = 0; k < functions; k++) {
        without += bench.full.held[k] == 0;
    }
    return without;
}

static void full_close(void)
{
    for (size_t k = 0; k < 2 * FULL_JOB_TICKS; k++) {
        for (struct timed_order *o; (o = bench.full.orders[k]) != nullptr; mem_free(o)) {
            bench.full.orders[k] = o->next;
        }
    }
    struct timed_instance *i = bench.full.instances, *next;
    HASH_CLEAR(hh, bench.full.instances);
    for (; i != nullptr; i = next) {
        next = i->hh.next;
        mem_free(i);
    }
    cluster_close();
}

/* As many functions as nodes. A tenth of them fill the cluster with durable invocations, and then
 * all others get a backlog too. The rows are the ticks of one second. */
static void part_full(size_t nodes)
{
    char name[NAME_BYTES_MAX + 1];
    const struct command put = {.type = COMMAND_NAMESPACE_PUT,
                                .by = "user",
                                .command_namespace_put = {.name = name, .owner = "user"}};
    bench.full.on = true;
    cluster_open_empty(nodes);
    for (size_t k = 0; k < FULL_NAMESPACES; k++) {
        (void)snprintf(name, sizeof name, "s%zu", k);
        CHECK(status_is_ok(env_propose(nullptr, 0, &put)));
    }
    for (size_t k = 0; k < nodes; k++) {
        full_name(k, name);
        log_deploy(name, 0, CPU_MILLIS, true);
    }
    ticks_run(SETTLE_TICKS);
    CALLGRIND_START_INSTRUMENTATION;
    CHECK(full_phase(nodes / 10, "full_filling") == 0);
    CHECK(core_stats(bench.core).instances == nodes * FULL_NODE_INSTANCES);
    show("full_arriving_without", (double)full_phase(nodes, "full_arriving"), "functions");
    const size_t without = full_phase(nodes, "full_sharing");
    show("full_sharing_without", (double)without, "functions");
    CHECK(without == 0);
    full_close();
}

static const struct part {
    const char *name;
    void (*run)(size_t nodes);
} parts[] = {{"call", part_call},       {"start", part_start}, {"rest", part_rest},
             {"waiting", part_waiting}, {"nodes", part_nodes}, {"leader", part_leader},
             {"replay", part_replay},   {"full", part_full}};

/* False: there is no such part. */
static bool parts_run(const char *only, size_t nodes)
{
    bool found = false;
    for (size_t k = 0; k < countof(parts); k++) {
        if (only == nullptr ? parts[k].run != part_full : strcmp(only, parts[k].name) == 0) {
            parts[k].run(nodes);
            found = true;
        }
    }
    return found;
}

int main(int argc, char **argv)
{
    const char *only = argc > 2 && strcmp(argv[1], "--only") == 0 ? argv[2] : nullptr;
    const int first = only == nullptr ? 1 : 3;
    meter_init();
    bool good = first < argc || (parts_run(only, NODES_MIN) && parts_run(only, NODES_MAX));
    for (int k = first; good && k < argc; k++) {
        char *end = nullptr;
        unsigned long nodes = strtoul(argv[k], &end, 10);
        good = *end == '\0' && nodes >= NODES_MIN && nodes <= NODES_MAX && parts_run(only, nodes);
    }
    if (!good) {
        (void)fprintf(stderr,
                      "usage: core_bench [--only call|start|rest|waiting|nodes|leader|replay|full] "
                      "[NODES...], each from %d to %d\n",
                      NODES_MIN, NODES_MAX);
    }
    return good ? 0 : 2;
}
