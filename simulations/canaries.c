#include "simulations/canaries.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/state/releases.h"
#include "simulations/agents.h"
#include "simulations/operators.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

static struct release_step steps[] = {{300}, {600}};
enum { STEPS = countof(steps) };

/* An instance that a leader has ordered. */
struct ordered {
    struct id128 id;
    const struct function *function;
    uint32_t version; /* 0: it is no canary's */
    UT_hash_handle hh;
};

/* What one leader has sent during one state of a release. */
struct canary_tally {
    uint64_t term, id;
    uint32_t moves;
    uint64_t all, canary;
};

struct decided {
    struct {
        uint64_t id, moves, state;
    } key;
    UT_hash_handle hh;
};

enum { GRANTS_KEPT = 4096 };

struct canaries {
    struct id128 granted[GRANTS_KEPT];
    size_t grants;
    struct ordered *ordered;
    struct decided *decided;
    struct canary_tally tallies[SCHEDULERS_MAX][FUNCTIONS_COUNT];
    /* For the bugs: the last move that was proposed, and by which scheduler. */
    struct command_release_move last;
    const struct scheduler *mover;
};

struct canaries *canaries_new(void)
{
    return mem_must(mem_zalloc(1, sizeof(struct canaries)));
}

void canaries_free(struct canaries *k)
{
    struct ordered *o, *next_ordered;
    HASH_ITER(hh, k->ordered, o, next_ordered) {
        HASH_DEL(k->ordered, o);
        mem_free(o);
    }
    struct decided *d, *next_decided;
    HASH_ITER(hh, k->decided, d, next_decided) {
        HASH_DEL(k->decided, d);
        mem_free(d);
    }
    mem_free(k);
}

/* ---- What is released ---- */

void canaries_steps(uint32_t version, struct command_deploy *d)
{
    if (version >= VERSION_CANARY) {
        d->steps = steps;
        d->steps_count = STEPS;
        d->hold = canary_kind_of(version) == CANARY_HELD;
    }
}

/* Of functions that never fail by themselves. */
void canaries_plan(struct world *w)
{
    static const uint32_t sound[] = {0, 1, 5};
    enum { RELEASES = 10 };
    const uint64_t part = w->shape.seconds * SECOND_US / (RELEASES + 2);
    struct operators *o = w->operators;
    for (uint32_t n = 0; n < RELEASES; n++) {
        const uint64_t at_us = world_now(w) + (n + 1) * part;
        const struct function *f = &functions[sound[world_below(w, 3)]];
        const enum canary_kind kind = (enum canary_kind)world_below(w, CANARY_KINDS);
        const char *node = w->agents->each[1 + world_below(w, w->agents->count - 1)].name;
        operators_deploy(o, at_us, f, canary_version(kind, n));
        if (n % 4 == 1) {
            operators_node(o, at_us + part / 4, "node.drain", node);
            operators_node(o, at_us + part / 2, "node.uncordon", node);
        }
        if (kind == CANARY_HELD) {
            operators_release(o, at_us + part * 3 / 4, f,
                              world_chance(w, 500) ? "release.promote" : "release.abort");
        }
    }
}

static bool is_bad(uint32_t version)
{
    return canary_kind_of(version) == CANARY_FAILING || canary_kind_of(version) == CANARY_BROKEN;
}

/* NULL: the function has no open release. */
static const struct state_release *open_release(const struct scheduler *s, const char *function)
{
    const struct catalog_function *f = catalog_function_find(core_catalog(s->core), function);
    return f == nullptr || catalog_canary(f) == nullptr ? nullptr : &f->release->record;
}

bool canaries_open(const struct world *w, bool bad)
{
    const struct scheduler *leader = schedulers_leader(w->schedulers);
    for (size_t n = 0; n < FUNCTIONS_COUNT && leader != nullptr; n++) {
        const struct state_release *r = open_release(leader, functions[n].name);
        if (r != nullptr && !r->hold &&
            (!bad || is_bad(function_canary_version(&functions[n], &r->revision)))) {
            return true;
        }
    }
    return leader == nullptr;
}

