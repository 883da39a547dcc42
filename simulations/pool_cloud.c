/* Runners, and the provider that they call. An order takes effect at one time and is answered at
 * another, and either may never come. */
#include "simulations/pool_world.h"

#include "common/mem.h"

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
    size_t runner;
    uint64_t life; /* of the runner */
    char order[64], verb[8], machine[NAME_BYTES_MAX + 1];
    uint64_t given_us, acts_us, answers_us; /* the last two UINT64_MAX: done, or never */
    const char *error;                      /* NULL: none */
    bool failing;                           /* counts in calls_failing */
    struct provider_call *prev, *next;
};

void runner_start(struct pool_world *w, size_t runner)
{
    w->runners[runner] = (struct runner){.up = true, .life = w->peers++};
    pool_world_trace(w, "runner %zu starts", runner);
}

void runner_kill(struct pool_world *w, size_t runner)
{
    w->runners[runner] = (struct runner){.up = false};
    pool_world_trace(w, "runner %zu dies", runner);
}

/* The second runner is the last to learn of a new leader. */
static struct pool_scheduler *leader_for(struct pool_world *w, size_t runner)
{
    struct pool_scheduler *other = &w->schedulers[w->leader == w->schedulers];
    return runner == 1 && other->deposed_until_us != 0 ? other : w->leader;
}

/* ---- The provider ---- */

static void add(struct pool_world *w, struct provider_call *call)
{
    const struct cloud_faults *f = &w->faults;
    if (host_find(w, call->machine) != NULL) {
        return;
    }
    if (f->quota != 0 && hosts_count(w) >= f->quota) {
        call->error = call->error != NULL ? call->error : "quota";
        return;
    }
    for (int copies = pool_world_chance(w, f->twice) ? 2 : 1; copies > 0; copies--) {
        host_create(w, call->machine, !pool_world_chance(w, f->never_join))->unasked =
            w->now_us > call->given_us + POOL_S(STALL_IN_TIME_S);
    }
}

static void remove_all(struct pool_world *w, const char *name)
{
    for (struct host *h = host_find(w, name); h != NULL; h = host_find(w, name)) {
        if (host_work(h) > 0 && !h->was_cut) {
            pool_world_fail(w, "%s was removed with work on it", name);
        }
        pool_world_trace(w, "the provider ends %s", name);
        host_end(h);
    }
}

struct listing {
    struct pair args[ROWS_MAX];
    char rows[ROWS_MAX][ROW_BYTES];
    size_t count;
};

static void list(const struct pool_world *w, const struct host *hosts, struct listing *l)
{
    const uint64_t lag_us = POOL_S(w->faults.list_lag_s);
    for (const struct host *h = hosts; h != NULL && !w->faults.list_empty; h = h->next) {
        const bool hidden = w->bug == SIMULATION_BUG_SHORT_LIST &&
                            catalog_machine_find(pool_world_catalog(w), h->name) == NULL;
        if (!hidden && h->created_us + lag_us <= w->now_us &&
            (h->ended_us == 0 || h->ended_us + lag_us > w->now_us)) {
            CHECK(l->count < ROWS_MAX);
            (void)snprintf(l->rows[l->count], ROW_BYTES, "%s running", h->name);
            l->args[l->count] = (struct pair){.key = "machine", .value = l->rows[l->count]};
            l->count++;
        }
    }
}

static void answer(struct pool_world *w, const struct provider_call *call)
{
    struct runner *r = &w->runners[call->runner];
    if (r->life != call->life) {
        return;
    }
    struct listing *l = mem_must(mem_zalloc(1, sizeof *l));
    r->running--;
    l->args[l->count++] = (struct pair){.key = "order", .value = call->order};
    if (call->error != NULL) {
        pool_world_trace(w, "%s %s fails: %s", call->verb, call->machine, call->error);
        l->args[l->count++] = (struct pair){.key = "error", .value = call->error};
    } else if (strcmp(call->verb, "list") == 0) {
        list(w, w->hosts, l);
        list(w, w->hosts_ended, l);
    }
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {"pool.report", POOL_NAME, l->args, l->count}};
    pool_world_send(w, leader_for(w, call->runner), PEER_RUNNERS + call->runner, &m);
    mem_free(l);
}

