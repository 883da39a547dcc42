#include "simulations/replay/model_parents.h"

#include <stdio.h>
#include <string.h>

#define DEADLOCK_PREFIX "deadlock"

enum { STEP_US = 1000, RETRY_US = 100000, OUTCOME_WAIT_MS = 60000 };

struct model_parent {
    struct model_parents *all;
    struct model_parent_attempt attempt;
    size_t callees_begun;
    struct agenda_alarm step;
    struct model_child *children;
    bool blocked, failed;
    int64_t blocked_at_us, resumed_at_us;
    struct model_parent *prev, *next;
};

/*     UNSENT <-> SENT -> DONE | FAILED -> freed
 *
 * A spawned child returns to UNSENT before each query for its outcome. */
enum child_state { CHILD_UNSENT, CHILD_SENT, CHILD_DONE, CHILD_FAILED };

struct model_child {
    uint64_t request;
    struct model_parent *parent;
    const struct workload_function *function;
    int number; /* among the parent's children of that function */
    int64_t asked_us, length_us;
    struct id128 spawned;
    enum child_state state;
    struct agenda_alarm alarm;
    struct model_child *prev, *next;
    UT_hash_handle hh;
};

static int64_t now_us(const struct model_parent *p)
{
    return p->all->env->agenda->now_us;
}

static void alarm_in(const struct model_parent *p, struct agenda_alarm *alarm, int64_t us)
{
    agenda_set(p->all->env->agenda, alarm, now_us(p) + us);
}

static void report(const struct model_parent *p, const struct message *m)
{
    p->all->env->report(p->all->env->data, p->attempt.node, m);
}

static struct tally *tally_of(const struct model_parent *p, const struct workload_function *f)
{
    return &p->all->env->tallies[f->index];
}

/* ---- Children ---- */

static bool is_call(const struct model_child *k)
{
    return k->function->keys.durable == 0;
}

/* reply: NULL if the call has failed or was canceled. */
static void call_count(const struct model_child *k, const struct call_reply *reply)
{
    struct tally *t = tally_of(k->parent, k->function);
    const int64_t end_us = now_us(k->parent);
    t->calls.done += reply != nullptr;
    t->calls.failed += reply == nullptr;
    tally_change(t, end_us, TALLY_OPEN, -1);
    tally_wait(t, reply != nullptr && !workload_waits_until_done(k->function)
                      ? (int64_t)reply->queue_us
                      : end_us - k->asked_us);
}

static void child_free(struct model_parent *p, struct model_child *k)
{
    agenda_cancel(p->all->env->agenda, &k->alarm);
    CHECK(p->all->children != nullptr);
    HASH_DEL(p->all->children, k);
    DL_DELETE(p->children, k);
    if (is_call(k) && (k->state == CHILD_UNSENT || k->state == CHILD_SENT)) {
        call_count(k, nullptr);
    }
    if (k->state == CHILD_SENT) {
        report(p, &(struct message){.type = MESSAGE_CALL_CANCEL, .call_cancel = {k->request}});
    }
    mem_free(k);
}

static void child_send(struct model_child *k)
{
    const struct model_parent_attempt *a = &k->parent->attempt;
    const struct arrival input = {.at_us = MODEL_CHILD_AT_US, .length_us = k->length_us};
    const struct bytes payload = bytes_of(&input, sizeof input);
    const char *name = k->function->name.text;
    char id[ID_STRING_BYTES], key[2 * ID_STRING_BYTES];
    struct caller caller = {.instance = a->instance};
    struct message m = {.request = k->request};
    if (a->function->keys.server == 0) {
        caller.invocation = a->invocation;
    }
    if (is_call(k)) {
        m.type = MESSAGE_CALL;
        m.call = (struct call){
            .function = name, .payload = payload, .caller = &caller, .caller_count = 1};
    } else if (id_is_zero(k->spawned)) {
        id_format(a->invocation, INVOCATION_PREFIX, id);
        (void)snprintf(key, sizeof key, "%s.%d", id, k->number);
        m.type = MESSAGE_SPAWN;
        m.spawn = (struct spawn){
            .function = name, .payload = payload, .key = key, .caller = &caller, .caller_count = 1};
    } else {
        m.type = MESSAGE_OUTCOME_QUERY;
        m.outcome_query = (struct outcome_query){.invocation = k->spawned,
                                                 .wait_ms = OUTCOME_WAIT_MS,
                                                 .caller = &caller,
                                                 .caller_count = 1};
    }
    k->state = CHILD_SENT;
    report(k->parent, &m);
}

static void child_ring(void *data)
{
    struct model_child *k = data;
    struct model_parent *p = k->parent;
    const enum child_state state = k->state;
    if (p->failed) {
        return;
    }
    if (state == CHILD_UNSENT) {
        child_send(k);
        return;
    }
    child_free(p, k);
    if (state == CHILD_FAILED) {
        p->failed = true;
        p->attempt.returns(p->attempt.data, STATUS_FAILED, 0);
    } else if (p->children == nullptr) {
        alarm_in(p, &p->step, STEP_US);
    }
}

/* Counts the answer, and returns the child's next state. The owner of the log counts the spawns
 * that the leader accepts, since they may outlive their parent. */
