#include "scheduler/core/pools/pool_moves.h"

#include "common/mem.h"
#include "scheduler/core/base/core_internal.h"

#include <stdio.h>
#include <string.h>

/* Pools leave room for other changes. */
enum { LOOK_PROPOSALS_MAX = 32, PENDING_MAX = CORE_PENDING_MAX / 2 };

struct pool_move_sent {
    struct core *core;
    uint64_t term, began_us; /* of the watch */
    char pool[NAME_BYTES_MAX + 1];
    struct pool_totals totals;
    char decision[REASON_BYTES_MAX]; /* empty: none */
};

bool pool_may_propose(const struct pool_look *k)
{
    return k->proposed < LOOK_PROPOSALS_MAX && k->core->changes_pending < PENDING_MAX;
}

static void on_done(void *data, struct status s, const char *, uint64_t)
{
    struct pool_move_sent *sent = data;
    struct core *c = sent->core;
    struct pool_watch *w = pool_watch_find(c, sent->pool);
    if (w != nullptr && c->term == sent->term && w->began_us == sent->began_us) {
        w->proposals--;
        if (status_is_ok(s)) {
            w->due_us = 0;
            w->totals.added += sent->totals.added;
            w->totals.removed += sent->totals.removed;
            w->totals.join_failures += sent->totals.join_failures;
        }
    }
    if (status_is_ok(s) && sent->decision[0] != '\0') {
        char subject[NAME_BYTES_MAX + 1];
        pool_subject(sent->pool, subject);
        decisions_add(c, c->applying, subject, "%s", sent->decision);
    }
    mem_free(sent);
}

static void submit(struct pool_look *k, struct command *cmd, struct pool_move_sent *sent)
{
    sent->core = k->core;
    sent->term = k->core->term;
    sent->began_us = k->watch->began_us;
    memcpy(sent->pool, k->pool->name, sizeof sent->pool);
    cmd->by = "scheduler";
    k->proposed++;
    k->watch->proposals++;
    core_submit(k->core, k->now, cmd, on_done, mem_must(mem_dup(sent, sizeof *sent)));
}

void pool_propose(struct pool_look *k, struct command *cmd)
{
    if (pool_may_propose(k)) {
        submit(k, cmd, &(struct pool_move_sent){.decision = ""});
    }
}

void machine_propose(struct pool_look *k, struct command_machine_move move)
{
    static const char *const verbs[MACHINE_STATES] = {
        [MACHINE_GONE] = "removed",    [MACHINE_WANTED] = "add",    [MACHINE_JOINED] = "take back",
        [MACHINE_REMOVING] = "remove", [MACHINE_LEAVING] = "drain", [MACHINE_STRAY] = "found"};
    if (!pool_may_propose(k)) {
        return;
    }
    const struct catalog_machine *m = catalog_machine_find(&k->core->catalog, move.name);
    move.pool = k->pool->name;
    move.moves = m == nullptr ? 0 : m->moves;
    move.id = move.id == nullptr ? "" : move.id;
    move.why = move.why == nullptr ? "" : move.why;
    struct pool_move_sent sent = {.totals = {.added = move.state == MACHINE_WANTED,
                                             .removed = move.state == MACHINE_GONE,
                                             .join_failures = move.failed}};
    if (verbs[move.state] != nullptr) {
        (void)snprintf(sent.decision, sizeof sent.decision, "%s %s%s%s", verbs[move.state],
                       move.name, move.why[0] == '\0' ? "" : ": ", move.why);
    }
    submit(k, &(struct command){.type = COMMAND_MACHINE_MOVE, .command_machine_move = move}, &sent);
}

void machine_send(struct pool_look *k, const struct catalog_machine *m, enum machine_state to,
                  const char *why)
{
    machine_propose(k, (struct command_machine_move){.name = m->name, .state = to, .why = why});
}