/* ---- Checks ---- */

static void start_note(const struct world *w, const struct start *m)
{
    struct canaries *k = w->canaries;
    const struct function *f = function_find(w, m->spec->name);
    /* Nobody calls a resident, and manifests.c watches the drawn functions. */
    if (f != nullptr && f->run_us_max > 0 && f->drawn == nullptr) {
        struct ordered *o = mem_must(mem_zalloc(1, sizeof *o));
        *o = (struct ordered){
            .id = m->instance, .function = f, .version = function_canary_version(f, &m->revision)};
        HASH_ADD(hh, k->ordered, id, sizeof o->id, o);
    }
}

static void invoke_check(const struct scheduler *s, const struct ordered *o, uint64_t term)
{
    const char *name = o->function->name;
    const struct state_release *r = open_release(s, name);
    const struct digest revision = function_revision(o->function, o->version);
    const bool canary = r != nullptr && digest_compare(&r->revision, &revision) == 0;
    if (!canary && o->version != 0 && is_bad(o->version)) {
        world_fail(s->world, "%s sends an invocation to a canary of %s whose release has ended",
                   s->name, name);
    }
    if (r == nullptr) {
        return;
    }
    struct canary_tally *t = &s->world->canaries->tallies[s->number][o->function - functions];
    if (t->term != term || t->id != r->id || t->moves != r->moves) {
        *t = (struct canary_tally){.term = term, .id = r->id, .moves = r->moves};
    }
    t->all++;
    /* The canary takes all that the old revision cannot. */
    t->canary += canary && function_state_find(s->core, name)->side->ready > 0;
    const uint64_t weight = r->state == RELEASE_SHIFTING ? steps[r->step].weight : 0;
    if (t->canary * RELEASE_WEIGHT_ALL > t->all * weight + (weight > 0 ? RELEASE_WEIGHT_ALL : 0U)) {
        world_fail(s->world,
                   "the canary of %s has got %" PRIu64 " of %" PRIu64
                   " invocations, more than its share of %" PRIu64 " in 1000",
                   name, t->canary, t->all, weight);
    }
}

/* A call whose gateway claims its slot is counted once. */
static bool grant_take(struct canaries *k, struct id128 invocation)
{
    for (size_t i = 0; i < GRANTS_KEPT && i < k->grants; i++) {
        if (id_compare(k->granted[i], invocation) == 0) {
            k->granted[i] = (struct id128){};
            return true;
        }
    }
    return false;
}

void canaries_sent(const struct scheduler *s, const struct message *m)
{
    struct canaries *k = s->world->canaries;
    const struct ordered *o = nullptr;
    if (m->type == MESSAGE_START) {
        start_note(s->world, &m->start);
    } else if (m->type == MESSAGE_SLOT_GRANT) {
        k->granted[k->grants++ % GRANTS_KEPT] = m->slot_grant.invoke->invocation;
        HASH_FIND(hh, k->ordered, &m->slot_grant.place->instance, sizeof(struct id128), o);
    } else if (m->type == MESSAGE_INVOKE) {
        HASH_FIND(hh, k->ordered, &m->invoke.instance, sizeof m->invoke.instance, o);
    }
    if (o != nullptr &&
        (m->type != MESSAGE_INVOKE || open_release(s, o->function->name) == nullptr ||
         !grant_take(k, m->invoke.invocation))) {
        invoke_check(s, o, s->core->term);
    }
}

static struct decided *decided_find(const struct canaries *k, const struct command_release_move *m)
{
    const struct decided wanted = {.key = {m->id, m->moves, m->state}};
    struct decided *d;
    HASH_FIND(hh, k->decided, &wanted.key, sizeof wanted.key, d);
    return d;
}

void canaries_proposed(const struct scheduler *s, const struct command *cmd)
{
    struct canaries *k = s->world->canaries;
    const struct command_release_move *m = &cmd->command_release_move;
    if (cmd->type == COMMAND_RELEASE_MOVE && decided_find(k, m) == nullptr) {
        struct decided *d = mem_must(mem_zalloc(1, sizeof *d));
        *d = (struct decided){.key = {m->id, m->moves, m->state}};
        HASH_ADD(hh, k->decided, key, sizeof d->key, d);
    }
}

