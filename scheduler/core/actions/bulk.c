#include "scheduler/core/actions/bulk.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/work_bounds.h"

#include <stdio.h>
#include <string.h>

struct bulk {
    struct core *core;
    uint64_t peer, request;
    char function[NAME_BYTES_MAX + 1];
    struct command command; /* without `by`; a cancel's reason is the copy below */
    char *reason;
    uint64_t left; /* how many more commands may be proposed */
    uint32_t open, done, failed;
    bool more;                    /* the last batch did not reach every invocation */
    bool refused;                 /* the log did not take a command */
    char limit[REASON_BYTES_MAX]; /* why a redrive got LIMIT; "": none did */
};

static struct id128 *invocation_of(struct command *cmd)
{
    switch (cmd->type) {
    case COMMAND_INVOCATION_CANCEL:
        return &cmd->command_invocation_cancel.invocation;
    case COMMAND_REDRIVE:
        return &cmd->command_redrive.invocation;
    case COMMAND_RELEASE:
        return &cmd->command_release.invocation;
    default:
        return &cmd->command_purge.invocation;
    }
}

/* The first unfinished invocation of f, or of the function's later entries for holds. */
static const struct job *queued_first(const struct job_function *f)
{
    while (f != nullptr && f->lists[JOB_LIST_QUEUED] == nullptr) {
        f = jobs_function_next(f);
        f = f != nullptr && f->base != nullptr ? f : nullptr;
    }
    return f == nullptr ? nullptr : f->lists[JOB_LIST_QUEUED];
}

/* The invocation after j that the command applies to; j NULL: the first. */
static const struct job *job_next(const struct job_function *f, const struct command *cmd,
                                  const struct job *j)
{
    if (cmd->type == COMMAND_INVOCATION_CANCEL && (j == nullptr || j->list_next == nullptr)) {
        const struct job_function *next = j == nullptr ? f : jobs_function_next(j->function);
        return next == f || (next != nullptr && next->base == f) ? queued_first(next) : nullptr;
    }
    if (j != nullptr && (j->list_next != nullptr || j->release != OUTPUT_EVICTABLE)) {
        return j->list_next;
    }
    if (cmd->type != COMMAND_RELEASE) {
        return f->lists[JOB_LIST_DEAD];
    }
    const struct job *evictable =
        j == nullptr && !cmd->command_release.lazy ? f->lists[JOB_LIST_EVICTABLE] : nullptr;
    return evictable != nullptr ? evictable : f->lists[JOB_LIST_KEPT];
}

static void answer(struct bulk *b)
{
    char text[2 * REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%u done, %u failed%s%s%s", b->done, b->failed,
                   b->limit[0] == '\0' ? "" : ": ", b->limit,
                   b->more ? "; more remain: repeat the command" : "");
    send_reply(b->core, b->peer, b->request, b->failed > 0 ? STATUS_FAILED : STATUS_OK, text);
    mem_free(b->reason);
    mem_free(b);
}

static void batch_start(struct bulk *b, struct core_time now);

static void command_done(void *data, struct status s, const char *message, uint64_t index)
{
    struct bulk *b = data;
    if (s.code == STATUS_LIMIT && b->command.type == COMMAND_REDRIVE) {
        (void)snprintf(b->limit, sizeof b->limit, "%s", message);
    }
    b->done += status_is_ok(s);
    b->failed += !status_is_ok(s);
    b->refused = b->refused || index == 0;
    if (--b->open > 0) {
        return;
    }
    if (b->more && b->left > 0 && !b->refused && peer_find(b->core, b->peer) != nullptr) {
        batch_start(b, b->core->applying);
    } else {
        answer(b);
    }
}

/* An applied command takes its invocation out of the list, so each batch begins at the head. */
static void batch_start(struct bulk *b, struct core_time now)
{
    struct core *c = b->core;
    const struct peer *from = peer_find(c, b->peer);
    const struct job_function *f = jobs_function_find(&c->catalog.jobs, b->function);
    struct command cmd = b->command;
    cmd.by = from->by;
    const struct job *j = f == nullptr ? nullptr : job_next(f, &cmd, nullptr);
    b->open = 1; /* A refused command reports before the batch is complete. */
    for (uint32_t n = 0; j != nullptr && n < BULK_BATCH_MAX && b->left > 0 && !b->refused; n++) {
        if (cmd.type == COMMAND_REDRIVE && !gate_may_redrive(c, from, j)) {
            b->refused = true; /* The gate gives the reason when the command is repeated. */
            break;
        }
        *invocation_of(&cmd) = j->id;
        b->open++;
        b->left--;
        core_submit_work(c, now, &cmd, from->who.name.text, command_done, b);
        j = job_next(f, &cmd, j);
    }
    b->more = j != nullptr;
    if (--b->open == 0) {
        answer(b);
    }
}

/* Redriven invocations may die again, and new ones may be spawned: neither prolongs the request. */
static uint64_t count_now(const struct job_function *f, enum command_type type)
{
    return type == COMMAND_INVOCATION_CANCEL ? f->queued + jobs_holds_queued(f)
           : type == COMMAND_RELEASE         ? f->jobs
                                             : f->dead;
}

void bulk_start(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
                const struct command *cmd)
{
    struct bulk *b = mem_must(mem_zalloc(1, sizeof *b));
    *b = (struct bulk){.core = c, .peer = peer, .request = m->request, .command = *cmd};
    (void)snprintf(b->function, sizeof b->function, "%s", arg_find(&m->admin, "function"));
    if (cmd->type == COMMAND_INVOCATION_CANCEL) {
        const char *reason = cmd->command_invocation_cancel.reason;
        b->reason = mem_must(mem_dup(reason, strlen(reason) + 1));
        b->command.command_invocation_cancel.reason = b->reason;
    }
    const struct job_function *f = jobs_function_find(&c->catalog.jobs, b->function);
    bool all = f != nullptr && arg_find(&m->admin, "all")[0] != '\0';
    b->left = all ? count_now(f, cmd->type) : BULK_BATCH_MAX;
    batch_start(b, now);
}
