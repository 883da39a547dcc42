#include "simulations/pool_world.h"

#include "common/mem.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "simulations/replay/arrivals.h"
#include "simulations/replay/round_checks.h"

#include <stdarg.h>
#include <string.h>

#define MIDNIGHT_MS UINT64_C(1798761600000)

enum { DEADLINE_MS = 12 * 3600 * 1000 };
enum { START_S = 60, CHECK_EVERY_S = 600, ARGS_MAX = 48, TIMEOUT_MS = 20 * 60 * 1000 };

/* An encoded message to or from a scheduler, or a command that it has proposed. */
struct letter {
    struct pool_scheduler *scheduler;
    bool inbound;
    uint64_t number; /* the peer, or the ticket */
    struct buffer bytes;
    struct letter *prev, *next;
};

/* ---- Time, randomness, trace ---- */

struct core_time pool_world_time(const struct pool_world *w)
{
    return (struct core_time){.mono_us = w->now_us, .unix_ms = MIDNIGHT_MS + w->now_us / 1000};
}

uint64_t pool_world_between(struct pool_world *w, uint64_t low, uint64_t high)
{
    return low + arrivals_random(&w->random) % (high - low + 1);
}

bool pool_world_chance(struct pool_world *w, uint32_t permille)
{
    return pool_world_between(w, 0, 999) < permille;
}

