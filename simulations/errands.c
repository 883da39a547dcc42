#include "simulations/errands.h"

#include "common/store/chunks.h"
#include "proto/part_list.h"
#include "simulations/agents.h"
#include "simulations/server_checks.h"
#include "simulations/stores.h"

#include <inttypes.h>
#include <string.h>

/* The payload's first word; calls have their number there. */
constexpr uint64_t ERRAND_MARK = UINT64_C(1) << 63;
enum {
    OUTPUT_WORDS = 3,
    LAST_PART_BYTES_MIN = 32,
    SKEW_MS = 1500, /* how far the wall clocks of schedulers are apart when none jumps */
};

struct errands {
    struct world *world;
    struct linear *history;
    struct errand **items;
    uint64_t count, capacity;
    struct errand *by_invocation;
};

struct errands *errands_new(struct world *w)
{
    struct errands *l = mem_must(mem_zalloc(1, sizeof *l));
    l->world = w;
    l->history = linear_new();
    return l;
}

void errands_free(struct errands *l)
{
    HASH_CLEAR(hh, l->by_invocation);
    for (uint64_t i = 0; i < l->count; i++) {
        mem_free(l->items[i]->executions);
        mem_free(l->items[i]);
    }
    mem_free(l->items);
    linear_free(l->history);
    mem_free(l);
}

struct linear *errands_history(struct errands *l)
{
    return l->history;
}

struct errand *errand_new(struct errands *l, const struct function *f)
{
    if (l->count == l->capacity) {
        l->capacity = l->capacity == 0 ? 256 : 2 * l->capacity;
        l->items = mem_must(mem_realloc(l->items, l->capacity * sizeof(struct errand *)));
    }
    struct errand *e = mem_must(mem_zalloc(1, sizeof *e));
    e->number = l->count;
    e->function = f;
    e->first = e;
    e->asked_us = world_now(l->world);
    l->items[l->count++] = e;
    return e;
}

uint64_t errands_count(const struct errands *l)
{
    return l->count;
}

struct errand *errand_at(const struct errands *l, uint64_t number)
{
    CHECK(number < l->count);
    return l->items[number];
}

struct errand *errand_find(const struct errands *l, struct id128 invocation)
{
    struct errand *e;
    HASH_FIND(hh, l->by_invocation, &invocation, sizeof invocation, e);
    return e;
}

size_t errand_payload(const struct errand *e, uint8_t *out, size_t size)
{
    const uint64_t words[2] = {e->first->number | ERRAND_MARK, e->first->number * 31};
    CHECK(size >= sizeof words);
    memcpy(out, words, sizeof words);
    return sizeof words;
}

uint64_t errand_large_bytes(const struct errand *e, bool output)
{
    return (uint64_t)(output ? 2 : 1) * PART_BYTES + LAST_PART_BYTES_MIN + e->first->number;
}

/* The errand is that invocation and no other. */
static void identify(struct errands *l, struct errand *e, struct id128 invocation)
{
    if (id_compare(e->invocation, (struct id128){0, 0}) == 0) {
        e->invocation = invocation;
        HASH_ADD(hh, l->by_invocation, invocation, sizeof e->invocation, e);
    } else if (id_compare(e->invocation, invocation) != 0) {
        world_fail(l->world, "errand %" PRIu64 " is two invocations, %08x and %08x", e->number,
                   world_short(e->invocation), world_short(invocation));
    }
}

/* A key passes on from a child that has failed for good, and to the other side of a release. */
struct errand *errand_of_key(struct errands *l, struct errand *first, struct id128 invocation)
{
    struct errand *e = first;
    while (!id_is_zero(e->invocation) && id_compare(e->invocation, invocation) != 0) {
        if (e->renewed == nullptr) {
            const bool yields = e->seen == INVOCATION_DEAD || e->seen == INVOCATION_CANCELED ||
                                l->world->manifests != nullptr;
            if (!yields) {
                break;
            }
            e->renewed = errand_new(l, e->function);
            e->renewed->first = first;
            e->renewed->kin.parent = e->kin.parent;
            e->renewed->large = e->large;
            e->renewed->open = 1;
        }
        e = e->renewed;
    }
    identify(l, e, invocation);
    return e;
}

void errands_harmed(struct world *w, struct bytes payload)
{
    struct reader r = reader_of(payload);
    uint64_t number = reader_u64(&r) & ~ERRAND_MARK;
    CHECK(!r.failed && number < w->errands->count);
    w->errands->items[number]->harmed = true;
}

/* ---- After a restore ---- */

