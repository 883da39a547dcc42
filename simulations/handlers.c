#include "simulations/handlers.h"

#include "proto/part_list.h"
#include "simulations/instances.h"
#include "simulations/ledger.h"
#include "simulations/manifests.h"
#include "simulations/spawners.h"
#include "simulations/tree_checks.h"

#include <inttypes.h>
#include <string.h>

enum {
    BRANCHES_MAX = 5,
    STEP_US = 50, /* from an answer to the next request */
    BACKOFF_MS = 20,
    BACKOFF_MS_MAX = 1000,
    AGENT_POLL_MS = 100,
    WAIT_MS = 60000,   /* of one request for a result */
    PART_GAP_MS = 500, /* to compute one part of an output */
    LARGE_TIMEOUT_MS = 25000,
    REDRIVE_POLL_MS = 1000,
};

/* A child:       CALL, or (UPLOAD ->) SPAWN -> RESULT (-> DOWNLOAD -> RELEASE) -> DONE
 * Its own parts: INPUT -> OUTPUT -> DONE */
enum phase {
    PHASE_DONE,
    PHASE_CALL,
    PHASE_UPLOAD,
    PHASE_SPAWN,
    PHASE_RESULT,
    PHASE_DOWNLOAD,
    PHASE_RELEASE,
    PHASE_INPUT,
    PHASE_OUTPUT,
};

/* A sequence of requests, of which one at a time is open. */
struct branch {
    enum phase phase;
    uint32_t part, backoff_ms;
    bool uploaded;
    uint64_t id; /* of the open request; 0: none */
    uint64_t due_us, asked_us;
    struct client_request *call; /* that is open */
    struct errand *first;        /* the first invocation of its key */
    struct errand *child;        /* the invocation that it awaits */
};

struct handler {
    uint32_t next;        /* of the function's callees */
    struct callee callee; /* zeros: the run transfers its own parts */
    struct branch branches[BRANCHES_MAX];
    bool failed, over, agent_is_new;
};

static void advance(struct world *w, void *data, uint64_t arg);

static struct world *world_of(const struct run *r)
{
    return r->owner->agent->world;
}

/* ---- Parts ---- */

/* No two parts are equal, or they would be stored once. */
static struct bytes part_of(const struct errand *e, bool output, uint32_t number)
{
    static uint8_t data[PART_BYTES];
    const uint64_t words[3] = {output ? e->number : e->first->number, output, number};
    memcpy(data, words, sizeof words);
    return bytes_of(data, payload_part_bytes(errand_large_bytes(e, output), number));
}

static void part_check(const struct run *r, const struct branch *b, struct bytes data)
{
    const bool output = b->phase == PHASE_DOWNLOAD;
    const struct errand *e = output ? b->child : r->errand;
    if (!bytes_equal(data, part_of(e, output, b->part))) {
        world_fail(world_of(r), "part %u of the %s of errand %" PRIu64 " is not what was written",
                   b->part, output ? "output" : "input", e->number);
    }
}

static void part_next(struct branch *b, const struct errand *e, bool output, enum phase then)
{
    const bool last = b->part == payload_parts_count(errand_large_bytes(e, output));
    b->part = last ? 1 : b->part + 1;
    b->phase = last ? then : b->phase;
}

/* The children of a dead parent go on, and their outputs fill the store until it is redriven. */
static void parts_redrive(struct world *w, void *data, uint64_t arg)
{
    struct errand *e = data;
    if (e->accepted) {
        return;
    }
    if (w->clients->stopped && e->ended_us > e->redriven_us) {
        spawners_redrive(w->spawners, e);
    }
    world_after(w, REDRIVE_POLL_MS * MS_US, parts_redrive, e, arg);
}

static void parts_spawn(struct world *w, void *, uint64_t)
{
    spawners_spawn(w->spawners, &w->functions[0]);
    struct errand *e = errand_at(w->errands, errands_count(w->errands) - 1);
    e->maps_large = true;
    parts_redrive(w, e, 0);
}

void handlers_plan_parts(struct world *w)
{
    world_after(w, world_between(w, 1, w->shape.load_seconds / 2) * SECOND_US, parts_spawn, nullptr,
                0);
}

/* ---- Requests ---- */

/* A key of the handler's own comes with an input that differs between contracts. A derived key
 * begins with the parent's ID, and its input is the same in all versions. */
