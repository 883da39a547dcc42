/* Random deploys, rollbacks, failures and leader changes against a model of three agents. After a
 * finished rollout, no invocation reaches an older revision unless that became current again. A
 * rollback goes to the latest revision that served and was not rolled back. If none served, it
 * warns. SKEP_NEW_SEED chooses other runs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    RUNS = 150,
    STEPS = 1500,
    NODES = 3,
    USER = 100,
    REVISIONS_MAX = 256,
    CELLS_MAX = 64,
    CONCURRENCY = 3,
    PENDING_MAX = 64,
};

struct cell {
    struct id128 id;
    unsigned node, revision; /* node 0: the entry is free */
    uint32_t state;
    bool killed;
    struct attempt_report running[CONCURRENCY];
    uint32_t running_count;
};

struct revision {
    bool ready;       /* a leader was told of a ready instance */
    bool invoked;     /* under this leader */
    bool served;      /* it was invoked, and the leader had the time to commit that */
    bool rolled_back; /* since it was last current */
    bool allowed;     /* it was current since the last finished rollout */
};

struct run {
    uint64_t seed, random;
    struct core *core;
    struct core_time now;
    uint64_t term, index, request;
    bool connected[NODES + 1];
    struct cell cells[CELLS_MAX];
    struct revision revisions[REVISIONS_MAX];
    unsigned deployed;
    struct buffer pending[PENDING_MAX];
    uint64_t tickets[PENDING_MAX];
    size_t pending_count;
    bool finished, warned; /* by the last answers */
};

/* What all runs reached, so that the test cannot pass by doing nothing. */
static struct {
    unsigned invokes, old_invokes, finished_beside_old, by_hand, automatic;
} seen;

#define HOLDS(r, condition)                                                                        \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            fail_msg("run %llu: %s", (unsigned long long)(r)->seed, #condition);                   \
        }                                                                                          \
    } while (0)

static unsigned draw(struct run *r, unsigned below)
{
    r->random = r->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (unsigned)((r->random >> 33) % below);
}

static struct digest digest_n(unsigned n)
{
    return (struct digest){{(uint8_t)n, 0xab}};
}

static const struct catalog_function *function(const struct run *r)
{
    return catalog_function_find(core_catalog(r->core), "f");
}

static unsigned current(const struct run *r)
{
    return function(r) == nullptr ? 0 : function(r)->current.v[0];
}

/* ---- What the core sends ---- */

/* The zero ID finds a free entry. */
static struct cell *cell_find(struct run *r, struct id128 id)
{
    for (size_t k = 0; k < CELLS_MAX; k++) {
        if (id_compare(r->cells[k].id, id) == 0) {
            return &r->cells[k];
        }
    }
    return nullptr;
}

static void on_invoke(struct run *r, const struct invoke *m)
{
    struct cell *c = cell_find(r, m->instance);
    HOLDS(r, c != nullptr && c->running_count < CONCURRENCY);
    HOLDS(r, r->revisions[c->revision].allowed);
    r->revisions[c->revision].invoked = true;
    c->running[c->running_count++] = (struct attempt_report){
        .invocation = m->invocation, .attempt = m->attempt, .instance = c->id};
    seen.invokes++;
    seen.old_invokes += c->revision != current(r);
}

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    struct run *r = data;
    struct cell *c;
    if (m->type == MESSAGE_START) {
        c = cell_find(r, (struct id128){});
        HOLDS(r, c != nullptr);
        *c = (struct cell){.id = m->start.instance,
                           .node = (unsigned)peer,
                           .revision = m->start.revision.v[0],
                           .state = INSTANCE_STARTING};
    } else if (m->type == MESSAGE_STOP && (c = cell_find(r, m->stop.instance)) != nullptr) {
        c->state = INSTANCE_STOPPING;
        c->killed = c->killed || m->stop.kill;
    } else if (m->type == MESSAGE_INVOKE) {
        on_invoke(r, &m->invoke);
    } else if (m->type == MESSAGE_REPLY && peer == USER) {
        r->warned = strstr(m->reply.message, "; none of its instances") != nullptr;
    } else if (m->type == MESSAGE_RECORDS && m->records.rows_count == 1) {
        for (size_t k = 0; k < m->records.rows[0].fields_count; k++) {
            const struct pair *p = &m->records.rows[0].fields[k];
            r->finished |= strcmp(p->key, "rollout") == 0 && strcmp(p->value, "finished") == 0;
        }
    }
}

static struct status on_propose(void *data, uint64_t ticket, const struct command *c)
{
    struct run *r = data;
    HOLDS(r, r->pending_count < PENDING_MAX);
    r->tickets[r->pending_count] = ticket;
    return command_encode(c, &r->pending[r->pending_count++]);
}