void errands_resume(struct errands *l, const struct errands *from, const bool *promised,
                    uint64_t count, const struct catalog *c)
{
    for (uint64_t i = 0; i < from->count; i++) {
        const struct errand *old = from->items[i];
        struct errand *e = errand_new(l, old->function);
        const struct job *j = jobs_find(&c->jobs, old->invocation);
        (void)snprintf(e->key, sizeof e->key, "%s", old->key);
        e->harmed = old->harmed;
        e->cancels = old->cancels;
        e->timeout_ms = old->timeout_ms;
        e->acknowledged = i < count && promised[i];
        e->open = 1;
        e->again = j == nullptr || j->state == INVOCATION_QUEUED;
        if (id_compare(old->invocation, (struct id128){0, 0}) != 0) {
            identify(l, e, old->invocation);
        }
        if (e->again) {
            continue;
        }
        e->accepted = old->accepted;
        e->accepted_attempt = old->accepted_attempt;
        e->accepted_term = old->accepted_term;
        e->executions_count = e->executions_capacity = old->executions_count;
        e->executions =
            mem_must(mem_dup(old->executions, old->executions_count * sizeof *old->executions));
    }
}

/* ---- What the clients hear ---- */

void errand_acknowledged(struct errands *l, struct errand *e, struct id128 invocation)
{
    e->acknowledged = true;
    identify(l, e, invocation);
}

static void output_of(const struct errand *e, uint32_t attempt, uint64_t term, uint64_t *words)
{
    words[0] = e->number;
    words[1] = (uint64_t)attempt << 32 | term;
    words[2] = (words[0] + 1) * UINT64_C(0x9e3779b97f4a7c15) ^ words[1];
}

/* The completed execution that has this output, or one of this digest. */
static const struct execution *find_by_output(const struct errand *e, struct bytes output,
                                              const struct digest *ref)
{
    for (size_t i = 0; i < e->executions_count; i++) {
        const struct execution *x = &e->executions[i];
        uint64_t words[OUTPUT_WORDS];
        struct digest d = {};
        output_of(e, x->attempt, x->term, words);
        const struct bytes bytes = bytes_of(words, sizeof words);
        if (!digest_is_zero(ref)) {
            CHECK(status_is_ok(digest_of(&bytes, 1, &d)));
        }
        bool same = digest_is_zero(ref) ? bytes_equal(output, bytes) : digest_compare(ref, &d) == 0;
        if (x->completed && x->code == STATUS_OK && same) {
            return x;
        }
    }
    return nullptr;
}

static struct digest digest_of_input(const struct errand *e)
{
    uint8_t input[2 * sizeof(uint64_t)];
    struct digest d;
    const struct bytes bytes = bytes_of(input, errand_payload(e, input, sizeof input));
    CHECK(status_is_ok(digest_of(&bytes, 1, &d)));
    return d;
}

/* The input is lost only when no member's disk has it. */
static void check_lost(struct errands *l, const struct errand *e, const char *message)
{
    struct world *w = l->world;
    struct digest input = digest_of_input(e);
    if (strstr(message, "input is lost") == nullptr) {
        return;
    }
    if (!e->first->harmed) {
        world_fail(w, "errand %" PRIu64 " died of a lost input, which no disk has lost", e->number);
    }
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        const struct scheduler *s = &w->schedulers->each[i];
        if (s->member && store_find(s->store, &input) != nullptr) {
            world_fail(w, "errand %" PRIu64 " died of a lost input, which %s has", e->number,
                       s->name);
        }
    }
}

/* Where agents and their nodes are well, what was done once is not done for nothing. */
static void check_died(struct errands *l, const struct errand *e, const char *message)
{
    struct world *w = l->world;
    bool excused = strstr(message, "deadline") != nullptr || e->harmed || e->timeout_ms != 0;
    if (e->again && !excused) {
        world_fail(w, "errand %" PRIu64 ", which was restored, died: %s", e->number, message);
    }
    /* Until its node has registered, a new leader cannot know where an attempt runs. */
    excused = excused || (e->lied_about && message[0] == '\0');
    const uint64_t node_faults = FEATURE_BIT(AGENT_CRASHES) | FEATURE_BIT(NODE_LOSSES) |
                                 FEATURE_BIT(AGENT_PAUSES) | FEATURE_BIT(POWER_FAILURES) |
                                 FEATURE_BIT(PARTITIONS) | FEATURE_BIT(RESETS);
    bool nodes_are_well =
        world_has(w, FEATURE_PAYLOADS) && !w->restored && (w->features & node_faults) == 0;
    for (size_t i = 0; i < e->executions_count && nodes_are_well && !excused; i++) {
        const struct execution *x = &e->executions[i];
        if (x->completed && x->code == STATUS_OK) {
            world_fail(w, "errand %" PRIu64 " died though attempt %u had succeeded: %s", e->number,
                       x->attempt, message);
        }
    }
}

