/* Durable attempts that are over while their output is being stored, or cannot be: payload stores
 * are full, or too few of the schedulers that must have it answer. Their agents keep the result and
 * send it again.
 *
 *     running -> core_output_waits: the slot is free, the invocation is not done over
 *        -> the result comes with its output stored -> unstored_end, and on as any late result
 *        -> it is not sent again in time -> the invocation waits for another attempt
 *
 * While an output that the stores have refused waits, its namespace is blocked: more attempts would
 * only make more outputs that cannot be stored. But when the namespace's inputs take space,
 * attempts free that space. Then each function goes on until UNSTORED_REFUSED_MAX of its outputs
 * wait. */
#include "scheduler/core/invocations/unstored.h"

#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/invocations/evictions.h"
#include "scheduler/core/invocations/finishing.h"
#include "scheduler/core/model/blockages.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage.h"
#include "scheduler/core/scaling/instance_states.h"

#include <stdio.h>

enum { WAIT_US = 12000000 }; /* longer than agents take to send a result twice */

/* An invocation that was done and whose output is not stored yet. */
struct unstored {
    struct id128 invocation;
    uint64_t until_us;         /* the result must have come again */
    struct blockage *blockage; /* NULL: the output was not refused */
    struct refusals *refusals; /* of its function, in the blockage */
    UT_hash_handle hh;
};

static void end(struct core *c, struct core_time now, struct unstored *u)
{
    struct job *j = jobs_find(&c->catalog.jobs, u->invocation);
    if (j != nullptr && j->state == INVOCATION_QUEUED && j->busy && j->running == nullptr) {
        jobs_unbusy(&c->catalog.jobs, j, durable_wall_ms(c, now), true);
    }
    if (u->blockage != nullptr && --u->refusals->outputs == 0) {
        HASH_DEL(u->blockage->functions, u->refusals);
        mem_free(u->refusals);
    }
    if (u->blockage != nullptr && --u->blockage->outputs == 0) {
        HASH_DEL(c->blockages, u->blockage);
        mem_free(u->blockage);
    }
    HASH_DEL(c->unstored, u);
    mem_free(u);
}

static struct unstored *find(const struct core *c, struct id128 invocation)
{
    struct unstored *u;
    HASH_FIND(hh, c->unstored, &invocation, sizeof invocation, u);
    return u;
}

/* Last in the table, which keeps the order of insertion: the first one is due first. */
static void put(struct core *c, struct core_time now, struct id128 invocation)
{
    struct unstored *u = find(c, invocation);
    if (u != nullptr) {
        HASH_DEL(c->unstored, u);
    } else {
        u = mem_must(mem_zalloc(1, sizeof *u));
        u->invocation = invocation;
    }
    u->until_us = now.mono_us + WAIT_US;
    HASH_ADD(hh, c->unstored, invocation, sizeof u->invocation, u);
}

static void wait_for_output(struct core *c, struct core_time now, const struct result *r, bool ran)
{
    struct job *j = jobs_find(&c->catalog.jobs, r->invocation);
    if (j == nullptr || j->state != INVOCATION_QUEUED) {
        return;
    }
    /* A new leader has not known the attempt, or it was given up: it is done all the same. */
    if (!j->busy && status_from_wire(r->code) == STATUS_OK) {
        jobs_take(&c->catalog.jobs, j);
        ran = true;
    }
    if (ran || find(c, r->invocation) != nullptr) {
        put(c, now, r->invocation);
    }
}

/* ---- Blocked namespaces ---- */

static void refusal_count(struct blockage *b, struct unstored *u, const struct job_function *f)
{
    struct refusals *r = blockage_refusals_find(b, f);
    if (r == nullptr) {
        r = mem_must(mem_zalloc(1, sizeof *r));
        (void)snprintf(r->function, sizeof r->function, "%s", f->name);
        HASH_ADD_STR(b->functions, function, r);
    }
    r->outputs++;
    b->outputs++;
    u->refusals = r;
    u->blockage = b;
}

static void block(struct core *c, struct core_time now, struct unstored *u,
                  const struct job_function *f, const char *why)
{
    struct blockage *b = u->blockage != nullptr ? u->blockage : blockage_find(c, f);
    if (b == nullptr) {
        b = mem_must(mem_zalloc(1, sizeof *b));
        b->space = f->space->name;
        b->since_us = now.mono_us;
        HASH_ADD_STR(c->blockages, space.text, b);
    }
    if (u->blockage == nullptr) {
        refusal_count(b, u, f);
    }
    (void)snprintf(b->function, sizeof b->function, "%s", f->name);
    (void)snprintf(b->why, sizeof b->why, "%s", why);
    evictions_ask(c, &b->space);
}

/* The owner waits for the exit code, and a sandbox's output is not worth a blocked namespace. */
static void hold_end_without_output(struct core *c, struct core_time now, uint64_t peer,
                                    const struct result *r, const struct job *j)
{
    struct result bare = *r;
    bare.output = bytes_of(nullptr, 0);
    bare.output_ref = (struct digest){};
    bare.output_bytes = 0;
    evictions_ask(c, &j->function->space->name);
    durable_late(c, now, peer, &bare);
}

static void take_refusal(struct core *c, struct core_time now, uint64_t peer,
                         const struct result *r, const char *why)
{
    const struct job *j = jobs_find(&c->catalog.jobs, r->invocation);
    struct unstored *u = find(c, r->invocation);
    if (j == nullptr || j->state != INVOCATION_QUEUED) {
        /* Canceled or expired meanwhile: the agent is told to forget the output. */
        durable_late(c, now, peer, r);
    } else if (j->function->hold != HOLD_NONE) {
        hold_end_without_output(c, now, peer, r, j);
    } else if (u != nullptr) {
        block(c, now, u, j->function, why);
    }
}

