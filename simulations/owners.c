#include "simulations/owners.h"

#include "proto/holds.h"
#include "simulations/console.h"
#include "simulations/instances.h"

#include <string.h>

enum { OWNERS = 6, CONSOLE = 1, SANDBOX_MAX = 4, IDLE_MS = 5000, CALL_MS = 2000, WAIT_MS = 8000 };
enum { LONG_TIMEOUT_MS = 120000 };
enum { CROSSED_PERMILLE = 100, LEAVES_PERMILLE = 40, SILENT_PERMILLE = 20 };

struct owner {
    const struct function *function;
    struct id128 hold, instance;
    bool asks; /* for its instance, or why it has gone */
};

struct sim_owners {
    struct world *world;
    struct owner each[OWNERS];
    uint64_t requests;
};

constexpr uint64_t LETTER_MARK = 0x72657474656c2061;

/* The payload of an owner's call. */
struct owner_letter {
    uint64_t mark;
    struct id128 hold, instance;
};

void owners_spec_fill(const struct world *w, struct function_spec *spec)
{
    if (world_has(w, FEATURE_HOLDS)) {
        spec->sandbox_max = SANDBOX_MAX;
        spec->sandbox_idle_ms = IDLE_MS;
    }
}

/* ---- Instances ---- */

/* A call that outlasts its agent process is never answered. */
static void on_answered(struct world *w, void *data, uint64_t boot)
{
    const struct run *r = data;
    struct sim_agent *a = r->owner->agent;
    if (agent_paused(a)) {
        world_at(w, a->endpoint->paused_until_us, on_answered, data, boot);
    } else if (!r->owner->gone && a->boot == boot) {
        (void)agent_result(a, &(struct result){.invocation = r->invocation,
                                               .attempt = r->attempt,
                                               .instance = r->owner->id,
                                               .attempt_term = r->attempt_term,
                                               .message = ""});
    }
}

static void call_begin(struct instance_run *i, const struct invoke *m)
{
    struct sim_agent *a = i->agent;
    struct run *r = mem_must(mem_zalloc(1, sizeof *r));
    *r = (struct run){.owner = i,
                      .invocation = m->invocation,
                      .attempt = m->attempt,
                      .attempt_term = a->sender_term};
    DL_APPEND(a->ended_runs, r);
    world_after(a->world, world_between(a->world, 100, 300000), on_answered, r, a->boot);
}

bool owners_invoke(struct instance_run *i, const struct invoke *m)
{
    struct world *w = i->agent->world;
    struct owner_letter l = {};
    if (m->payload.size == sizeof l) {
        memcpy(&l, m->payload.data, sizeof l);
    }
    const bool is_letter = l.mark == LETTER_MARK;
    if (i->hold == HOLD_NONE && !is_letter && id_is_zero(m->hold)) {
        return false;
    }
    const bool is_first_hold = m->durable && m->payload.size == 0 && id_is_zero(i->held.invocation);
    const bool is_own_call = is_letter && id_compare(l.hold, i->held.invocation) == 0 &&
                             id_compare(l.instance, i->id) == 0;
    if (i->hold == HOLD_NONE || !(is_first_hold || is_own_call)) {
        world_fail(w, "%s instance %08x, held by %08x, serves a second owner: %08x", i->agent->name,
                   world_short(i->id), world_short(i->held.invocation), world_short(m->invocation));
    } else if (is_first_hold) {
        world_trace(w, "%s instance %08x is held by %08x", i->agent->name, world_short(i->id),
                    world_short(m->invocation));
        i->held = (struct attempt_report){.invocation = m->invocation,
                                          .attempt = m->attempt,
                                          .instance = i->id,
                                          .attempt_term = i->agent->sender_term,
                                          .durable = true};
        i->held_until_us = world_now(w) + (uint64_t)m->timeout_ms * MS_US;
    } else {
        call_begin(i, m);
    }
    return true;
}

void owners_adopt(const struct instance_run *i, uint64_t now_us)
{
    const struct world *w = i->agent->world;
    const uint64_t left_us = i->held_until_us > world_now(w) ? i->held_until_us - world_now(w) : 0;
    agent_core_instance_idle_limit(i->agent->core, i->id, IDLE_MS);
    if (!id_is_zero(i->held.invocation) && w->bug != SIMULATION_BUG_FORGET_HOLD) {
        CHECK(status_is_ok(agent_core_adopt_attempt(i->agent->core, now_us, &i->held,
                                                    (uint32_t)(left_us / MS_US) + 1, false)));
    }
}

/* ---- Owners ---- */

/* A hold may time out or become idle around a freeze, but neither its node nor its instance may
 * count as lost. */
