/* From a result to a committed end:
 *
 *     result -> command_finish -> (applied) result_ack; whoever waits gets the outcome
 *
 * Attempts that fail, crash or are lost with their node end with a command_finish too: the state
 * machine decides what comes next. */
#include "scheduler/core/finishing.h"

#include "scheduler/core/attempts.h"
#include "scheduler/core/clock.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/decisions.h"
#include "scheduler/core/dispatch.h"
#include "scheduler/core/durable.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/instances.h"
#include "scheduler/core/nodes.h"
#include "scheduler/core/unstored.h"

#include <stdio.h>

/* longer than agents wait before they send a result again */
enum { RESULT_PAUSE_US = 6000000 };

static void send_ack(struct core *c, const struct finishing *f)
{
    if (f->peer == 0) {
        return;
    }
    const struct message m = {.type = MESSAGE_RESULT_ACK,
                              .term = c->term,
                              .result_ack = {.invocation = f->invocation,
                                             .attempt = f->attempt,
                                             .attempt_term = f->attempt_term}};
    c->env.send(c->env.data, f->peer, &m);
}

static bool finishing_other(const struct core *c, const struct finishing *f)
{
    const struct finishing *other;
    DL_FOREACH(c->finishing, other) {
        if (other != f && id_compare(other->invocation, f->invocation) == 0) {
            return true;
        }
    }
    return false;
}

static void finish_done(void *data, struct status s, const char *message, uint64_t index)
{
    (void)message;
    struct finishing *f = data;
    struct core *c = f->core;
    bool committed = index != 0 && s.code != STATUS_UNKNOWN;
    struct job *j = jobs_find(&c->catalog.jobs, f->invocation);
    bool idle = j != NULL && j->state == INVOCATION_QUEUED && j->busy && j->running == NULL;
    if (committed) {
        send_ack(c, f);
    }
    /* Not committed: its agent, which was not told to forget it, sends the result again. Committed
     * and refused: the end of an attempt that was taken over after it had been given up. */
    if (idle && (!committed || s.code == STATUS_CONFLICT) && !finishing_other(c, f)) {
        struct function_state *r = j->function->state;
        if (r != NULL && !committed) {
            /* With an agent that holds the result: until it has come again. Work that is done must
             * not be done over while the log is refused. */
            uint64_t pause_us = f->peer != 0 ? RESULT_PAUSE_US : REFUSED_PAUSE_US;
            r->jobs_pause_us = c->applying.mono_us + pause_us;
        }
        jobs_unbusy(&c->catalog.jobs, j, durable_wall_ms(c, c->applying), true);
    }
    DL_DELETE(c->finishing, f);
    mem_free(f);
}

/* Since which version of the cluster a failure can be final. Before, it is tried again. */
enum { FINAL_VERSION = 3 };

