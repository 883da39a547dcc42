#include "simulations/why.h"

#include "simulations/console.h"
#include "simulations/errands.h"
#include "simulations/fairness.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/ledger.h"
#include "simulations/operators.h"
#include "simulations/pools.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

enum {
    ASK_MS = 2000,
    /* The leader and the ledger learn of a change at different times, so only a doubt that so many
     * answers in a row raise counts. */
    DOUBTS_MAX = 3,
    SLACK_S = 2,
    ADD_S = 60, /* for a pool that can add a machine to do so */
    TEXT_BYTES = 320,
};

#define RESERVED "more is reserved for "

/* What is known of a function from the last answers. */
struct why_inquiry {
    uint32_t doubts;
    /* since when they say that a pool can add a machine; 0: they do not */
    uint64_t addable_us;
    const struct run *awaited; /* the attempt that they wait for; NULL: none */
    uint64_t awaited_us;       /* by when it must have ended */
};

struct why {
    struct why_inquiry inquiries[DRAWN_MAX];
};

/* One answer. */
struct why_reading {
    struct world *world;
    const struct function_record *record;
    struct why_inquiry *inquiry;
    struct why_inquiry next;
    const struct record *row; /* that is being read, and its text */
    const char *text;
    uint32_t causes;
    char doubt[TEXT_BYTES]; /* empty: none */
};

/* The number that follows the words; 0 if they are not there. */
static uint64_t number_after(const char *text, const char *words)
{
    const char *at = strstr(text, words);
    return at == nullptr ? 0 : strtoull(at + strlen(words), nullptr, 10);
}

/* ---- Nodes ---- */

struct use {
    uint64_t cpu_millis, memory_mib, disk_mib, gpus;
};

static void use_add(struct use *u, const struct function *f)
{
    u->cpu_millis += f->cpu_millis;
    u->memory_mib += f->memory_mib;
    u->disk_mib += f->disk_mib;
    u->gpus += f->gpu_count;
}

/* Whether an operator or its pool drains it. */
static bool node_is_closed(const struct sim_agent *a)
{
    const struct world *w = a->world;
    const struct cloud_host *h = w->cloud != nullptr ? host_find(w->cloud, a->name) : nullptr;
    return a == w->ledger->draining || operators_drained(w->operators, a->name) ||
           (h != nullptr && h->leaving);
}

/* Whether the node fails one of placement's checks: when it is empty, or with all it has now. */
static bool node_fails(const struct sim_agent *a, const struct function *f, const char *check,
                       bool empty)
{
    struct use u = {};
    bool released = false; /* A GPU counts as dirty until the next heartbeat. */
    use_add(&u, f);
    for (const struct instance_run *i = a->instances; i != nullptr && !empty; i = i->next) {
        if (!i->gone) {
            use_add(&u, i->function);
        }
        released = released || (i->gone && i->gpus != 0 &&
                                world_ms_since(a->world, i->ended_us) < SLACK_S * UINT64_C(1000));
    }
    return strcmp(check, "cpu") == 0         ? u.cpu_millis > a->cpu_millis
           : strcmp(check, "memory") == 0    ? u.memory_mib << 20 > a->memory_bytes
           : strcmp(check, "disk") == 0      ? u.disk_mib << 20 > a->volumes.disk_bytes
           : strcmp(check, "gpu") == 0       ? u.gpus > a->inventory.gpus_count
           : strcmp(check, "gpu_dirty") == 0 ? released
           : strcmp(check, "directory") == 0 ? f->directory > a->volumes.directories_count
                                             : strcmp(check, "mode") == 0 && node_is_closed(a);
}

/* The leader shows a removed node until its connection has closed. */
static bool nodes_fail(const struct why_reading *r, const char *key, bool empty)
{
    char nodes[TEXT_BYTES], checks[TEXT_BYTES], *more_nodes = nullptr, *more_checks = nullptr;
    bool all = true;
    (void)snprintf(nodes, sizeof nodes, "%s", console_field(r->row, "nodes"));
    for (char *node = strtok_r(nodes, ",", &more_nodes); node != nullptr;
         node = strtok_r(nullptr, ",", &more_nodes)) {
        const struct sim_agent *a = agents_find(r->world->agents, node);
        (void)snprintf(checks, sizeof checks, "%s", console_field(r->row, key));
        for (char *check = strtok_r(checks, ",", &more_checks); check != nullptr;
             check = strtok_r(nullptr, ",", &more_checks)) {
            all = all && (a->retired || node_fails(a, r->record->function, check, empty));
        }
    }
    return all;
}

static bool nodes_confirm(struct why_reading *r)
{
    return nodes_fail(r, "checks", false) && nodes_fail(r, "checks_lasting", true);
}