/* ---- Orders ---- */

static const char *field(const struct record *r, const char *key)
{
    return arg_find(&(struct admin){.args = r->fields, .args_count = r->fields_count}, key);
}

static void fate_draw(struct pool_world *w, struct provider_call *call)
{
    const struct cloud_faults *f = &w->faults;
    const bool adds = strcmp(call->verb, "add") == 0;
    w->adds += adds;
    call->answers_us = call->acts_us = w->now_us + pool_world_between(w, 0, POOL_S(3));
    if (adds && f->error != NULL) {
        call->error = f->error;
        call->acts_us = UINT64_MAX;
    } else if (pool_world_chance(w, f->fail)) {
        call->error = "internal";
        call->acts_us = UINT64_MAX;
    } else if (pool_world_chance(w, f->lose_answer)) {
        call->error = "internal";
    } else if (pool_world_chance(w, f->stall)) {
        call->error = "internal";
        call->answers_us = w->now_us + POOL_S(KILL_S);
        call->acts_us = w->now_us + pool_world_between(w, 0, POOL_S(STALL_S_MAX));
    }
    call->failing = !adds && call->error != NULL;
    w->calls_failing += call->failing;
}

void cloud_receive(struct pool_world *w, size_t runner, const struct message *m)
{
    for (size_t i = 0; m->type == MESSAGE_RECORDS && i < m->records.rows_count; i++) {
        const struct record *row = &m->records.rows[i];
        struct provider_call *call = mem_must(mem_zalloc(1, sizeof *call));
        call->runner = runner;
        call->life = w->runners[runner].life;
        call->given_us = w->now_us;
        (void)snprintf(call->order, sizeof call->order, "%s", field(row, "order"));
        (void)snprintf(call->verb, sizeof call->verb, "%s", field(row, "do"));
        (void)snprintf(call->machine, sizeof call->machine, "%s", field(row, "machine"));
        fate_draw(w, call);
        w->runners[runner].running++;
        DL_APPEND(w->calls, call);
    }
}

static void call_step(struct pool_world *w, struct provider_call *call)
{
    if (w->now_us >= call->acts_us) {
        call->acts_us = UINT64_MAX;
        if (strcmp(call->verb, "add") == 0) {
            add(w, call);
        } else if (strcmp(call->verb, "remove") == 0) {
            remove_all(w, call->machine);
        }
    }
    if (w->now_us >= call->answers_us) {
        call->answers_us = UINT64_MAX;
        w->calls_failing -= call->failing;
        answer(w, call);
    }
    if (call->acts_us == UINT64_MAX && call->answers_us == UINT64_MAX) {
        DL_DELETE(w->calls, call);
        mem_free(call);
    }
}

void cloud_step(struct pool_world *w)
{
    struct provider_call *call, *next;
    DL_FOREACH_SAFE(w->calls, call, next) {
        call_step(w, call);
    }
    for (size_t i = 0; i < POOL_RUNNERS; i++) {
        struct runner *r = &w->runners[i];
        if (!r->up || w->now_us < r->poll_us) {
            continue;
        }
        char id[24];
        (void)snprintf(id, sizeof id, "%llu", (unsigned long long)r->life);
        const struct message m = {.type = MESSAGE_QUERY,
                                  .request = 1,
                                  .query = {"pool_orders", POOL_NAME, .state = id,
                                            .limit = RUNNER_CALLS_MAX - r->running}};
        r->poll_us = w->now_us + POOL_S(1);
        pool_world_send(w, leader_for(w, i), PEER_RUNNERS + i, &m);
    }
}

void cloud_close(struct pool_world *w)
{
    struct provider_call *call, *next;
    DL_FOREACH_SAFE(w->calls, call, next) {
        mem_free(call);
    }
}
