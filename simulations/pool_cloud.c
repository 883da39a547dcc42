#include "simulations/pool_cloud.h"

#include "scheduler/state/pools.h"
#include "simulations/console.h"
#include "simulations/pool_checks.h"

#include <string.h>

enum {
    RUNNER_CALLS_MAX = 4,
    KILL_S = 120,          /* A runner ends its provider then. */
    STALL_IN_TIME_S = 240, /* A later `add` can outlive its machine's record. */
    STALL_S_MAX = 600,
    ROWS_MAX = 256,
    ROW_BYTES = NAME_BYTES_MAX + 16,
};

struct provider_call {
    struct cloud_runner *runner;
    uint64_t life; /* of the runner */
    char order[64], verb[8], machine[NAME_BYTES_MAX + 1], image[IMAGE_BYTES];
    uint64_t given_us;
    const char *error; /* NULL: none */
    bool failing;      /* counts in calls_failing */
    struct provider_call *next;
};

/* ---- Hosts ---- */

struct sim_agent *host_agent_add(struct world *w, const char *name)
{
    struct sim_agent *a = agents_add(w->agents, name);
    a->cpu_millis = HOST_CPUS * 1000;
    a->memory_bytes = (uint64_t)HOST_CPUS << 30;
    a->volumes.disk_bytes = (uint64_t)HOST_DISK_GIB << 30;
    return a;
}

/* The tokens of a name serve one machine, and end when its record moves on. */
static void host_boot(struct world *w, void *data, uint64_t arg)
{
    struct cloud_host *h = data;
    const struct scheduler *leader = schedulers_leader(w->schedulers);
    if (leader == nullptr) {
        world_after(w, SECOND_US, host_boot, h, arg);
        return;
    }
    const struct catalog_machine *m = catalog_machine_find(core_catalog(leader->core), h->name);
    if (w->agents->count + 1 >= AGENTS_MAX) {
        world_fail(w, "the pool has gone through %u machines", w->agents->count);
    } else if (h->ended_us == 0 && agents_find(w->agents, h->name) == nullptr && m != nullptr &&
               (m->state == MACHINE_WANTED || m->state == MACHINE_BOOTING)) {
        h->agent = host_agent_add(w, h->name);
        h->agent->inventory.state = w->cloud->gpu_state;
        agent_start(h->agent);
    }
}

struct cloud_host *host_create(struct cloud *c, const char *name, bool joins)
{
    struct world *w = c->world;
    struct cloud_host *h = mem_must(mem_zalloc(1, sizeof *h));
    const uint64_t boot_us = c->boot_s * SECOND_US;
    (void)snprintf(h->name, sizeof h->name, "%s", name);
    h->created_us = world_now(w);
    DL_APPEND(c->hosts, h);
    world_trace(w, "the provider starts %s%s", name, joins ? "" : ", which will never join");
    if (joins) {
        world_after(w, world_between(w, boot_us * 3 / 4, boot_us), host_boot, h, 0);
    }
    return h;
}

struct cloud_host *host_find(const struct cloud *c, const char *name)
{
    struct cloud_host *h = c->hosts;
    while (h != nullptr && strcmp(h->name, name) != 0) {
        h = h->next;
    }
    return h;
}

uint32_t hosts_count(const struct cloud *c)
{
    uint32_t count;
    const struct cloud_host *h;
    DL_COUNT(c->hosts, h, count);
    return count;
}

bool host_is_connected(const struct cloud_host *h)
{
    return h->agent != nullptr && h->agent->core != nullptr &&
           agent_core_leader(h->agent->core) != 0;
}

static void cut_update(struct world *w, void *data, uint64_t)
{
    const struct cloud_host *h = data;
    for (uint32_t s = 0; s < w->schedulers->count && h->agent != nullptr; s++) {
        struct endpoint *scheduler = w->schedulers->each[s].endpoint;
        network_block(w->network, scheduler, h->agent->endpoint, world_now(w) < h->cut_until_us);
        network_block(w->network, h->agent->endpoint, scheduler, world_now(w) < h->cut_until_us);
    }
}

void host_cut(struct cloud_host *h, uint64_t for_us)
{
    if (h->agent != nullptr) {
        struct world *w = h->agent->world;
        h->was_cut = true;
        h->cut_until_us = world_now(w) + for_us;
        cut_update(w, h, 0);
        world_after(w, for_us, cut_update, h, 0);
    }
}

void host_agent_kill(struct cloud_host *h)
{
    if (h->agent != nullptr) {
        agent_retire(h->agent);
        h->agent = nullptr;
    }
}