static void spawn_fill(const struct run *r, const struct branch *b, struct buffer *payload,
                       struct runner_ask *ask)
{
    const bool own_key = r->handler->callee.own_key;
    char parent[ID_STRING_BYTES] = "own";
    uint8_t head[PAYLOAD_HEAD_BYTES];
    if (!own_key) {
        id_format(r->invocation, INVOCATION_PREFIX, parent);
    }
    (void)snprintf(ask->text, sizeof ask->text, "%s.%" PRIu64, parent, b->first->number);
    if (b->first->large) {
        (void)snprintf(ask->upload, sizeof ask->upload, "up-%" PRIu64, b->first->number);
        ask->upload_bytes = errand_large_bytes(b->first, false);
        ask->timeout_ms = LARGE_TIMEOUT_MS;
        return;
    }
    const uint32_t contract = manifests_contract(r->owner);
    CHECK(status_is_ok(buffer_append(payload, head, errand_payload(b->first, head, sizeof head))));
    CHECK(!own_key || status_is_ok(buffer_append(payload, &contract, sizeof contract)));
}

static void call_fill(struct run *r, struct branch *b, struct buffer *payload)
{
    struct world *w = world_of(r);
    b->call = clients_nested(w->clients, r->handler->callee.function);
    b->call->kin = (struct kin){.parent = r, .awaited_us = world_now(w)};
    /* A preemption for this call can end it before the next sample. */
    ledger_record(w, b->call->function)->wanting_us = world_now(w);
    const uint64_t head[2] = {b->call->number, 0};
    CHECK(status_is_ok(buffer_append(payload, head, sizeof head)));
}

static void branch_ask(struct run *r, struct branch *b)
{
    static const enum runner_ask_kind kinds[] = {
        [PHASE_CALL] = RUNNER_ASK_CALL,         [PHASE_UPLOAD] = RUNNER_ASK_PART_PUT,
        [PHASE_SPAWN] = RUNNER_ASK_SPAWN,       [PHASE_RESULT] = RUNNER_ASK_RESULT,
        [PHASE_DOWNLOAD] = RUNNER_ASK_PART_GET, [PHASE_RELEASE] = RUNNER_ASK_RELEASE,
        [PHASE_INPUT] = RUNNER_ASK_PART_GET,    [PHASE_OUTPUT] = RUNNER_ASK_PART_PUT};
    struct runner_ask ask = {.id = ++r->owner->asked, .kind = kinds[b->phase]};
    struct buffer payload = {};
    b->id = ask.id;
    b->asked_us = world_now(world_of(r));
    if (b->phase <= PHASE_SPAWN) {
        const char *name = r->handler->callee.function->name;
        (void)snprintf(ask.function, sizeof ask.function, "%s%s",
                       strchr(name, '/') == nullptr ? "default/" : "", name);
    } else if (b->child != nullptr) {
        ask.invocation = b->child->invocation;
    }
    if (b->phase == PHASE_CALL) {
        call_fill(r, b, &payload);
    } else if (b->phase == PHASE_SPAWN) {
        spawn_fill(r, b, &payload, &ask);
    } else if (b->phase == PHASE_RESULT) {
        ask.flags = RUNNER_ASK_IN_PARTS;
        ask.timeout_ms = WAIT_MS;
    } else if (b->phase != PHASE_RELEASE) {
        ask.timeout_ms = b->part;
    }
    ask.payload = bytes_of(payload.data, payload.size);
    if (b->phase == PHASE_UPLOAD) {
        (void)snprintf(ask.text, sizeof ask.text, "up-%" PRIu64, b->first->number);
        ask.payload = part_of(b->first, false, b->part);
    } else if (b->phase == PHASE_OUTPUT) {
        ask.payload = part_of(r->errand, true, b->part);
    }
    agent_ask(r, &ask);
    buffer_close(&payload);
}

/* ---- Steps ---- */

/* Each attempt of a durable parent asks for the same keys. */
static struct errand *children_of(struct run *r, const struct callee *c, bool large)
{
    struct errands *l = world_of(r)->errands;
    struct errand *none = nullptr;
    struct errand **known = r->errand != nullptr ? &r->errand->children[r->handler->next] : &none;
    for (uint32_t k = *known == nullptr ? 0 : c->count; k < c->count; k++) {
        struct errand *e = errand_new(l, c->function);
        e->kin.parent = r;
        e->large = large;
        e->open = 1;
        *known = k == 0 ? e : *known;
    }
    return *known;
}

/* As the Python runner does, a parent uploads no input for a child that has not failed. */
static bool must_upload(const struct errand *first)
{
    return first->large && (id_is_zero(first->invocation) || first->renewed != nullptr ||
                            first->seen == INVOCATION_DEAD || first->seen == INVOCATION_CANCELED);
}