static uint64_t on_random(void *data)
{
    return (uint64_t)draw(data, UINT32_MAX) << 32 | draw(data, UINT32_MAX);
}

static void on_admitted(void *data, uint64_t peer, const struct message *m)
{
    struct run *r = data;
    core_receive(r->core, r->now, peer, m);
}

/* ---- The log ---- */

static void apply(struct run *r, const struct command *cmd)
{
    bool back = cmd->type == COMMAND_FUNCTION_ROLLBACK;
    if (back || cmd->type == COMMAND_DEPLOY) {
        const struct digest *id =
            back ? &cmd->command_function_rollback.revision : &cmd->command_deploy.revision;
        r->revisions[id->v[0]].allowed = true;
        r->revisions[id->v[0]].rolled_back = false;
    }
    if (back && strcmp(cmd->by, "scheduler") == 0) {
        HOLDS(r, r->revisions[cmd->command_function_rollback.revision.v[0]].ready);
        HOLDS(r, !r->revisions[current(r)].served);
        seen.automatic++;
    }
    status_ignore(core_apply(r->core, r->now, ++r->index, cmd, nullptr));
    for (const struct catalog_revision *k = back ? catalog_current(function(r))->next : nullptr;
         k != nullptr; k = k->next) {
        r->revisions[k->id.v[0]].rolled_back = true;
    }
}

static void commit(struct run *r)
{
    for (size_t k = 0; k < r->pending_count; k++) {
        struct arena a = {};
        struct command cmd;
        const struct bytes encoded = bytes_of(r->pending[k].data, r->pending[k].size);
        assert_int_equal(command_decode(encoded, &a, &cmd, nullptr).code, STATUS_OK);
        apply(r, &cmd);
        core_proposed(r->core, r->now, r->tickets[k], status_ok(), r->index);
        arena_close(&a);
        buffer_close(&r->pending[k]);
    }
    r->pending_count = 0;
}

static void pending_drop(struct run *r)
{
    for (size_t k = 0; k < r->pending_count; k++) {
        buffer_close(&r->pending[k]);
    }
    r->pending_count = 0;
}

/* ---- Agents ---- */

static void receive(struct run *r, uint64_t peer, struct message m)
{
    m.term = r->term;
    core_receive(r->core, r->now, peer, &m);
}

static struct instance_report report_of(struct run *r, const struct cell *c)
{
    r->revisions[c->revision].ready |= c->state == INSTANCE_READY;
    return (struct instance_report){.instance = c->id,
                                    .revision = digest_n(c->revision),
                                    .function = "f",
                                    .state = c->state,
                                    .concurrency = CONCURRENCY,
                                    .inflight = c->running_count,
                                    .cpu_millis = 100,
                                    .memory_bytes = 100,
                                    .message = ""};
}

static void agent_connect(struct run *r, unsigned node)
{
    struct identity who = {.role = ROLE_AGENT};
    (void)snprintf(who.name.text, sizeof who.name.text, "n%u", node);
    core_peer_open(r->core, r->now, node, &who);
    r->connected[node] = true;
    struct instance_report instances[CELLS_MAX];
    struct attempt_report attempts[CELLS_MAX * CONCURRENCY];
    struct node_register m = {.boot = 1,
                              .cpu_millis = 400,
                              .memory_bytes = 1000,
                              .instances = instances,
                              .attempts = attempts};
    for (const struct cell *c = r->cells; c < r->cells + CELLS_MAX; c++) {
        if (c->node == node) {
            instances[m.instances_count++] = report_of(r, c);
            memcpy(&attempts[m.attempts_count], c->running, c->running_count * sizeof attempts[0]);
            m.attempts_count += c->running_count;
        }
    }
    receive(r, node, (struct message){.type = MESSAGE_NODE_REGISTER, .node_register = m});
}

static void cell_become(struct run *r, struct cell *c, uint32_t state, enum status_code code)
{
    unsigned node = c->node;
    c->state = state;
    struct instance_report report = report_of(r, c);
    if (state == INSTANCE_ENDED) {
        *c = (struct cell){.node = 0};
    }
    receive(r, node,
            (struct message){.type = MESSAGE_INSTANCE_EVENT, .instance_event = {&report, code}});
}

/* Every fourth revision never starts, and every fifth fails on n1. The first invocation of an
 * instance is slow, so that old instances outlive their rollout. */