static enum child_state answer_take(struct model_child *k, const struct message *m, bool ok)
{
    if (m->type == MESSAGE_CALL_REPLY) {
        call_count(k, ok ? &m->call_reply : nullptr);
        return ok ? CHILD_DONE : CHILD_FAILED;
    }
    if (m->type == MESSAGE_SPAWN_REPLY) {
        struct tally *t = tally_of(k->parent, k->function);
        t->jobs.asked += !ok;
        t->jobs.failed += !ok;
        k->spawned = m->spawn_reply.invocation;
        return ok ? CHILD_UNSENT : CHILD_FAILED;
    }
    if (ok && m->outcome.state == INVOCATION_DONE) {
        return CHILD_DONE;
    }
    return ok && m->outcome.ended_ms == 0 ? CHILD_UNSENT : CHILD_FAILED;
}

void model_parents_receive(struct model_parents *all, const struct message *m)
{
    struct model_child *k;
    HASH_FIND(hh, all->children, &m->request, sizeof m->request, k);
    if (k == nullptr) {
        return;
    }
    const bool call = m->type == MESSAGE_CALL_REPLY, spawn = m->type == MESSAGE_SPAWN_REPLY;
    const uint32_t code = call ? m->call_reply.code : spawn ? m->spawn_reply.code : m->outcome.code;
    const char *text = call ? m->call_reply.message : spawn ? "" : m->outcome.message;
    if (code == STATUS_LIMIT && strncmp(text, DEADLOCK_PREFIX, strlen(DEADLOCK_PREFIX)) == 0) {
        tally_of(k->parent, k->parent->attempt.function)->deadlocks++;
    }
    /* Spawns and waits for outcomes survive a change of the leader, and calls do not. */
    const bool again = !call && (code == STATUS_NOT_LEADER || code == STATUS_UNAVAILABLE);
    k->state = again ? CHILD_UNSENT : answer_take(k, m, code == STATUS_OK);
    alarm_in(k->parent, &k->alarm, again ? RETRY_US : 0);
}

/* ---- Parents ---- */

/* Each attempt of a parent draws the same run times for its children. The parent's own run time
 * is the better seed, since it does not depend on the scheduler, but it may be a constant. */
static uint64_t seed_of(const struct model_parent_attempt *a)
{
    const struct function_keys *k = &a->function->keys;
    return k->sigma > 0 && k->ms > 0 ? (uint64_t)a->length_us
                                     : hash_fnv1a(0, &a->invocation, sizeof a->invocation);
}

static void children_start(struct model_parent *p, const struct workload_function *callee)
{
    struct model_parents *all = p->all;
    struct arrivals lengths;
    arrivals_init(&lengths, callee, ARRIVALS_LENGTHS, seed_of(&p->attempt), 0);
    for (int number = 0; number < callee->keys.fan; number++) {
        struct model_child *k = mem_must(mem_alloc(sizeof *k));
        *k = (struct model_child){.request = ++all->requests * all->env->workload->functions_count +
                                             callee->index,
                                  .parent = p,
                                  .function = callee,
                                  .number = number,
                                  .asked_us = now_us(p),
                                  .length_us = arrivals_length_us(&lengths),
                                  .alarm = {.ring = child_ring, .data = k}};
        HASH_ADD(hh, all->children, request, sizeof k->request, k);
        DL_APPEND(p->children, k);
        alarm_in(p, &k->alarm, 0);
        if (is_call(k)) {
            tally_of(p, callee)->calls.asked++;
            tally_change(tally_of(p, callee), now_us(p), TALLY_OPEN, 1);
        }
    }
}

static void blocked_set(struct model_parent *p, bool blocked)
{
    if (p->blocked != blocked) {
        p->blocked = blocked;
        *(blocked ? &p->blocked_at_us : &p->resumed_at_us) = now_us(p);
        tally_change(tally_of(p, p->attempt.function), now_us(p), TALLY_BLOCKED, blocked ? 1 : -1);
    }
}

static void step_ring(void *data)
{
    struct model_parent *p = data;
    const struct workload_function *f = p->attempt.function;
    while (p->children == nullptr && p->callees_begun < f->callees_count) {
        children_start(p, f->callees[p->callees_begun++]);
    }
    blocked_set(p, p->children != nullptr);
    if (p->children == nullptr) {
        p->attempt.returns(p->attempt.data, STATUS_OK, p->attempt.length_us / 2);
    }
}

struct model_parent *model_parent_start(struct model_parents *all,
                                        const struct model_parent_attempt *attempt)
{
    struct model_parent *p = mem_must(mem_alloc(sizeof *p));
    *p = (struct model_parent){
        .all = all, .attempt = *attempt, .step = {.ring = step_ring, .data = p}};
    DL_APPEND(all->parents, p);
    alarm_in(p, &p->step, attempt->length_us / 2);
    return p;
}

void model_parent_stop(struct model_parent *p)
{
    struct model_child *k, *next;
    DL_FOREACH_SAFE(p->children, k, next) {
        child_free(p, k);
    }
    blocked_set(p, false);
    agenda_cancel(p->all->env->agenda, &p->step);
    DL_DELETE(p->all->parents, p);
    mem_free(p);
}

int64_t model_parent_blocked_us(const struct model_parent *p)
{
    return (p->blocked ? now_us(p) : p->resumed_at_us) - p->blocked_at_us;
}

void model_parents_close(struct model_parents *all)
{
    struct model_parent *p, *next_parent;
    struct model_child *k, *next;
    HASH_CLEAR(hh, all->children);
    DL_FOREACH_SAFE(all->parents, p, next_parent) {
        DL_FOREACH_SAFE(p->children, k, next) {
            mem_free(k);
        }
        mem_free(p);
    }
    all->parents = nullptr;
}