/* It may have died of its deadline only when that has passed by some clock. */
static void check_deadline(struct errands *l, const struct errand *e, const struct outcome *o)
{
    struct world *w = l->world;
    if (strstr(o->result_message, "deadline") == nullptr || world_has(w, FEATURE_CLOCK_JUMPS) ||
        w->restored) {
        return;
    }
    uint64_t waited_ms = (world_now(w) - e->asked_us) / MS_US;
    /* Before an attempt that would begin too late it may give up earlier: by the longest pause. */
    if (e->deadline_ms == 0 || waited_ms + e->function->backoff_ms_max + SKEW_MS < e->deadline_ms) {
        world_fail(w, "errand %" PRIu64 " died of its deadline after %" PRIu64 " of %" PRIu64 " ms",
                   e->number, waited_ms, e->deadline_ms);
    }
}

static void check_done(struct errands *l, const struct errand *e, const struct outcome *o)
{
    const struct execution *x = find_by_output(e, o->output, &o->output_ref);
    if (x == nullptr) {
        world_fail(l->world, "errand %" PRIu64 " is done with an output that no instance gave",
                   e->number);
    } else if (!e->accepted || x->attempt != e->accepted_attempt || x->term != e->accepted_term) {
        world_fail(l->world, "errand %" PRIu64 " is done with another success than was committed",
                   e->number);
    }
}

void errand_outcome(struct errands *l, struct errand *e, const struct outcome *o)
{
    struct world *w = l->world;
    identify(l, e, o->invocation);
    e->seen = (enum invocation_state)o->state;
    switch (o->state) {
    case INVOCATION_QUEUED:
        return;
    case INVOCATION_DONE:
        check_done(l, e, o);
        return;
    case INVOCATION_DEAD:
        if (e->final && !e->kin.deadlocked) {
            world_fail(w, "errand %" PRIu64 " of the last batch died: %s", e->number,
                       o->result_message);
        }
        check_deadline(l, e, o);
        check_died(l, e, o->result_message);
        return;
    case INVOCATION_CANCELED:
        if (e->cancels == 0) {
            world_fail(w, "errand %" PRIu64 " is canceled, yet nobody asked for that", e->number);
        }
        return;
    default:
        world_fail(w, "errand %" PRIu64 " is in state %u", e->number, o->state);
    }
}

uint64_t errand_sum(const struct outcome *o)
{
    uint64_t h = UINT64_C(0xcbf29ce484222325) ^ o->result_code;
    for (size_t i = 0; i < o->output.size; i++) {
        h = (h ^ o->output.data[i]) * UINT64_C(0x100000001b3);
    }
    return o->state == INVOCATION_QUEUED ? 0 : h;
}

/* ---- What the instances do ---- */

bool errands_own(struct bytes payload)
{
    struct reader r = reader_of(payload);
    uint64_t word = reader_u64(&r);
    return !r.failed && (word & ERRAND_MARK) != 0;
}

static void check_may_run(struct errands *l, const struct errand *e, const struct invoke *i,
                          uint64_t term)
{
    struct world *w = l->world;
    for (size_t k = 0; k < e->executions_count; k++) {
        const struct execution *x = &e->executions[k];
        if (x->attempt == i->attempt && x->term == term) {
            world_fail(w, "attempt %u of term %" PRIu64 " of errand %" PRIu64 " ran twice",
                       i->attempt, term, e->number);
        }
    }
    if (!e->acknowledged && e->open == 0) {
        world_fail(w, "errand %" PRIu64 " runs, yet it was refused", e->number);
    }
    uint64_t waited_ms = (world_now(w) - e->asked_us) / MS_US;
    if (!world_has(w, FEATURE_CLOCK_JUMPS) && !w->restored && waited_ms + SKEW_MS < e->delay_ms) {
        world_fail(w, "errand %" PRIu64 " runs after %" PRIu64 " of %" PRIu64 " ms of delay",
                   e->number, waited_ms, e->delay_ms);
    }
}