/* Returns false if no step is left. */
static bool step_begin(struct run *r)
{
    struct handler *h = r->handler;
    const struct tree_place *t = &r->owner->function->tree;
    const bool large = r->errand != nullptr && r->errand->maps_large && h->next == 0;
    /* After the load, a backlog of trees could take long on a small cluster. But large outputs fill
     * the store until their parent has read them. */
    const struct run *root = run_root(r);
    const bool final = root->errand != nullptr ? root->errand->final : root->call->final;
    if (h->next == t->callees_count || (world_of(r)->clients->stopped && !final && !large) ||
        (r->errand != nullptr && r->errand->large)) {
        return false;
    }
    h->callee = t->callees[h->next];
    if (large) {
        h->callee = (struct callee){h->callee.function, BRANCHES_MAX, .spawned = true};
    }
    const struct errand *first = h->callee.spawned ? children_of(r, &h->callee, large) : nullptr;
    for (uint32_t k = 0; k < h->callee.count; k++) {
        struct branch *b = &h->branches[k];
        *b = (struct branch){.phase = PHASE_CALL, .part = 1};
        if (first != nullptr) {
            b->first = errand_at(world_of(r)->errands, first->number + k);
            b->phase = b->first->released      ? PHASE_DONE
                       : must_upload(b->first) ? PHASE_UPLOAD
                                               : PHASE_SPAWN;
        }
    }
    h->next++;
    return true;
}

static bool step_is_done(const struct handler *h)
{
    size_t k = 0;
    while (k < BRANCHES_MAX && h->branches[k].phase == PHASE_DONE) {
        k++;
    }
    return k == BRANCHES_MAX;
}

static void advance(struct world *w, void *data, uint64_t arg)
{
    struct run *r = data;
    struct handler *h = r->handler;
    if (h->over) {
        return;
    }
    while (!h->failed && step_is_done(h) && step_begin(r)) {
    }
    if (h->failed || step_is_done(h)) {
        r->has_reason = h->failed;
        run_finish(r, h->failed ? STATUS_FAILED : STATUS_OK);
        return;
    }
    if (r->owner->agent->core == nullptr || agent_paused(r->owner->agent)) {
        world_after(w, AGENT_POLL_MS * MS_US, advance, r, arg);
        return;
    }
    for (struct branch *b = h->branches; b < h->branches + BRANCHES_MAX; b++) {
        if (b->id != 0 && h->agent_is_new) {
            agent_ask(r, &(struct runner_ask){.id = b->id, .kind = RUNNER_ASK_CHECK});
        } else if (b->id == 0 && b->phase != PHASE_DONE && b->due_us <= world_now(w)) {
            branch_ask(r, b);
        }
    }
    h->agent_is_new = false;
}

/* ---- Answers ---- */

static bool passes(const struct runner_answer *a)
{
    const bool ran = (a->flags & RUNNER_ANSWER_RAN) != 0;
    return a->code == STATUS_UNKNOWN ||
           (!ran && (a->code == STATUS_UNAVAILABLE || a->code == STATUS_NOT_LEADER ||
                     (a->code == STATUS_LIMIT && a->retry_after_ms > 0)));
}

static void call_answered(struct run *r, struct branch *b, const struct runner_answer *a,
                          const char *text)
{
    struct client_request *call = b->call;
    b->call = nullptr;
    clients_nested_end(call, a->code, a->data, text);
    if ((a->code == STATUS_OK || a->code == STATUS_FAILED) &&
        !manifests_join(r, call->versions, call->asked_us, false)) {
        r->handler->failed = true;
    }
}

static void spawn_answered(struct run *r, struct branch *b, const struct runner_answer *a)
{
    struct world *w = world_of(r);
    b->child = errand_of_key(w->errands, b->first, a->invocation);
    errand_acknowledged(w->errands, b->child, a->invocation);
    b->child->kin = (struct kin){.parent = r, .awaited_us = world_now(w)};
    b->phase = PHASE_RESULT;
    world_trace(w, "%08x awaits errand %" PRIu64 ", which is %08x", world_short(r->invocation),
                b->child->number, world_short(a->invocation));
}

static void result_answered(struct run *r, struct branch *b, const struct runner_answer *a)
{
    struct world *w = world_of(r);
    struct errand *e = b->child;
    const struct execution *x = errand_execution(e);
    const bool done = a->state == INVOCATION_DONE;
    if (a->state == INVOCATION_QUEUED) {
        return;
    }
    e->kin.awaited_us = 0;
    if (!done) {
        tree_checks_child_ended(w, r, e);
    } else if (!e->large) {
        errand_outcome(
            w->errands, e,
            &(struct outcome){.invocation = e->invocation, .state = a->state, .output = a->data});
    }
    const bool fits =
        x == nullptr || manifests_join(r, x->versions, e->asked_us, r->handler->callee.own_key);
    r->handler->failed = r->handler->failed || !done || !fits;
    b->phase = done && e->large ? PHASE_DOWNLOAD : PHASE_DONE;
}