static void end_check(struct world *w, const struct owner *o, const struct outcome *m)
{
    const bool is_lost =
        m->state == INVOCATION_CANCELED && strstr(m->result_message, "was lost") != nullptr;
    if (world_has(w, FEATURE_FREEZES) && is_lost && !id_is_zero(o->instance)) {
        world_fail(w, "hold %08x has ended without a cause: %s", world_short(o->hold),
                   m->result_message);
    }
}

/* With freezes, a hold must be able to outlast them. */
static uint32_t timeout_draw_ms(struct world *w)
{
    const uint64_t most_ms = world_has(w, FEATURE_FREEZES) ? LONG_TIMEOUT_MS : WAIT_MS;
    return (uint32_t)world_between(w, 1000, most_ms);
}

static void on_answer(void *data, const struct message *m)
{
    struct sim_owners *all = data;
    struct owner *o = &all->each[m->request % OWNERS];
    if (m->type == MESSAGE_SPAWN_REPLY && m->spawn_reply.code == STATUS_OK) {
        *o = (struct owner){
            .function = o->function, .hold = m->spawn_reply.invocation, .asks = true};
    } else if (m->type == MESSAGE_OUTCOME && id_compare(m->outcome.invocation, o->hold) == 0) {
        end_check(all->world, o, &m->outcome);
        o->asks = id_is_zero(m->outcome.instance);
        if (!o->asks && !id_is_zero(o->instance) &&
            id_compare(o->instance, m->outcome.instance) != 0) {
            world_fail(all->world, "hold %08x has got a second instance", world_short(o->hold));
        }
        o->instance = o->asks ? o->instance : m->outcome.instance;
        o->hold = m->outcome.state == INVOCATION_QUEUED ? o->hold : (struct id128){};
    } else if (m->type == MESSAGE_CALL_REPLY && m->call_reply.code == STATUS_NOT_FOUND) {
        o->asks = true;
    }
}

static void owner_send(struct world *w, struct scheduler *leader, uint32_t n, struct message *m)
{
    m->request = ++w->owners->requests * OWNERS + n;
    console_send(leader, CONSOLE, m, (struct console_listener){on_answer, w->owners});
}

static void owner_leave(struct world *w, struct scheduler *leader, uint32_t n)
{
    char id[ID_STRING_BYTES];
    id_format(w->owners->each[n].hold, INVOCATION_PREFIX, id);
    owner_send(w, leader, n,
               &(struct message){.type = MESSAGE_ADMIN,
                                 .admin = {.action = "invocation.cancel", .name = id}});
}

static void owner_act(struct world *w, struct scheduler *leader, uint32_t n)
{
    struct owner *o = &w->owners->each[n];
    struct owner_letter l = {.mark = LETTER_MARK, .hold = o->hold, .instance = o->instance};
    struct message m = {.type = MESSAGE_OUTCOME_QUERY,
                        .outcome_query = {.invocation = o->hold, .until_held = true}};
    if (id_is_zero(o->hold)) {
        m = (struct message){.type = MESSAGE_SPAWN,
                             .spawn = {.function = o->function->name,
                                       .hold = n % 2 == 0 ? HOLD_EXEC : HOLD_HANDLER,
                                       .deadline_ms = WAIT_MS * 3,
                                       .timeout_ms = timeout_draw_ms(w)}};
    } else if (world_chance(w, SILENT_PERMILLE)) {
        o->hold = (struct id128){};
        return;
    } else if (world_chance(w, LEAVES_PERMILLE)) {
        owner_leave(w, leader, n);
        return;
    } else if (!o->asks) {
        const struct owner *other = &w->owners->each[world_below(w, OWNERS)];
        l.instance = world_chance(w, CROSSED_PERMILLE) ? other->instance : l.instance;
        m = (struct message){.type = MESSAGE_CALL,
                             .call = {.function = o->function->name,
                                      .payload = bytes_of(&l, sizeof l),
                                      .timeout_ms = CALL_MS,
                                      .hold = l.hold,
                                      .instance = l.instance}};
    }
    owner_send(w, leader, n, &m);
}

static void on_turn(struct world *w, void *data, uint64_t arg)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (w->clients->stopped) {
        return;
    }
    if (leader != nullptr && !endpoint_paused(w->network, leader->endpoint)) {
        owner_act(w, leader, (uint32_t)world_below(w, OWNERS));
    }
    world_after(w, world_between(w, 1, 60) * MS_US, on_turn, data, arg);
}

void owners_plan(struct world *w)
{
    w->owners = mem_must(mem_zalloc(1, sizeof *w->owners));
    w->owners->world = w;
    for (size_t n = 0; n < OWNERS; n++) {
        w->owners->each[n].function = &functions[n < OWNERS - 2 ? 0 : n - (OWNERS - 3)];
    }
    world_after(w, 1, on_turn, nullptr, 0);
}