/* ---- Pools ---- */

static bool pool_confirms(struct why_reading *r)
{
    const struct world *w = r->world;
    const bool never = strcmp(console_field(r->row, "fits"), "never") == 0;
    const uint64_t boot_s = number_after(r->text, "a boot takes up to ");
    if (strstr(r->text, "can add a machine") != nullptr && pools_can_grow(w)) {
        r->next.addable_us = r->inquiry->addable_us != 0 ? r->inquiry->addable_us : world_now(w);
    }
    return (!never || r->record->function->directory) &&
           (boot_s == 0 || boot_s >= w->cloud->boot_s * 3 / 4) &&
           (strstr(r->text, "is at its max") == nullptr ||
            hosts_count(w->cloud) >= w->pools->max) &&
           (r->next.addable_us == 0 || world_now(w) < r->next.addable_us + ADD_S * SECOND_US);
}

/* ---- Limits ---- */

static bool quota_confirms(struct why_reading *r)
{
    const struct function *f = r->record->function;
    for (size_t k = 0; k < r->world->functions_count; k++) {
        const struct function *g = &r->world->functions[k];
        const char *holder = strstr(r->text, RESERVED);
        if (holder != nullptr && g != f && g->tree.space == f->tree.space &&
            r->world->contention != nullptr && strcmp(holder + strlen(RESERVED), g->name) == 0) {
            return true; /* The fairness checks bound how long a claim lasts. */
        }
    }
    const struct tree_place *quota = &r->world->functions[1].tree; /* f2 is always a member. */
    return r->world->contention != nullptr ? fairness_quota_is_full(r->world, f)
                                           : quota->quota_cpu_millis + quota->quota_memory_mib > 0;
}

static bool max_confirms(struct why_reading *r)
{
    const struct function *f = r->record->function;
    return number_after(r->text, "scaling.max (") == f->scale_max &&
           r->record->ready + r->record->starting >= f->scale_max;
}

static bool running_confirms(struct why_reading *r)
{
    const uint64_t said = number_after(r->text, ".running (");
    const uint32_t running_max = r->record->function->tree.running_max;
    return running_max > 0 && (said == 0 || said == running_max);
}

static bool pace_confirms(struct why_reading *r)
{
    const struct function *f = r->record->function;
    return f->tree.callees_count > 0 &&
           (uint64_t)r->record->busy * f->concurrency >= number_after(r->text, "runs only ");
}

static bool hold_confirms(struct why_reading *r)
{
    return r->world->ledger->holds > 0;
}

/* ---- Its own instances ---- */

static bool closed_confirms(struct why_reading *r)
{
    return r->record->ready > 0;
}

static bool evicted_confirms(struct why_reading *r)
{
    return ledger_is_recent(r->world, r->record->stopped_us);
}

static bool broken_confirms(struct why_reading *r)
{
    const struct agents *all = r->world->agents;
    bool broken = false;
    for (const struct sim_agent *a = all->each; a < all->each + all->count; a++) {
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            broken = broken || (i->function == r->record->function && instance_is_broken(i));
        }
    }
    return broken;
}

/* ---- Evictions ---- */

static const struct run *run_named(const struct world *w, const char *text)
{
    for (const struct sim_agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            for (const struct run *run = i->runs; run != nullptr; run = run->next) {
                char id[ID_STRING_BYTES];
                id_format(run->invocation, INVOCATION_PREFIX, id);
                if (strstr(text, id) != nullptr) {
                    return run;
                }
            }
        }
    }
    return nullptr;
}

/* The first bound that the answers give for an attempt holds for as long as they name it. */
static bool preemption_confirms(struct why_reading *r)
{
    const uint64_t now_us = world_now(r->world);
    char words[16];
    (void)snprintf(words, sizeof words, "waits for %c-", INVOCATION_PREFIX);
    if (strstr(r->text, words) == nullptr) {
        return true;
    }
    const struct run *run = r->next.awaited = run_named(r->world, r->text);
    const uint64_t end_us = now_us + (number_after(r->text, "has at most ") + SLACK_S) * SECOND_US;
    r->next.awaited_us = run == r->inquiry->awaited && r->inquiry->awaited_us < end_us
                             ? r->inquiry->awaited_us
                             : end_us;
    const bool over = strstr(r->text, "has run for over ") != nullptr;
    const uint64_t said_s = number_after(r->text, over ? "has run for over " : "has run for ");
    const uint64_t ran_s = run == nullptr ? 0 : (now_us - run->began_us) / SECOND_US;
    return run != nullptr && said_s <= ran_s + SLACK_S && (over || ran_s <= said_s + SLACK_S) &&
           now_us <= r->next.awaited_us;
}

/* ---- Asking ---- */

