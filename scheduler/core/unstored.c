/* Durable attempts that are over while their output is being stored, or cannot be: payload stores
 * are full, or too few of the schedulers that must have it answer. Their agents keep the result and
 * send it again.
 *
 *     running -> core_output_waits: the slot is free, the invocation is not done over
 *        -> the result comes with its output stored -> unstored_end, and on as any late result
 *        -> it is not sent again in time -> the invocation waits for another attempt */
#include "scheduler/core/unstored.h"

#include "scheduler/core/attempts.h"
#include "scheduler/core/clock.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/decisions.h"
#include "scheduler/core/dispatch.h"
#include "scheduler/core/durable.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/instances.h"
#include "scheduler/core/nodes.h"

enum { WAIT_US = 12000000 }; /* longer than agents take to send a result twice */

static void end(struct core *c, struct core_time now, struct unstored *u)
{
    struct job *j = jobs_find(&c->catalog.jobs, u->invocation);
    if (j != NULL && j->state == INVOCATION_QUEUED && j->busy && j->running == NULL) {
        jobs_unbusy(&c->catalog.jobs, j, durable_wall_ms(c, now), true);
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
    if (u != NULL) {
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
    if (j == NULL || j->state != INVOCATION_QUEUED) {
        return;
    }
    /* A new leader has not known the attempt, or it was given up: it is done all the same. */
    if (!j->busy && status_from_wire(r->code) == STATUS_OK) {
        jobs_take(&c->catalog.jobs, j);
        ran = true;
    }
    if (ran || find(c, r->invocation) != NULL) {
        put(c, now, r->invocation);
    }
}

void core_output_waits(struct core *c, struct core_time now, uint64_t peer, const struct result *r,
                       const char *why)
{
    struct instance *i = instance_find(c, r->instance);
    if (!c->leader || (i != NULL && i->node->peer != peer)) {
        return;
    }
    struct attempt *a = attempt_find(c, r->invocation);
    bool runs = a != NULL && a->job != NULL && a->instance == i && a->attempt == r->attempt &&
                a->attempt_term == r->attempt_term;
    if (runs) {
        if (why[0] != '\0') {
            char id[ID_STRING_BYTES];
            id_format(a->id, INVOCATION_PREFIX, id);
            decisions_of(c, now, ABOUT(.function = a->function->name, .subject = id),
                         "attempt %u of %s is over; its output waits to be stored: %.150s",
                         a->attempt, a->function->name, why);
        }
        durable_leave(c, a);
    }
    wait_for_output(c, now, r, runs);
    if (i != NULL && (runs || instance_foreign_take(i, r->invocation, r->attempt))) {
        i->used_us = now.mono_us;
        instance_refile(c, i);
        dispatch(c, now, i->function);
    }
}

void unstored_end(struct core *c, struct core_time now, struct id128 invocation)
{
    struct unstored *u = find(c, invocation);
    if (u != NULL) {
        end(c, now, u);
    }
}

void unstored_tick(struct core *c, struct core_time now)
{
    while (c->unstored != NULL && c->unstored->until_us <= now.mono_us) {
        end(c, now, c->unstored);
    }
}

void unstored_role_lost(struct core *c, struct core_time now)
{
    while (c->unstored != NULL) {
        end(c, now, c->unstored);
    }
}
