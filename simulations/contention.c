/* No message says for whom an instance is evicted. The link therefore wraps two functions of the
 * core: the stops between claim_grant and claim_withdraw are one eviction. */
#include "simulations/contention.h"

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "simulations/contention_bugs.h"
#include "simulations/contention_progress.h"
#include "simulations/replay/arrivals.h"

#include <string.h>

enum { SAMPLE_US = 250000 };

struct contention {
    const struct simulation_options *options;
    struct simulation_result *result;
    struct ledger ledger;
    struct progress progress;
    struct eviction eviction;
    struct function_spec spec;
};

static struct contention *running;

static void trace(struct contention *c, const struct ledger_function *f, size_t node,
                  const char *what, const char *why)
{
    const uint64_t parts[] = {(uint64_t)c->ledger.now_us, (uint64_t)(f - c->ledger.functions),
                              node};
    for (size_t k = 0; k < sizeof parts / sizeof parts[0]; k++) {
        c->result->hash ^= parts[k];
        c->result->hash = arrivals_random(&c->result->hash);
    }
    c->result->events++;
    if (c->options->trace != NULL && c->ledger.failure[0] == '\0') {
        (void)fprintf(c->options->trace, "# %.3f n%zu %s %s (has %lld, %lld waiting) %s\n",
                      (double)c->ledger.now_us / SECOND_US, node + 1, what, f->name,
                      (long long)ledger_instances(&c->ledger, f, true),
                      (long long)ledger_waiting(&c->ledger, f), why);
    }
}

/* ---- Evictions ---- */

void contention_real_grant(struct function_state *f, struct capacity_scope *s,
                           struct resources freed, uint64_t until_us) __asm__("__real_claim_grant");
void contention_grant(struct function_state *f, struct capacity_scope *s, struct resources freed,
                      uint64_t until_us) __asm__("__wrap_claim_grant");
void contention_real_withdraw(struct core *core,
                              struct function_state *f) __asm__("__real_claim_withdraw");
void contention_withdraw(struct core *core,
                         struct function_state *f) __asm__("__wrap_claim_withdraw");

void contention_grant(struct function_state *f, struct capacity_scope *s, struct resources freed,
                      uint64_t until_us)
{
    if (running != NULL && freed.instances > 0) {
        ledger_refresh(&running->ledger);
        running->eviction =
            (struct eviction){.taker = ledger_function_get(&running->ledger, f->name),
                              .for_quota = s->node == NULL,
                              .node = s->node == NULL ? 0 : (size_t)(s->node->name[1] - '1')};
    }
    contention_real_grant(f, s, freed, until_us);
}

void contention_withdraw(struct core *core, struct function_state *f)
{
    struct contention *c = running;
    if (c != NULL && c->eviction.count > 0) {
        struct eviction *e = &c->eviction;
        trace(c, e->taker, e->node, "evicted for", e->for_quota ? "in its quota" : "");
        eviction_check(&c->ledger, e);
        progress_eviction(&c->progress, &c->ledger, e);
        for (size_t k = 0; k < e->count; k++) {
            e->victims[k]->stopped = true;
        }
    }
    if (c != NULL) {
        c->eviction.taker = NULL;
        c->eviction.count = 0;
    }
    contention_real_withdraw(core, f);
}

/* False: the stop belongs to an eviction, which is recorded as a whole. */
static bool stop_note(struct contention *c, const struct stop *m)
{
    struct eviction *e = &c->eviction;
    struct ledger_instance *i = ledger_instance_find(&c->ledger, m->instance);
    if (i == NULL) {
        return true;
    }
    trace(c, i->function, i->node, m->kill ? "kill" : "stop", m->reason);
    if (m->kill) {
        eviction_check_kill(&c->ledger, e, i);
    }
    if (e->taker == NULL) {
        progress_stop(&c->progress, &c->ledger);
    } else if (!i->stopped && (e->count == 0 || e->victims[e->count - 1] != i)) {
        CHECK(e->count < EVICTION_VICTIMS_MAX);
        e->victims[e->count++] = i;
    }
    return e->taker == NULL;
}