static void cell_step(struct run *r, struct cell *c)
{
    bool fails = c->revision % 4 == 0 || (c->revision % 5 == 0 && c->node == 1);
    if (c->state == INSTANCE_STARTING) {
        cell_become(r, c, fails ? INSTANCE_ENDED : INSTANCE_READY,
                    fails ? STATUS_FAILED : STATUS_OK);
    } else if (c->state == INSTANCE_STOPPING && (c->killed || c->running_count == 0)) {
        cell_become(r, c, INSTANCE_ENDED, STATUS_OK);
    } else if (draw(r, 60) == 0) {
        cell_become(r, c, INSTANCE_ENDED, STATUS_CRASHED);
    } else if (c->running_count > 1 || (c->running_count == 1 && draw(r, 20) == 0)) {
        const struct attempt_report a = c->running[--c->running_count];
        const struct result result = {
            .invocation = a.invocation, .attempt = a.attempt, .instance = c->id, .message = ""};
        receive(r, c->node, (struct message){.type = MESSAGE_RESULT, .result = result});
    }
}

/* ---- Steps ---- */

static void tick(struct run *r, uint64_t ms)
{
    r->now.mono_us += ms * 1000;
    r->now.unix_ms += ms;
    for (unsigned node = 1; node <= NODES; node++) {
        if (r->connected[node]) {
            receive(r, node, (struct message){.type = MESSAGE_HEARTBEAT});
        }
    }
    core_tick(r->core, r->now);
}

static void agents_step(struct run *r)
{
    for (struct cell *c = r->cells; c < r->cells + CELLS_MAX; c++) {
        if (r->connected[c->node] && draw(r, 2) == 0) {
            cell_step(r, c);
        }
    }
}

static void link_step(struct run *r)
{
    unsigned node = 1 + draw(r, NODES);
    if (!r->connected[node]) {
        agent_connect(r, node);
    } else if (draw(r, 8) == 0) {
        core_peer_close(r->core, r->now, node);
        r->connected[node] = false;
    }
}

static void settle(struct run *r)
{
    struct revision before[REVISIONS_MAX];
    memcpy(before, r->revisions, sizeof before);
    for (int k = 0; k < 4; k++) {
        tick(r, 50);
        commit(r);
    }
    for (size_t n = 0; n < REVISIONS_MAX; n++) {
        r->revisions[n].served |= before[n].invoked && r->revisions[n].invoked;
    }
}

static void deploy(struct run *r)
{
    commit(r);
    bool again = r->deployed == REVISIONS_MAX - 1 || (r->deployed > 0 && draw(r, 5) == 0);
    unsigned n = again ? 1 + draw(r, r->deployed) : ++r->deployed;
    struct function_spec spec = {.name = "f",
                                 .runtime = "python",
                                 .cpu_millis = 100,
                                 .memory_bytes = 100,
                                 .scale_min = n % 3,
                                 .scale_max = 4,
                                 .concurrency = CONCURRENCY,
                                 .idle_ms = 500,
                                 .queue_max = 8,
                                 .timeout_ms = 3600000,
                                 .startup_timeout_ms = 5000};
    const struct command cmd = {.type = COMMAND_DEPLOY,
                                .time_ms = r->now.unix_ms,
                                .command_deploy = {.spec = &spec, .revision = digest_n(n)}};
    if (function(r) != nullptr &&
        catalog_revision_find(function(r), &cmd.command_deploy.revision) == nullptr) {
        r->revisions[n].served = r->revisions[n].invoked = false; /* The history dropped it. */
    }
    apply(r, &cmd);
}

static void roll_back(struct run *r, struct pair *revision)
{
    const struct admin admin = {.action = "function.rollback",
                                .name = "f",
                                .args = revision,
                                .args_count = revision != nullptr};
    receive(r, USER,
            (struct message){.type = MESSAGE_ADMIN, .request = ++r->request, .admin = admin});
    commit(r);
}

static void roll_back_by_name(struct run *r)
{
    char prefix[8];
    (void)snprintf(prefix, sizeof prefix, "%02xab", 1 + draw(r, r->deployed));
    roll_back(r, &(struct pair){.key = "revision", .value = prefix});
}

static void roll_back_plainly(struct run *r)
{
    commit(r);
    unsigned from = current(r);
    bool fits[REVISIONS_MAX] = {false}, some_served = false;
    for (const struct catalog_revision *k = function(r)->revisions; k->id.v[0] != from;
         k = k->next) {
        const struct revision *m = &r->revisions[k->id.v[0]];
        if (m->served && !m->rolled_back) {
            memset(fits, 0, sizeof fits);
            some_served = true;
        }
        fits[k->id.v[0]] = !m->rolled_back;
    }
    roll_back(r, nullptr);
    unsigned to = current(r);
    HOLDS(r, to == from ? !some_served : fits[to]);
    HOLDS(r, to == from || (r->warned ? !some_served : r->revisions[to].ready));
    seen.by_hand += to != from;
}