static void branch_succeeded(struct run *r, struct branch *b, const struct runner_answer *a)
{
    switch (b->phase) {
    case PHASE_UPLOAD:
        b->uploaded = true;
        part_next(b, b->first, false, PHASE_SPAWN);
        break;
    case PHASE_SPAWN:
        spawn_answered(r, b, a);
        break;
    case PHASE_RESULT:
        result_answered(r, b, a);
        break;
    case PHASE_DOWNLOAD:
        part_check(r, b, a->data);
        part_next(b, b->child, true, PHASE_RELEASE);
        b->first->released = b->phase == PHASE_RELEASE;
        break;
    case PHASE_INPUT:
        part_check(r, b, a->data);
        part_next(b, r->errand, false, PHASE_OUTPUT);
        break;
    case PHASE_OUTPUT:
        part_next(b, r->errand, true, PHASE_DONE);
        b->due_us += PART_GAP_MS * MS_US;
        break;
    default:
        b->phase = PHASE_DONE;
    }
}

static void branch_answered(struct run *r, struct branch *b, const struct runner_answer *a)
{
    struct world *w = world_of(r);
    char text[TRACE_LINE_BYTES_MAX] = "";
    b->id = 0;
    b->due_us = world_now(w) + STEP_US;
    if (a->code != STATUS_OK) {
        (void)snprintf(text, sizeof text, "%.*s", (int)a->data.size, (const char *)a->data.data);
        world_trace(w, "%08x is answered %s: %s", world_short(r->invocation), status_name(a->code),
                    text);
    }
    if (a->code == STATUS_INVALID && b->phase == PHASE_SPAWN && b->first->large && !b->uploaded) {
        b->phase = PHASE_UPLOAD;
        world_at(w, b->due_us, advance, r, 0);
        return;
    }
    if (a->code == STATUS_LIMIT && strncmp(text, "deadlock", strlen("deadlock")) == 0) {
        tree_checks_deadlock(w, r, text);
    } else if (a->code != STATUS_OK && b->phase == PHASE_SPAWN && !passes(a)) {
        tree_checks_spawn_refused(w, r, b->first, b->asked_us, a->code, text);
    }
    if (b->call != nullptr) {
        call_answered(r, b, a, text);
    }
    if (a->code == STATUS_OK) {
        b->backoff_ms = 0;
        branch_succeeded(r, b, a);
    } else if (passes(a)) {
        const uint32_t next_ms = 2 * b->backoff_ms + BACKOFF_MS;
        b->backoff_ms = next_ms < BACKOFF_MS_MAX ? next_ms : BACKOFF_MS_MAX;
        b->due_us +=
            (a->retry_after_ms > b->backoff_ms ? a->retry_after_ms : b->backoff_ms) * MS_US;
    } else {
        r->handler->failed = true;
    }
    world_at(w, b->due_us, advance, r, 0);
}

void handlers_answer(struct sim_agent *a, struct id128 instance, const struct runner_answer *answer)
{
    const struct instance_run *i = instance_run_find(a, instance);
    for (struct run *r = i == nullptr ? nullptr : i->runs; r != nullptr; r = r->next) {
        for (size_t k = 0; k < BRANCHES_MAX && r->handler != nullptr && !r->handler->over; k++) {
            if (r->handler->branches[k].id == answer->id) {
                branch_answered(r, &r->handler->branches[k], answer);
            }
        }
    }
}

/* ---- Life ---- */

bool handler_begin(struct run *r)
{
    const bool large = r->errand != nullptr && r->errand->large;
    if (!large && r->owner->function->tree.callees_count == 0) {
        return false;
    }
    r->handler = mem_must(mem_zalloc(1, sizeof *r->handler));
    r->handler->branches[0] = (struct branch){.phase = large ? PHASE_INPUT : PHASE_DONE, .part = 1};
    advance(world_of(r), r, 0);
    return true;
}

void handler_end(struct run *r)
{
    struct handler *h = r->handler;
    if (h == nullptr || h->over) {
        return;
    }
    h->over = true;
    for (struct branch *b = h->branches; b < h->branches + BRANCHES_MAX; b++) {
        if (b->call != nullptr) {
            clients_nested_end(b->call, STATUS_CANCELED, bytes_of(nullptr, 0),
                               "its parent has ended");
        } else if (b->child != nullptr && b->child->kin.parent == r) {
            b->child->kin.awaited_us = 0;
        }
    }
}

void handler_resume(struct run *r)
{
    if (r->handler != nullptr && !r->handler->over) {
        r->handler->agent_is_new = true;
        world_after(world_of(r), AGENT_POLL_MS * MS_US, advance, r, 0);
    }
}

const struct function *handler_callee(const struct run *r)
{
    return r->handler != nullptr && !r->handler->over ? r->handler->callee.function : nullptr;
}