/* ---- The replay's probe ---- */

static void on_ordered(void *data, int64_t now_us, size_t node, struct message *m)
{
    struct contention *c = data;
    struct ledger *l = &c->ledger;
    l->now_us = now_us;
    contention_bug_order(c->options->bug, l, node, m);
    if (m->type == MESSAGE_START) {
        const struct ledger_function *f = ledger_function_get(l, m->start.spec->name);
        trace(c, f, node, "start", "");
        ledger_refresh(l);
        eviction_check_start(l, f, node);
        progress_start(&c->progress, l);
    }
    if (m->type != MESSAGE_STOP || stop_note(c, &m->stop)) {
        ledger_order(l, node, m);
    }
}

static void on_reported(void *data, int64_t now_us, size_t node, struct message *m)
{
    (void)node;
    struct contention *c = data;
    c->ledger.now_us = now_us;
    ledger_report(&c->ledger, m);
    contention_bug_report(c->options->bug, m);
}

static void on_proposed(void *data, struct command *cmd)
{
    struct contention *c = data;
    c->result->commands++;
    ledger_command(&c->ledger, cmd);
    contention_bug_command(c->options->bug, cmd, &c->spec);
}

static void on_ticked(void *data, int64_t now_us, struct core *core)
{
    struct contention *c = data;
    struct ledger *l = &c->ledger;
    l->now_us = now_us;
    l->core = core;
    if (c->options->bug != SIMULATION_BUG_NONE) {
        contention_bug_tick(c->options->bug, l);
    }
    if (now_us % SAMPLE_US == 0) {
        ledger_refresh(l);
        progress_sample(&c->progress, l);
    }
    if (now_us == LOAD_SECONDS * SECOND_US - SAMPLE_US) {
        progress_end(&c->progress, l);
    }
}

/* ---- A run ---- */

static struct status play(struct contention *c, const struct workload *w, struct errmsg *msg)
{
    const struct replay_probe probe = {c, on_ordered, on_reported, on_proposed, on_ticked};
    struct replay_run run = {.nodes_count = w->nodes_count, .probe = &probe};
    struct simulation_result *r = c->result;
    ledger_init(&c->ledger, w, &run);
    c->ledger.only = contention_bug_invariant(c->options->bug);
    running = c;
    const struct status played = replay_play(w, &run, c->options->seed, NULL, msg);
    running = NULL;
    for (const struct tally *t = run.tallies; t < run.tallies + w->functions_count; t++) {
        r->calls += t->calls.asked;
        r->calls_ok += t->calls.done;
        r->spawned += t->jobs.asked;
        r->done += t->jobs.done;
    }
    r->leaders = c->ledger.term;
    ledger_close(&c->ledger);
    replay_run_close(&run);
    return played;
}

struct status contention_run(const struct simulation_options *options,
                             struct simulation_result *out)
{
    struct contention c = {.options = options, .result = out};
    struct buffer text = {0};
    struct workload w = {0};
    struct errmsg msg = {.text = ""};
    *out = (struct simulation_result){.virtual_ms = UINT64_C(1000) * LOAD_SECONDS};
    contention_load_write(options->seed, &text);
    if (options->trace != NULL) {
        (void)fwrite(text.data, 1, text.size, options->trace);
    }
    struct status s = workload_read(&w, "workload", bytes_of(text.data, text.size), &msg);
    s = status_is_ok(s) ? workload_complete(&w, "workload", &msg) : s;
    s = status_is_ok(s) ? play(&c, &w, &msg) : s;
    (void)snprintf(out->failure, sizeof out->failure, "%.*s", SIMULATION_FAILURE_BYTES_MAX - 1,
                   status_is_ok(s) ? c.ledger.failure : msg.text);
    workload_close(&w);
    buffer_close(&text);
    return status_of(status_is_ok(s) && out->failure[0] == '\0' ? STATUS_OK : STATUS_FAILED);
}