void host_end(struct cloud *c, struct cloud_host *h)
{
    host_agent_kill(h);
    h->ended_us = world_now(c->world);
    DL_DELETE(c->hosts, h);
    DL_APPEND(c->hosts_ended, h);
}

/* The certificate of a node ends with its machine. */
void cloud_applied(const struct scheduler *s, const struct command *cmd, struct status applied)
{
    struct cloud *c = s->world->cloud;
    const struct catalog *state = core_catalog(s->core);
    if (c == nullptr || state->index <= c->index) {
        return;
    }
    c->index = state->index;
    if (cmd->type == COMMAND_MACHINE_MOVE && status_is_ok(applied)) {
        const struct command_machine_move *move = &cmd->command_machine_move;
        world_trace(c->world, "%s is %s: %s", move->name, machine_state_name(move->state),
                    move->why);
        c->moves++;
        c->moved_us = world_now(c->world);
        pool_checks_moved(c->world, move);
    }
    for (struct cloud_host *h = c->hosts; h != nullptr; h = h->next) {
        const struct catalog_machine *m = catalog_machine_find(state, h->name);
        if ((m == nullptr || m->state == MACHINE_REMOVING) &&
            catalog_node_find(state, h->name) == nullptr) {
            host_agent_kill(h);
        }
    }
}

/* ---- The provider ---- */

static void add(struct cloud *c, struct provider_call *call)
{
    struct world *w = c->world;
    if (host_find(c, call->machine) != nullptr) {
        return;
    }
    if (c->faults.quota != 0 && hosts_count(c) >= c->faults.quota) {
        call->error = call->error != nullptr ? call->error : "quota";
        return;
    }
    pool_checks_adding(w, call->machine);
    for (int copies = world_chance(w, c->faults.twice) ? 2 : 1; copies > 0; copies--) {
        struct cloud_host *h =
            host_create(c, call->machine, !world_chance(w, c->faults.never_join));
        h->unasked = world_now(w) > call->given_us + STALL_IN_TIME_S * SECOND_US;
        memcpy(h->image, call->image, sizeof h->image);
    }
}

static void call_act(struct world *w, void *data, uint64_t)
{
    struct provider_call *call = data;
    struct cloud_host *h;
    if (strcmp(call->verb, "add") == 0) {
        add(w->cloud, call);
    }
    while (strcmp(call->verb, "remove") == 0 &&
           (h = host_find(w->cloud, call->machine)) != nullptr) {
        pool_checks_removing(w, h);
        world_trace(w, "the provider ends %s", h->name);
        host_end(w->cloud, h);
    }
}

struct cloud_listing {
    struct pair args[ROWS_MAX];
    char rows[ROWS_MAX][ROW_BYTES];
    size_t count;
};

static void list(const struct cloud *c, const struct cloud_host *hosts, struct cloud_listing *l)
{
    const uint64_t lag_us = c->faults.list_lag_s * SECOND_US, now_us = world_now(c->world);
    for (const struct cloud_host *h = hosts; h != nullptr && !c->faults.list_empty; h = h->next) {
        if (h->created_us + lag_us <= now_us &&
            (h->ended_us == 0 || h->ended_us + lag_us > now_us)) {
            CHECK(l->count < ROWS_MAX);
            (void)snprintf(l->rows[l->count], ROW_BYTES, "%s running", h->name);
            l->args[l->count] = (struct pair){.key = "machine", .value = l->rows[l->count]};
            l->count++;
        }
    }
}

/* ---- Runners ---- */

static void orders_receive(void *data, const struct message *m);

/* The second runner is the last to learn of a new leader. */
static void runner_send(struct cloud_runner *r, const struct message *m)
{
    struct schedulers *all = r->cloud->world->schedulers;
    struct scheduler *leader = schedulers_leader(all), *to = leader;
    const uint32_t number = (uint32_t)(r - r->cloud->runners);
    for (struct scheduler *s = all->each; s < all->each + all->count && number == 1; s++) {
        to = s != leader && s->core != nullptr && !scheduler_paused(s) && core_is_leader(s->core)
                 ? s
                 : to;
    }
    if (to != nullptr) {
        console_send(to, 1 + number, m, (struct console_listener){orders_receive, r});
    }
}