struct errand *errand_executes(struct errands *l, const struct invoke *i, uint64_t term,
                               uint32_t agent)
{
    struct reader r = reader_of(i->payload);
    uint64_t number = reader_u64(&r) & ~ERRAND_MARK;
    uint64_t check = reader_u64(&r);
    bool valid = !r.failed && check == number * 31;
    if (payload_is_large(i->payload_bytes)) {
        number = i->payload_bytes - PART_BYTES - LAST_PART_BYTES_MIN;
        valid = true;
    }
    if (!valid || number >= l->count || !i->durable) {
        world_fail(l->world, "an instance was given a durable payload that nobody sent");
        return nullptr;
    }
    struct errand *e = errand_at(l, number);
    e = e->kin.parent != nullptr ? errand_of_key(l, e, i->invocation) : e;
    check_may_run(l, e, i, term);
    identify(l, e, i->invocation);
    if (e->executions_count == e->executions_capacity) {
        e->executions_capacity = e->executions_capacity == 0 ? 2 : 2 * e->executions_capacity;
        e->executions =
            mem_must(mem_realloc(e->executions, e->executions_capacity * sizeof *e->executions));
    }
    e->executions[e->executions_count++] =
        (struct execution){.attempt = i->attempt, .agent = agent, .term = term};
    return e;
}

void errand_executed(struct errands *l, struct run *r)
{
    struct errand *e = r->errand;
    uint64_t words[OUTPUT_WORDS];
    static_assert(sizeof r->output == sizeof words, "an output is these words");
    output_of(e, r->attempt, r->attempt_term, words);
    memcpy(r->output, words, sizeof words);
    for (size_t i = 0; i < e->executions_count; i++) {
        struct execution *x = &e->executions[i];
        if (x->attempt == r->attempt && x->term == r->attempt_term) {
            CHECK(!x->completed);
            x->completed = true;
            x->code = r->code;
            x->versions = r->versions;
            return;
        }
    }
    world_fail(l->world, "errand %" PRIu64 " ended an attempt that it never began", e->number);
}

static const struct execution *success_find(const struct errand *e, uint32_t attempt, uint64_t term)
{
    for (size_t i = 0; i < e->executions_count; i++) {
        const struct execution *x = &e->executions[i];
        if (x->attempt == attempt && x->term == term && x->completed && x->code == STATUS_OK) {
            return x;
        }
    }
    return nullptr;
}

const struct execution *errand_execution(const struct errand *e)
{
    size_t count = e->executions_count;
    while (count > 0 && !e->executions[count - 1].completed) {
        count--;
    }
    return e->accepted ? success_find(e, e->accepted_attempt, e->accepted_term)
           : count > 0 ? &e->executions[count - 1]
                       : nullptr;
}

void errand_last_output(const struct errand *e, uint8_t *output, size_t size)
{
    uint64_t words[OUTPUT_WORDS] = {};
    CHECK(size == sizeof words);
    for (size_t i = 0; i < e->executions_count; i++) {
        const struct execution *x = &e->executions[i];
        if (x->completed && x->code == STATUS_OK) {
            output_of(e, x->attempt, x->term, words);
        }
    }
    memcpy(output, words, sizeof words);
}

/* ---- What the state machine does ---- */

void errand_finishes(struct errands *l, const struct command_finish *f)
{
    struct world *w = l->world;
    struct errand *e = errand_find(l, f->invocation);
    if (f->code != STATUS_OK) {
        if (e != nullptr) {
            e->preempted += strstr(f->message, "which has a higher priority") != nullptr;
            check_lost(l, e, f->message);
            server_checks_attempt_failed(w, e, f);
        }
        return;
    }
    const struct execution *x = e == nullptr ? nullptr
                                : e->large   ? success_find(e, f->attempt, f->attempt_term)
                                             : find_by_output(e, f->output, &f->output_ref);
    if (x == nullptr) {
        world_fail(w, "a success of invocation %08x is committed that no instance had",
                   world_short(f->invocation));
    } else if (x->attempt != f->attempt || x->term != f->attempt_term ||
               strcmp(w->agents->each[x->agent].name, f->node) != 0) {
        world_fail(w,
                   "errand %" PRIu64 " is committed as attempt %u of term %" PRIu64
                   " on %s; its output is of attempt %u of term %" PRIu64 " on %s",
                   e->number, f->attempt, f->attempt_term, f->node, x->attempt, x->term,
                   w->agents->each[x->agent].name);
    } else if (e->accepted) {
        world_fail(w, "errand %" PRIu64 " has two successes", e->number);
    } else {
        e->accepted = true;
        e->accepted_attempt = x->attempt;
        e->accepted_term = x->term;
    }
}

void errand_moved(struct errands *l, struct id128 invocation, uint32_t from, uint32_t to)
{
    struct errand *e = errand_find(l, invocation);
    if (e == nullptr || from == 0) {
        return;
    }
    *(to == INVOCATION_QUEUED ? &e->redriven_us : &e->ended_us) = world_now(l->world);
    e->seen = e->kin.parent != nullptr ? (enum invocation_state)to : e->seen;
}