static void call(struct run *r)
{
    receive(
        r, USER,
        (struct message){.type = MESSAGE_CALL, .request = ++r->request, .call = {.function = "f"}});
}

static void ask_rollout(struct run *r)
{
    r->finished = false;
    receive(r, USER,
            (struct message){.type = MESSAGE_QUERY,
                             .request = ++r->request,
                             .query = {.what = "function", .name = "f"}});
    for (size_t n = 0; r->finished && n < REVISIONS_MAX; n++) {
        r->revisions[n].allowed = n == current(r);
    }
    for (const struct cell *c = r->cells; r->finished && c < r->cells + CELLS_MAX; c++) {
        seen.finished_beside_old += c->state == INSTANCE_READY && c->revision != current(r);
    }
}

/* The next leader has only a Raft snapshot, without the commands that were in flight. */
static void lead(struct run *r)
{
    const struct core_env env = {.data = r,
                                 .send = on_send,
                                 .propose = on_propose,
                                 .random = on_random,
                                 .admitted = on_admitted};
    struct core *next = mem_must(core_new(&env, &(struct core_config){}));
    if (r->core != nullptr) {
        struct parts parts = {};
        struct buffer all = {};
        struct core_pin *pin = mem_must(core_pin(r->core));
        assert_int_equal(core_pin_encode(pin, &parts).code, STATUS_OK);
        core_unpin(r->core, pin);
        for (size_t k = 0; k < parts.count; k++) {
            assert_true(
                status_is_ok(buffer_append(&all, parts.items[k].data, parts.items[k].size)));
        }
        assert_true(
            status_is_ok(core_restore(next, r->now, bytes_of(all.data, all.size), nullptr)));
        HOLDS(r, catalog_digest(core_catalog(next)) == catalog_digest(core_catalog(r->core)));
        parts_close(&parts);
        buffer_close(&all);
        core_free(r->core);
        pending_drop(r);
    }
    r->core = next;
    memset(r->connected, 0, sizeof r->connected);
    for (size_t n = 0; n < REVISIONS_MAX; n++) {
        r->revisions[n].invoked = false;
    }
    core_role(next, r->now, true, ++r->term, "s1", "127.0.0.1:1");
    core_peer_open(next, r->now, USER, &(struct identity){.role = ROLE_USER, .name = {"user"}});
}

static void time_step(struct run *r)
{
    tick(r, 50 + draw(r, 400));
}

static void step(struct run *r)
{
    static const struct {
        unsigned weight;
        void (*run)(struct run *);
    } steps[] = {{50, time_step},        {40, agents_step},     {30, call},
                 {25, link_step},        {20, ask_rollout},     {15, commit},
                 {10, settle},           {4, deploy},           {3, lead},
                 {2, roll_back_plainly}, {1, roll_back_by_name}};
    unsigned total = 0;
    for (size_t k = 0; k < countof(steps); k++) {
        total += steps[k].weight;
    }
    size_t chosen = 0;
    for (unsigned left = draw(r, total); left >= steps[chosen].weight; chosen++) {
        left -= steps[chosen].weight;
    }
    steps[chosen].run(r);
}

static void only_the_right_revision_answers(void **)
{
    const char *text = getenv("SKEP_NEW_SEED");
    uint64_t first = text == nullptr ? 0 : strtoull(text, nullptr, 10) * RUNS;
    for (uint64_t n = 0; n < RUNS; n++) {
        struct run *r = mem_must(mem_zalloc(1, sizeof *r));
        r->seed = r->random = first + n;
        r->now = (struct core_time){10000000, 1700000000000};
        lead(r);
        apply(r, &(struct command){.type = COMMAND_CLUSTER_VERSION,
                                   .by = "scheduler",
                                   .command_cluster_version = {VERSION_LATEST}});
        deploy(r);
        for (int k = 0; k < STEPS; k++) {
            step(r);
        }
        core_check(r->core);
        core_free(r->core);
        pending_drop(r);
        mem_free(r);
    }
    print_message("%u invocations, %u by an old revision; %u rollbacks by hand, %u automatic\n",
                  seen.invokes, seen.old_invokes, seen.by_hand, seen.automatic);
    assert_true(seen.old_invokes > 0 && seen.finished_beside_old > 0);
    assert_true(seen.by_hand > 0 && seen.automatic > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_the_right_revision_answers)};
    return cmocka_run_group_tests_name("revisions_random", tests, nullptr, nullptr);
}