static void move_check(const struct scheduler *s, const struct command_release_move *m)
{
    const struct state_release *r = open_release(s, m->name);
    if (r == nullptr || r->id != m->id || r->moves != m->moves || m->cause == RELEASE_CAUSE_USER) {
        return;
    }
    const bool passed = r->state == RELEASE_SHIFTING && r->step + 1 == STEPS && !r->hold;
    if (m->state == RELEASE_DONE && !passed) {
        world_fail(s->world, "the canary of %s is promoted before its last step", m->name);
    } else if (m->state == RELEASE_DONE &&
               is_bad(function_canary_version(function_find(s->world, m->name), &r->revision))) {
        world_fail(s->world, "a bad canary of %s is promoted", m->name);
    } else if (decided_find(s->world->canaries, m) == nullptr) {
        world_fail(s->world, "the release of %s makes a move that no leader decided on this state",
                   m->name);
    }
}

void canaries_applies(const struct scheduler *s, const struct command *cmd)
{
    const struct command_finish *f = &cmd->command_finish;
    if (cmd->type == COMMAND_RELEASE_MOVE && s->world->manifests == nullptr) {
        move_check(s, &cmd->command_release_move);
    } else if (cmd->type == COMMAND_FINISH && f->attempt == 1 && !f->canary &&
               strcmp(f->message, CANARY_ERROR) == 0) {
        world_fail(s->world, "a failure on a canary uses up a retry of invocation %08x",
                   world_short(f->invocation));
    }
}

/* ---- Deliberate bugs ---- */

static void stale_move_propose(struct scheduler *s, struct canaries *k, uint64_t time_ms)
{
    for (size_t n = 0; n < FUNCTIONS_COUNT; n++) {
        const struct state_release *r = open_release(s, functions[n].name);
        struct buffer bytes = {};
        if (r == nullptr) {
            continue;
        }
        struct command stale = {.type = COMMAND_RELEASE_MOVE,
                                .by = "scheduler",
                                .time_ms = time_ms,
                                .command_release_move = k->last};
        stale.command_release_move.name = functions[n].name;
        stale.command_release_move.id = r->id;
        stale.command_release_move.moves = r->moves;
        stale.command_release_move.step = r->state == RELEASE_STARTING ? 0 : r->step + 1;
        CHECK(status_is_ok(command_encode(&stale, &bytes)));
        status_ignore(replica_propose(s->replica, UINT64_MAX, bytes_of(bytes.data, bytes.size)));
        buffer_close(&bytes);
    }
}

void canaries_tamper(struct scheduler *s, struct command *cmd)
{
    static struct release_step nearly_all[STEPS] = {{998}, {999}};
    struct canaries *k = s->world->canaries;
    const enum simulation_bug bug = s->world->bug;
    struct command_release_move *m = &cmd->command_release_move;
    if (bug == SIMULATION_BUG_WEIGHT_LOST && cmd->type == COMMAND_DEPLOY) {
        cmd->command_deploy.steps = nearly_all;
    }
    if (bug == SIMULATION_BUG_OLD_MOVER && k->mover != nullptr && k->mover != s) {
        k->mover = nullptr;
        stale_move_propose(s, k, cmd->time_ms);
    }
    if (cmd->type != COMMAND_RELEASE_MOVE || m->cause == RELEASE_CAUSE_USER) {
        return;
    }
    k->mover = s;
    k->last = (struct command_release_move){.state = m->state, .cause = m->cause};
    if (bug == SIMULATION_BUG_PROMOTE_EARLY && m->state == RELEASE_SHIFTING) {
        m->state = RELEASE_DONE;
    }
    if (bug == SIMULATION_BUG_BACK_LOST && m->state == RELEASE_BACK && m->id % 3 == 0) {
        /* A command that succeeds and changes nothing. */
        *cmd = (struct command){.type = COMMAND_EXPIRE, .by = "", .time_ms = cmd->time_ms};
    }
}