static void blockage_text(const struct blockage *b, char out[UNSTORED_TEXT_BYTES])
{
    (void)snprintf(out, UNSTORED_TEXT_BYTES,
                   "outputs of namespace %s cannot be stored, so no attempt starts: %s; free space "
                   "with skep output delete, or raise limits.payloads",
                   b->space.text, b->why);
}

void unstored_explain(const struct core *c, const struct job_function *f, const struct job *j,
                      char out[UNSTORED_TEXT_BYTES])
{
    const struct blockage *b = blockage_find(c, f);
    out[0] = '\0';
    if (j != nullptr && (j->state != INVOCATION_QUEUED || j->running != nullptr || j->delayed)) {
        return;
    }
    struct errmsg msg;
    if (blockage_stops(b, f, 1)) {
        blockage_text(b, out);
    } else if (j != nullptr && blockage_by_memory(c, f, &msg)) {
        (void)snprintf(out, UNSTORED_TEXT_BYTES, "%s", msg.text);
    }
}

void unstored_alert(struct core *c, struct core_time now)
{
    for (const struct blockage *b = c->blockages; b != nullptr; b = b->hh.next) {
        char text[UNSTORED_TEXT_BYTES], command[ALERT_COMMAND_BYTES];
        blockage_text(b, text);
        (void)snprintf(command, sizeof command, "skep why %s", b->function);
        const struct alert_found found = {.kind = ALERT_OUTPUTS_BLOCKED,
                                          .object = b->space.text,
                                          .since_us = b->since_us,
                                          .count = b->outputs,
                                          .command = command};
        alert_raise(c, now, &found, "%s", text);
    }
}

/* ---- Events ---- */

/* The attempt is over, and its invocation waits for the result. Returns the instance whose slot
 * that has freed, or NULL. why is NULL if r only announces a result. */
static struct instance *attempt_over(struct core *c, struct core_time now, const struct result *r,
                                     const char *why)
{
    struct instance *i = instance_find(c, r->instance);
    struct attempt *a = attempt_find(c, r->invocation);
    bool runs = a != nullptr && a->job != nullptr && a->instance == i && a->attempt == r->attempt &&
                a->attempt_term == r->attempt_term;
    if (runs) {
        /* No attempt is left when the result returns from the store. */
        if (why != nullptr && i != nullptr) {
            dispatch_count_result(c, now, a, r);
            usage_ended(c, now, a->function,
                        &(struct usage_end){.code = status_from_wire(r->code),
                                            .since_us = a->sent_us,
                                            .durable = true,
                                            .attempt = a});
        }
        if (why != nullptr && why[0] != '\0') {
            char id[ID_STRING_BYTES];
            id_format(a->id, INVOCATION_PREFIX, id);
            decisions_of(c, now, ABOUT(.function = a->function->name, .subject = id),
                         "attempt %u of %s is over; its output waits to be stored: %.150s",
                         a->attempt, a->function->name, why);
        }
        durable_leave(c, a);
    }
    wait_for_output(c, now, r, runs);
    if (i == nullptr || !(runs || instance_foreign_take(i, r->invocation, r->attempt))) {
        return nullptr;
    }
    i->used_us = now.mono_us;
    instance_refile(c, i);
    return i;
}

static bool may_report(const struct core *c, uint64_t peer, struct id128 instance)
{
    const struct instance *i = instance_find(c, instance);
    return c->leader && (i == nullptr || i->node->peer == peer);
}

static void output_waits(struct core *c, struct core_time now, uint64_t peer,
                         const struct result *r, const char *why, bool refused)
{
    if (!may_report(c, peer, r->instance)) {
        return;
    }
    struct instance *freed = attempt_over(c, now, r, why);
    if (refused) {
        take_refusal(c, now, peer, r, why);
    }
    if (freed != nullptr) {
        dispatch(c, now, freed->function);
    }
}

void unstored_reported(struct core *c, struct core_time now, uint64_t peer,
                       const struct node_register *r)
{
    for (size_t k = 0; k < r->finished_count; k++) {
        const struct attempt_report *f = &r->finished[k];
        const struct result follows = {.invocation = f->invocation,
                                       .attempt = f->attempt,
                                       .attempt_term = f->attempt_term,
                                       .instance = f->instance};
        if (may_report(c, peer, f->instance)) {
            (void)attempt_over(c, now, &follows, nullptr);
        }
    }
}

void core_output_waits(struct core *c, struct core_time now, uint64_t peer, const struct result *r,
                       const char *why)
{
    output_waits(c, now, peer, r, why, false);
}

void core_output_refused(struct core *c, struct core_time now, uint64_t peer,
                         const struct result *r, const char *why)
{
    output_waits(c, now, peer, r, why, true);
}

void unstored_end(struct core *c, struct core_time now, struct id128 invocation)
{
    struct unstored *u = find(c, invocation);
    if (u != nullptr) {
        end(c, now, u);
    }
}

void unstored_tick(struct core *c, struct core_time now)
{
    while (c->unstored != nullptr && c->unstored->until_us <= now.mono_us) {
        end(c, now, c->unstored);
    }
}

void unstored_role_lost(struct core *c, struct core_time now)
{
    while (c->unstored != nullptr) {
        end(c, now, c->unstored);
    }
}
