#include "tests/unit/scheduler/pool_kit.h"
#include "proto/version.h"

#include "scheduler/core/model/nodes.h"

#include <stdcountof.h>

enum { FIRST_PEER = 1000 };

struct provider provider;

void receive(uint64_t peer, const struct message *m)
{
    core_receive(provider.world->core, provider.world->now, peer, m);
    world_commit(provider.world);
}

void admin(const char *action, const char *name, struct pair *args, size_t count)
{
    forget_lines(provider.world);
    receive(1, &(struct message){
                   .type = MESSAGE_ADMIN,
                   .request = 1,
                   .admin = {.action = action, .name = name, .args = args, .args_count = count}});
    assert_non_null(strstr(provider.world->text, "u1 reply 1 OK"));
}

void pool_set(const char *name, const char *key, const char *value)
{
    admin("pool.set", name, &(struct pair){.key = key, .value = value}, 1);
}

void pool_create(const char *name, const char *max)
{
    struct pair args[] = {{.key = "max", .value = max},
                          {.key = "idle", .value = "10s"},
                          {.key = "cpu", .value = "1"},
                          {.key = "memory", .value = "1000"}};
    admin("pool.set", name, args, countof(args));
}

static void order_run(const char *pool, const char *id, const char *verb, const char *name)
{
    struct pair args[MACHINES_MAX + 1] = {{.key = "order", .value = id}};
    char listed[MACHINES_MAX][2 * WORD_BYTES];
    size_t count = 1;
    const char *error = strncmp(pool, "full", 4) == 0 ? "quota" : provider.error;
    if (strcmp(verb, "add") == 0 && error != nullptr) {
        args[count++] = (struct pair){.key = "error", .value = error};
        provider.refused++;
    } else if (strcmp(verb, "add") == 0) {
        assert_true(provider.added < MACHINES_MAX);
        struct machine *m = &provider.machines[provider.added++];
        (void)snprintf(m->name, sizeof m->name, "%s", name);
        (void)snprintf(m->pool, sizeof m->pool, "%s", pool);
        m->joins_ms = provider.load->passed_ms + provider.boot_ms;
    }
    for (unsigned k = 0; k < provider.added; k++) {
        struct machine *m = &provider.machines[k];
        if (!m->ended && strcmp(verb, "remove") == 0 && strcmp(m->name, name) == 0) {
            m->ended = true;
            core_peer_close(provider.world->core, provider.world->now, FIRST_PEER + k);
        }
        if (strcmp(verb, "list") == 0 && !m->ended && strcmp(m->pool, pool) == 0) {
            (void)snprintf(listed[k], sizeof listed[k], "%s running", m->name);
            args[count++] = (struct pair){.key = "machine", .value = listed[k]};
        }
    }
    admin("pool.report", pool, args, count);
}

static void orders_run(const char *pool)
{
    for (;;) {
        char id[WORD_BYTES], verb[WORD_BYTES], name[WORD_BYTES] = "";
        provider.world->records[0] = '\0';
        receive(1, &(struct message){
                       .type = MESSAGE_QUERY,
                       .request = 1,
                       .query = {.what = "pool_orders", .name = pool, .state = "r", .limit = 1}});
        if (sscanf(provider.world->records, "order=%127s do=%127s pool=%*s machine=%127[^ \n]", id,
                   verb, name) < 2) {
            return;
        }
        order_run(pool, id, verb, name);
    }
}

static void machine_step(unsigned k)
{
    struct machine *m = &provider.machines[k];
    if (m->ended || provider.load->passed_ms < m->joins_ms) {
        return;
    }
    if (!m->joined) {
        struct identity who = {.role = ROLE_AGENT};
        memcpy(who.name.text, m->name, NAME_BYTES_MAX);
        m->joined = true;
        core_peer_open(provider.world->core, provider.world->now, FIRST_PEER + k, &who);
        core_agent_speaks(provider.world->core, FIRST_PEER + k, VERSION_LATEST);
        struct message hello = {
            .type = MESSAGE_NODE_REGISTER, .term = WORLD_TERM, .node_register = provider.offer};
        hello.node_register.gpu_count = provider.offer.gpu != nullptr;
        hello.node_register.volumes_count = provider.offer.volumes != nullptr;
        receive(FIRST_PEER + k, &hello);
    }
    receive(FIRST_PEER + k, &(struct message){.type = MESSAGE_HEARTBEAT,
                                              .term = WORLD_TERM,
                                              .heartbeat = {.results_kept = 1,
                                                            .gvisor = provider.offer.gvisor,
                                                            .gvisor_why = provider.offer.gvisor_why,
                                                            .encryption = provider.offer.encryption,
                                                            .no_cells = provider.offer.no_cells,
                                                            .gpu = m->gpu,
                                                            .gpu_count = m->gpu != nullptr}});
}

void node_add(void)
{
    assert_true(provider.added < MACHINES_MAX);
    (void)snprintf(provider.machines[provider.added].name, WORD_BYTES, "own%u", provider.added);
    machine_step(provider.added++);
}

void leader_change(void)
{
    world_follow(provider.world, "");
    world_lead(provider.world, WORLD_TERM);
}

const struct catalog *catalog(void)
{
    return core_catalog(provider.world->core);
}

void run(uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += POLL_MS) {
        for (const struct catalog_pool *p = catalog()->pools; p != nullptr; p = p->hh.next) {
            orders_run(p->name);
        }
        for (unsigned k = 0; k < provider.added; k++) {
            machine_step(k);
        }
        workload_run(provider.load, POLL_MS);
    }
}

struct pool_counts counts(const char *pool)
{
    return pool_count(provider.world->core, catalog_pool_find(catalog(), pool));
}

void expect_steady(const char *pool, uint32_t machines)
{
    run(SETTLED_MS);
    const unsigned added = provider.added;
    for (unsigned k = 0; k < SETTLED_MS / POLL_MS; k++) {
        assert_int_equal(counts(pool).serving, machines);
        assert_int_equal(counts(pool).all, machines);
        run(POLL_MS);
    }
    assert_int_equal(provider.added, added);
}

void ask(const char *what, const char *name)
{
    user_query(provider.world, 1, what, name);
}

struct load *add(struct load load)
{
    return workload_add(provider.load, load);
}

int setup_with_node(void **state)
{
    (void)workload_setup(state);
    struct workload *l = *state;
    provider = (struct provider){.load = l, .world = l->world, .boot_ms = 2000};
    provider.offer = (struct node_register){
        .boot = 1,
        .cpu_millis = WORLD_CPU,
        .memory_bytes = WORLD_MEMORY,
    };
    l->world->spec.idle_auto = true;
    l->world->spec.warm = "";
    return 0;
}

int setup(void **state)
{
    (void)setup_with_node(state);
    provider.world->alive[1] = false;
    agent_close(provider.world, 1);
    user_admin(provider.world, 1, "node.remove", "n1", "force", "true");
    world_run(provider.world, 5000);
    assert_null(catalog()->nodes);
    return 0;
}