static void call_answer(struct world *w, void *data, uint64_t)
{
    const struct provider_call *call = data;
    struct cloud *c = w->cloud;
    c->calls_failing -= call->failing;
    if (call->runner->life != call->life) {
        return;
    }
    struct cloud_listing *l = mem_must(mem_zalloc(1, sizeof *l));
    call->runner->running--;
    l->args[l->count++] = (struct pair){.key = "order", .value = call->order};
    if (call->error != nullptr) {
        world_trace(w, "%s %s fails: %s", call->verb, call->machine, call->error);
        l->args[l->count++] = (struct pair){.key = "error", .value = call->error};
    } else if (strcmp(call->verb, "list") == 0) {
        list(c, c->hosts, l);
        list(c, c->hosts_ended, l);
    }
    runner_send(call->runner,
                &(struct message){.type = MESSAGE_ADMIN,
                                  .admin = {"pool.report", POOL_NAME, l->args, l->count}});
    mem_free(l);
}

static void fate_draw(struct cloud *c, struct provider_call *call)
{
    struct world *w = c->world;
    const struct cloud_faults *f = &c->faults;
    const bool adds = strcmp(call->verb, "add") == 0;
    uint64_t answers_us = world_below(w, 3 * SECOND_US), acts_us = answers_us;
    c->adds += adds;
    if (adds && (f->error != nullptr || strcmp(call->image, IMAGE_MISTYPED) == 0)) {
        call->error = f->error != nullptr ? f->error : "invalid";
        acts_us = NEVER_US;
    } else if (world_chance(w, f->fail)) {
        call->error = "internal";
        acts_us = NEVER_US;
    } else if (world_chance(w, f->lose_answer)) {
        call->error = "internal";
    } else if (world_chance(w, f->stall)) {
        call->error = "internal";
        answers_us = KILL_S * SECOND_US;
        acts_us = world_below(w, STALL_S_MAX * SECOND_US);
    }
    call->failing = !adds && call->error != nullptr;
    c->calls_failing += call->failing;
    if (acts_us != NEVER_US) {
        world_after(w, acts_us, call_act, call, 0);
    }
    world_after(w, answers_us, call_answer, call, 0);
}

static void orders_receive(void *data, const struct message *m)
{
    struct cloud_runner *r = data;
    for (size_t i = 0; m->type == MESSAGE_RECORDS && i < m->records.rows_count; i++) {
        const struct record *row = &m->records.rows[i];
        struct provider_call *call = mem_must(mem_zalloc(1, sizeof *call));
        *call = (struct provider_call){.runner = r,
                                       .life = r->life,
                                       .given_us = world_now(r->cloud->world),
                                       .next = r->cloud->calls};
        (void)snprintf(call->order, sizeof call->order, "%s", console_field(row, "order"));
        (void)snprintf(call->verb, sizeof call->verb, "%s", console_field(row, "do"));
        (void)snprintf(call->machine, sizeof call->machine, "%s", console_field(row, "machine"));
        (void)snprintf(call->image, sizeof call->image, "%s", console_field(row, "option.image"));
        r->cloud->calls = call;
        r->running++;
        fate_draw(r->cloud, call);
    }
}

static void runner_poll(struct world *w, void *data, uint64_t life)
{
    struct cloud_runner *r = data;
    char id[24];
    if (r->life != life) {
        return;
    }
    (void)snprintf(id, sizeof id, "%llu", (unsigned long long)life);
    runner_send(r, &(struct message){.type = MESSAGE_QUERY,
                                     .request = 1,
                                     .query = {"pool_orders", POOL_NAME, .state = id,
                                               .limit = RUNNER_CALLS_MAX - r->running}});
    world_after(w, SECOND_US, runner_poll, r, life);
}

void runner_start(struct cloud *c, size_t runner)
{
    c->runners[runner] = (struct cloud_runner){.cloud = c, .life = ++c->lives};
    world_trace(c->world, "runner %zu starts", runner);
    world_after(c->world, MS_US, runner_poll, &c->runners[runner], c->lives);
}

void runner_kill(struct cloud *c, size_t runner)
{
    c->runners[runner].life = 0;
    world_trace(c->world, "runner %zu dies", runner);
}

/* ---- Life ---- */

struct cloud *cloud_new(struct world *w)
{
    if (!world_has(w, FEATURE_POOLS)) {
        return nullptr;
    }
    struct cloud *c = mem_must(mem_zalloc(1, sizeof *c));
    *c = (struct cloud){.world = w, .boot_s = 60};
    runner_start(c, 0);
    return c;
}

void cloud_free(struct cloud *c)
{
    if (c == nullptr) {
        return;
    }
    struct cloud_host *h, *next;
    DL_CONCAT(c->hosts, c->hosts_ended);
    DL_FOREACH_SAFE(c->hosts, h, next) {
        mem_free(h);
    }
    for (struct provider_call *rest; c->calls != nullptr; c->calls = rest) {
        rest = c->calls->next;
        mem_free(c->calls);
    }
    mem_free(c);
}