void finishing_submit(struct core *c, struct core_time now, const struct result *r, uint64_t peer,
                      const char *node, bool crashed)
{
    struct finishing *f = mem_must(mem_zalloc(1, sizeof *f));
    *f = (struct finishing){.core = c,
                            .invocation = r->invocation,
                            .attempt = r->attempt,
                            .attempt_term = r->attempt_term,
                            .peer = peer};
    DL_APPEND(c->finishing, f);
    char text[JOB_MESSAGE_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%s", r->message == NULL ? "" : r->message);
    const struct command cmd = {
        .type = COMMAND_FINISH,
        .by = "",
        .command_finish = {.invocation = r->invocation,
                           .attempt = r->attempt,
                           .attempt_term = r->attempt_term,
                           .code = r->code,
                           .message = text,
                           .output = r->output,
                           .output_ref = r->output_ref,
                           .output_bytes = r->output_bytes,
                           .run_us = r->run_us,
                           .node = node,
                           .crashed = crashed,
                           .final = r->final && core_cluster_version(c) >= FINAL_VERSION}};
    core_submit_end(c, now, &cmd, finish_done, f);
}

static void journal_failure(struct core *c, struct core_time now, const struct attempt *a,
                            const struct result *r, const char *node)
{
    char id[ID_STRING_BYTES];
    id_format(a->id, INVOCATION_PREFIX, id);
    decisions_of(c, now,
                 ABOUT(.function = a->function->name, .subject = id, .quotes = true, .job = a->job),
                 "attempt %u of %s on %s ended with %s: %.100s", a->attempt, a->function->name,
                 node, status_name((enum status_code)r->code), r->message);
}

void durable_ended(struct core *c, struct core_time now, struct attempt *a, const struct result *r,
                   uint64_t peer, const char *node)
{
    struct job *j = a->job;
    enum status_code code = status_from_wire(r->code);
    if (code != STATUS_OK) {
        journal_failure(c, now, a, r, node);
        c->stats.attempts_lost += code == STATUS_UNKNOWN;
    }
    usage_ended(c, now, a->function,
                &(struct usage_end){.code = code, .since_us = a->sent_us, .durable = true});
    durable_leave(c, a);
    if (j->state == INVOCATION_QUEUED) {
        CHECK(j->busy);
        finishing_submit(c, now, r, peer, node, code == STATUS_CRASHED);
    }
}

void core_input_lost(struct core *c, struct core_time now, uint64_t peer, const struct result *r)
{
    struct attempt *a = attempt_find(c, r->invocation);
    if (a == NULL || a->job == NULL || a->attempt != r->attempt ||
        a->attempt_term != r->attempt_term) {
        dispatch_result(c, now, peer, r); /* Given up meanwhile; its slot may be taken still. */
        return;
    }
    struct instance *i = a->instance;
    /* The end of attempt 0 is the invocation's, whatever is left of its retries. */
    const struct result lost = {
        .invocation = r->invocation, .code = STATUS_CORRUPT, .message = r->message};
    durable_ended(c, now, a, &lost, 0, i->node->name);
    instance_refile(c, i);
    dispatch(c, now, i->function);
}

static struct finishing *finishing_find(const struct core *c, const struct result *r)
{
    struct finishing *f;
    DL_FOREACH(c->finishing, f) {
        if (f->attempt == r->attempt && f->attempt_term == r->attempt_term &&
            id_compare(f->invocation, r->invocation) == 0) {
            return f;
        }
    }
    return NULL;
}

/* An older attempt's result, or one of before this leader's time. A success is a success: the first
 * one that is committed counts. A failure counts unless another attempt has taken its place. */
void durable_late(struct core *c, struct core_time now, uint64_t peer, const struct result *r)
{
    if (!c->leader) {
        return;
    }
    struct finishing *known = finishing_find(c, r);
    if (known != NULL) {
        known->peer = peer; /* Sent again while its end is on its way: acknowledged with that. */
        return;
    }
    unstored_end(c, now, r->invocation);
    enum status_code code = status_from_wire(r->code);
    struct job *j = jobs_find(&c->catalog.jobs, r->invocation);
    const struct peer *p = peer_find(c, peer);
    const char *node = p == NULL ? "" : p->who.name.text;
    bool open = j != NULL && j->state == INVOCATION_QUEUED && r->attempt > 0 &&
                r->attempt <= JOB_ATTEMPTS_MAX;
    if (open && code != STATUS_OK) {
        open = !j->busy && r->attempt > j->attempts && code != STATUS_CANCELED;
    }
    if (!open || attempt_refused(code)) {
        const struct finishing f = {.core = c,
                                    .invocation = r->invocation,
                                    .attempt = r->attempt,
                                    .attempt_term = r->attempt_term,
                                    .peer = peer};
        send_ack(c, &f);
        return;
    }
    if (!j->busy) {
        jobs_take(&c->catalog.jobs, j);
    }
    j->attempt = r->attempt > j->attempt ? r->attempt : j->attempt;
    finishing_submit(c, now, r, peer, node, code == STATUS_CRASHED);
}

void finishing_role_lost(struct core *c, struct core_time now)
{
    struct finishing *f;
    DL_FOREACH(c->finishing, f) {
        struct job *j = jobs_find(&c->catalog.jobs, f->invocation);
        if (j != NULL && j->busy && j->running == NULL) {
            jobs_unbusy(&c->catalog.jobs, j, durable_wall_ms(c, now), true);
        }
    }
}