void pool_world_trace(struct pool_world *w, const char *format, ...)
{
    char line[SIMULATION_FAILURE_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    w->result.hash = hash_fnv1a(w->result.hash + w->now_us, line, strlen(line));
    w->result.events++;
    if (w->trace != NULL) {
        (void)fprintf(w->trace, "%9.2f %s\n", (double)w->now_us / 1e6, line);
    }
}

void pool_world_fail(struct pool_world *w, const char *format, ...)
{
    if (w->result.failure[0] != '\0') {
        return;
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(w->result.failure, sizeof w->result.failure, format, args);
    va_end(args);
    pool_world_trace(w, "FAILED: %s", w->result.failure);
}

const struct catalog *pool_world_catalog(const struct pool_world *w)
{
    return core_catalog(w->leader->core);
}

/* ---- Messages ---- */

static struct letter *letter_add(struct letter **list, struct pool_scheduler *s, uint64_t number)
{
    struct letter *l = mem_must(mem_zalloc(1, sizeof *l));
    l->scheduler = s;
    l->number = number;
    DL_APPEND(*list, l);
    return l;
}

static void letter_free(struct letter *l)
{
    buffer_close(&l->bytes);
    mem_free(l);
}

void pool_world_send(struct pool_world *w, struct pool_scheduler *to, uint64_t peer,
                     const struct message *m)
{
    struct letter *l = letter_add(&w->letters, to, peer);
    l->inbound = true;
    CHECK(status_is_ok(message_encode(m, &l->bytes)));
}

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    struct pool_scheduler *s = data;
    CHECK(status_is_ok(message_encode(m, &letter_add(&s->world->letters, s, peer)->bytes)));
}

static void operator_receive(struct pool_world *w, const struct message *m)
{
    const bool rows = m->type == MESSAGE_RECORDS;
    w->answer = status_from_wire(rows ? m->records.code : m->reply.code);
    w->text.size = 0;
    CHECK(
        status_is_ok(buffer_printf(&w->text, "%s", rows ? m->records.message : m->reply.message)));
    for (size_t i = 0; rows && i < m->records.rows_count; i++) {
        const struct record *r = &m->records.rows[i];
        for (size_t k = 0; k < r->fields_count; k++) {
            CHECK(status_is_ok(buffer_printf(&w->text, "%s=%s%c", r->fields[k].key,
                                             r->fields[k].value,
                                             k + 1 < r->fields_count ? ' ' : '\n')));
        }
    }
    CHECK(status_is_ok(buffer_put_u8(&w->text, 0)));
}

static void caller_receive(struct pool_world *w, const struct message *m)
{
    if (m->type == MESSAGE_CALL_REPLY) {
        w->calls_open--;
        w->result.calls_ok += m->call_reply.code == STATUS_OK;
    } else if (m->type == MESSAGE_SPAWN_REPLY) {
        w->spawns_asked--;
        w->result.spawned += m->spawn_reply.code == STATUS_OK;
    }
}

static void deliver(struct pool_world *w)
{
    struct arena arena = {0};
    while (w->letters != NULL) {
        struct letter *l = w->letters;
        struct message m;
        DL_DELETE(w->letters, l);
        CHECK(
            status_is_ok(message_decode(bytes_of(l->bytes.data, l->bytes.size), &arena, &m, NULL)));
        if (l->inbound) {
            core_receive(l->scheduler->core, pool_world_time(w), l->number, &m);
        } else if (l->number == PEER_OPERATOR) {
            operator_receive(w, &m);
        } else if (l->number == PEER_CALLER) {
            caller_receive(w, &m);
        } else if (l->number < PEER_HOSTS) {
            cloud_receive(w, l->number - PEER_RUNNERS, &m);
        } else {
            hosts_receive(w, l->number, &m);
        }
        arena_reset(&arena);
        letter_free(l);
    }
    arena_close(&arena);
}

/* ---- The log ---- */

static struct status on_propose(void *data, uint64_t ticket, const struct command *cmd)
{
    struct pool_scheduler *s = data;
    return command_encode(cmd, &letter_add(&s->world->proposals, s, ticket)->bytes);
}

static void tamper(const struct pool_world *w, struct command *cmd)
{
    if (cmd->type == COMMAND_POOL_PUT && w->bug == SIMULATION_BUG_HIGH_MAX) {
        cmd->command_pool_put.spec->max += 2;
    } else if (cmd->type == COMMAND_POOL_PUT && w->bug == SIMULATION_BUG_SHORT_LIFE) {
        cmd->command_pool_put.spec->max_age_ms = UINT64_C(70) * 60 * 1000;
    } else if (cmd->type == COMMAND_MACHINE_MOVE && w->bug == SIMULATION_BUG_NO_DRAIN &&
               cmd->command_machine_move.state == MACHINE_LEAVING) {
        cmd->command_machine_move.state = MACHINE_REMOVING;
    }
}

static void move_check(struct pool_world *w, const struct command_machine_move *move)
{
    pool_world_trace(w, "%s is %s: %s", move->name, machine_state_name(move->state), move->why);
    w->moves++;
    w->moved_us = w->now_us;
    for (const struct host *h = w->hosts; h != NULL && move->state == MACHINE_REMOVING;
         h = h->next) {
        if (strcmp(h->name, move->name) == 0 && h->peer != 0 && host_work(h) > 0) {
            pool_world_fail(w, "the node of %s was removed with work on it", h->name);
        }
    }
}

static void apply(struct pool_world *w, struct command *cmd)
{
    tamper(w, cmd);
    w->index++;
    w->result.commands++;
    for (struct pool_scheduler *s = w->schedulers; s < w->schedulers + POOL_SCHEDULERS; s++) {
        if (s->deposed_until_us != 0) {
            continue;
        }
        const bool ok = status_is_ok(core_apply(s->core, pool_world_time(w), w->index, cmd, NULL));
        if (ok && s == w->leader && cmd->type == COMMAND_MACHINE_MOVE) {
            move_check(w, &cmd->command_machine_move);
        }
        w->result.done += ok && s == w->leader && cmd->type == COMMAND_FINISH &&
                          cmd->command_finish.code == STATUS_OK;
    }
}

/* Ends what the scheduler has proposed so far: `committed` of them reach the log. */
static void proposals_end(struct pool_scheduler *s, uint64_t committed, bool known)
{
    struct pool_world *w = s->world;
    struct letter *own = NULL, *l, *next;
    DL_FOREACH_SAFE(w->proposals, l, next) {
        if (l->scheduler == s) {
            DL_DELETE(w->proposals, l);
            DL_APPEND(own, l);
        }
    }
    DL_FOREACH_SAFE(own, l, next) {
        struct arena arena = {0};
        struct command cmd;
        CHECK(status_is_ok(
            command_decode(bytes_of(l->bytes.data, l->bytes.size), &arena, &cmd, NULL)));
        if (committed > 0) {
            committed--;
            apply(w, &cmd);
        }
        core_proposed(s->core, pool_world_time(w), l->number,
                      status_of(known ? STATUS_OK : STATUS_UNKNOWN), w->index);
        arena_close(&arena);
        letter_free(l);
    }
}

/* ---- Leaders ---- */

/* A deposed leader catches up by a Raft snapshot. */
static void rejoin(struct pool_scheduler *s)
{
    struct pool_world *w = s->world;
    struct parts parts = {0};
    struct buffer all = {0};
    core_role(s->core, pool_world_time(w), false, w->term, "", "");
    proposals_end(s, 0, false);
    struct core_pin *pin = mem_must(core_pin(w->leader->core));
    CHECK(status_is_ok(core_pin_encode(pin, &parts)));
    core_unpin(w->leader->core, pin);
    for (size_t i = 0; i < parts.count; i++) {
        CHECK(status_is_ok(buffer_append(&all, parts.items[i].data, parts.items[i].size)));
    }
    CHECK(status_is_ok(
        core_restore(s->core, pool_world_time(w), bytes_of(all.data, all.size), NULL)));
    s->deposed_until_us = 0;
    parts_close(&parts);
    buffer_close(&all);
}

void pool_world_failover(struct pool_world *w, uint32_t deposed_s)
{
    struct pool_scheduler *former = w->leader, *next = &w->schedulers[former == w->schedulers];
    pool_world_trace(w, "the leader changes; the former leader learns of it in %u s", deposed_s);
    if (next->deposed_until_us != 0) {
        rejoin(next);
    }
    if (deposed_s == 0) {
        core_role(former->core, pool_world_time(w), false, w->term + 1, "", "");
        proposals_end(former, pool_world_between(w, 0, 2), false);
    } else {
        former->deposed_until_us = w->now_us + POOL_S(deposed_s);
    }
    deliver(w);
    for (struct host *h = w->hosts; h != NULL; h = h->next) {
        host_cut(h, pool_world_between(w, 0, POOL_S(1) / 2));
    }
    w->leader = next;
    w->result.leaders++;
    core_role(next->core, pool_world_time(w), true, ++w->term, "s", "");
}

static void replicas_check(struct pool_world *w)
{
    core_check(w->leader->core);
    for (struct pool_scheduler *s = w->schedulers; s < w->schedulers + POOL_SCHEDULERS; s++) {
        if (s->deposed_until_us == 0 &&
            catalog_digest(core_catalog(s->core)) != catalog_digest(pool_world_catalog(w))) {
            pool_world_fail(w, "the replicas differ at index %llu", (unsigned long long)w->index);
        }
    }
}

/* What a step proposes commits in the next, after the agents and runners have acted once more. */
void pool_world_step(struct pool_world *w)
{
    w->now_us += POOL_STEP_US;
    hosts_step(w);
    cloud_step(w);
    deliver(w);
    proposals_end(w->leader, UINT64_MAX, true);
    for (struct pool_scheduler *s = w->schedulers; s < w->schedulers + POOL_SCHEDULERS; s++) {
        if (s->deposed_until_us != 0 && w->now_us >= s->deposed_until_us) {
            rejoin(s);
            replicas_check(w);
        }
        round_checks_tick_unchecked(s->core, pool_world_time(w));
    }
    deliver(w);
    if (w->now_us % POOL_S(CHECK_EVERY_S) == 0) {
        replicas_check(w);
    }
}

/* ---- Users ---- */

enum status_code pool_world_admin(struct pool_world *w, const char *action, const char *name,
                                  const char *args)
{
    struct pair pairs[ARGS_MAX];
    struct message m = {
        .type = MESSAGE_ADMIN, .request = 1, .admin = {action, name, .args = pairs}};
    char *copy = mem_must(mem_strdup(args)), *rest = NULL;
    for (char *arg = strtok_r(copy, " ", &rest); arg != NULL; arg = strtok_r(NULL, " ", &rest)) {
        char *equals = strchr(arg, '=');
        CHECK(equals != NULL && m.admin.args_count < ARGS_MAX);
        *equals = '\0';
        pairs[m.admin.args_count++] = (struct pair){.key = arg, .value = equals + 1};
    }
    pool_world_trace(w, "%s %s %s", action, name, args);
    pool_world_send(w, w->leader, PEER_OPERATOR, &m);
    mem_free(copy);
    for (w->text.size = 0; w->text.size == 0;) {
        pool_world_step(w);
    }
    return w->answer;
}

const char *pool_world_query(struct pool_world *w, const char *what, const char *name)
{
    const struct message m = {.type = MESSAGE_QUERY, .request = 1, .query = {what, name}};
    pool_world_send(w, w->leader, PEER_OPERATOR, &m);
    deliver(w);
    return (const char *)w->text.data;
}

/* The input is the attempt's length. */
void pool_world_invoke(struct pool_world *w, bool durable, uint64_t length_s)
{
    const struct bytes input = bytes_of(&length_s, sizeof length_s);
    struct message m = {.request = ++w->result.events};
    if (durable) {
        m.type = MESSAGE_SPAWN;
        m.spawn = (struct spawn){
            .function = "f", .payload = input, .ttl_ms = 60000, .deadline_ms = DEADLINE_MS};
        w->spawns_asked++;
    } else {
        m.type = MESSAGE_CALL;
        m.call = (struct call){.function = "f", .payload = input};
        w->calls_open++;
        w->result.calls++;
    }
    pool_world_send(w, w->leader, PEER_CALLER, &m);
    deliver(w);
}

/* ---- Beginning and end ---- */

static uint64_t on_random(void *data)
{
    const struct pool_scheduler *s = data;
    return arrivals_random(&s->world->random);
}

static void function_deploy(struct pool_world *w)
{
    struct function_spec spec = {.name = "f",
                                 .runtime = "python",
                                 .handler = "f.py:f",
                                 .cpu_millis = 1000,
                                 .memory_bytes = 1 << 30,
                                 .scale_max = 1000,
                                 .concurrency = 1,
                                 .idle_ms = 60000,
                                 .queue_max = 1000,
                                 .timeout_ms = TIMEOUT_MS,
                                 .startup_timeout_ms = 30000,
                                 .retries_max = 20,
                                 .retry_backoff_ms = 100,
                                 .retry_factor_milli = 1000,
                                 .retry_cap_ms = 1000};
    apply(w, &(struct command){.type = COMMAND_DEPLOY,
                               .time_ms = pool_world_time(w).unix_ms,
                               .by = "",
                               .command_deploy = {.spec = &spec, .revision = {{1}}}});
}

void pool_world_open(struct pool_world *w, const struct simulation_options *options)
{
    *w = (struct pool_world){.now_us = POOL_S(START_S),
                             .random = options->seed,
                             .bug = options->bug,
                             .trace = options->trace,
                             .result = {.leaders = 1},
                             .leader = w->schedulers,
                             .term = 1,
                             .peers = PEER_HOSTS,
                             .boot_s = 60};
    const struct identity user = {.role = ROLE_USER, .name = {"ada"}};
    for (struct pool_scheduler *s = w->schedulers; s < w->schedulers + POOL_SCHEDULERS; s++) {
        const struct core_env env = {
            .data = s, .send = on_send, .propose = on_propose, .random = on_random};
        s->world = w;
        s->core = mem_must(core_new(&env, &(struct core_config){0}));
        for (uint64_t peer = 1; peer < PEER_HOSTS; peer++) {
            core_peer_open(s->core, pool_world_time(w), peer, &user);
        }
    }
    core_role(w->leader->core, pool_world_time(w), true, w->term, "s", "");
    apply(w, &(struct command){.type = COMMAND_CLUSTER_VERSION,
                               .time_ms = pool_world_time(w).unix_ms,
                               .by = "",
                               .command_cluster_version = {VERSION_LATEST}});
    function_deploy(w);
    runner_start(w, 0);
}

void pool_world_close(struct pool_world *w)
{
    struct letter *l, *next;
    w->result.virtual_ms = w->now_us / 1000;
    for (struct pool_scheduler *s = w->schedulers; s < w->schedulers + POOL_SCHEDULERS; s++) {
        core_free(s->core);
    }
    hosts_close(w);
    cloud_close(w);
    DL_CONCAT(w->letters, w->proposals);
    DL_FOREACH_SAFE(w->letters, l, next) {
        letter_free(l);
    }
    buffer_close(&w->text);
}