static const struct cause {
    const char *kind, *words; /* of its row; one of them is empty */
    bool (*confirms)(struct why_reading *r);
} causes[] = {
    {"nodes", "", nodes_confirm},
    {"pool", "", pool_confirms},
    {"quota", "", quota_confirms},
    {"preemption", "", preemption_confirms},
    {"", "scaling.max (", max_confirms},
    {"", ".running (", running_confirms},
    {"", "is next under the limit", running_confirms},
    {"", "since attempts timed out", pace_confirms},
    {"", "are held (", hold_confirms},
    {"", "takes no new work: ", closed_confirms},
    {"", "does not start", broken_confirms},
    {"", "evicted while it started", evicted_confirms},
};

/* Rows with `times` are past decisions. */
static void answer_read(void *data, const struct message *m)
{
    struct why_reading *r = data;
    for (size_t k = 0; m->type == MESSAGE_RECORDS && k < m->records.rows_count; k++) {
        const struct record *row = r->row = &m->records.rows[k];
        const char *text = r->text = console_field(row, "decision");
        if (console_field(row, "times")[0] != '\0') {
            continue;
        }
        for (const struct cause *c = causes; c < causes + countof(causes); c++) {
            if (strcmp(console_field(row, "kind"), c->kind) != 0 ||
                strstr(text, c->words) == nullptr) {
                continue;
            }
            r->causes++;
            if (!c->confirms(r)) {
                (void)snprintf(r->doubt, sizeof r->doubt, "the ledger does not confirm \"%s\"",
                               text);
            }
        }
    }
}

static void inquire(struct scheduler *leader, const struct function_record *record,
                    struct why_inquiry *inquiry)
{
    struct world *w = leader->world;
    const char *name = record->function->name;
    const struct message m = {.type = MESSAGE_QUERY, .request = 1, .query = {"why", name}};
    struct why_reading r = {.world = w, .record = record, .inquiry = inquiry};
    console_send(leader, 0, &m, (struct console_listener){answer_read, &r});
    if (r.causes == 0 && record->starting == 0) {
        (void)snprintf(r.doubt, sizeof r.doubt, "no cause is named");
    }
    r.next.doubts = r.doubt[0] != '\0' ? inquiry->doubts + 1 : 0;
    *inquiry = r.next;
    if (inquiry->doubts > DOUBTS_MAX) {
        invariants_violate(w, INVARIANT_WHY, "%s waits, and %s", name, r.doubt);
    }
}

static bool is_healthy(const struct world *w)
{
    return w->pools != nullptr      ? w->pools->healthy && !w->pools->deleting
           : w->services != nullptr ? invariants_apply(w, world_now(w))
                                    : w->loaded;
}

/* Returns, as bits, the functions with a job that has been due for long and has never begun. Only
 * the replicated state says that such a job has expired. */
static uint32_t jobs_stuck(const struct world *w, const struct scheduler *leader)
{
    uint32_t stuck = 0;
    for (uint64_t k = w->ledger->first_errand; k < errands_count(w->errands); k++) {
        const struct errand *e = errand_at(w->errands, k);
        if (e->executions_count == 0 && world_ms_since(w, e->asked_us) > e->delay_ms + ASK_MS) {
            const struct job *j = jobs_find(&core_catalog(leader->core)->jobs, e->invocation);
            const bool due = j != nullptr && j->state == INVOCATION_QUEUED && !j->delayed;
            stuck |= (uint32_t)due << (e->function - w->functions);
        }
    }
    return stuck;
}

static void ask(struct world *w, void *data, uint64_t arg)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (w->clients->stopped) {
        return;
    }
    world_after(w, ASK_MS * MS_US, ask, data, arg);
    if (w->contention != nullptr) {
        ledger_sample(w); /* The others have a sampler of their own. */
    }
    /* That bug tests a check of fairness, which needs longer to find it than this check does. */
    const bool asks = leader != nullptr && is_healthy(w) && w->bug != SIMULATION_BUG_LOW_MAX;
    const uint32_t stuck = asks ? jobs_stuck(w, leader) : 0;
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function_record *r = &w->ledger->records[k];
        if ((stuck >> k & 1) != 0 ||
            (asks && r->waiting_us != 0 && world_ms_since(w, r->waiting_us) > ASK_MS)) {
            inquire(leader, r, &w->why->inquiries[k]);
        } else {
            w->why->inquiries[k] = (struct why_inquiry){.doubts = 0};
        }
    }
}

struct why *why_new(struct world *w)
{
    if (w->ledger == nullptr) {
        return nullptr;
    }
    world_after(w, ASK_MS * MS_US, ask, nullptr, 0);
    return mem_must(mem_zalloc(1, sizeof(struct why)));
}
