#include "scheduler/core/model/work_in_flight.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/memory_room.h"

#include <string.h>

static const struct job *job_of(const struct core *c, const struct command *cmd)
{
    const struct job_table *t = &c->catalog.jobs;
    switch (cmd->type) {
    case COMMAND_FINISH:
        return digest_is_zero(&cmd->command_finish.output_ref)
                   ? nullptr
                   : jobs_find(t, cmd->command_finish.invocation);
    case COMMAND_INVOCATION_CANCEL:
        return jobs_find(t, cmd->command_invocation_cancel.invocation);
    case COMMAND_HOLD_RENEW:
        return jobs_find(t, cmd->command_hold_renew.invocation);
    case COMMAND_HOLD_TAGS:
        return jobs_find(t, cmd->command_hold_tags.invocation);
    case COMMAND_REDRIVE:
        return jobs_find(t, cmd->command_redrive.invocation);
    case COMMAND_PURGE:
        return jobs_find(t, cmd->command_purge.invocation);
    case COMMAND_RELEASE:
        return jobs_find(t, cmd->command_release.invocation);
    default:
        return nullptr;
    }
}

const char *work_in_flight_function(const struct core *c, const struct command *cmd)
{
    if (cmd->type == COMMAND_SPAWN) {
        const char *function = cmd->command_spawn.function;
        return strcmp(function, JOB_MARKER_NAME) == 0 ? nullptr : function;
    }
    if (cmd->type == COMMAND_PART) {
        return cmd->command_part.key->function;
    }
    const struct job *j = job_of(c, cmd);
    return j == nullptr ? nullptr : j->function->name;
}

static void load_add(struct work_load *sum, const struct work_load *load, bool in)
{
    sum->requests += in ? load->requests : -load->requests;
    sum->queuing += in ? load->queuing : -load->queuing;
    sum->bytes += in ? load->bytes : -load->bytes;
    sum->file_bytes += in ? load->file_bytes : -load->file_bytes;
}

struct work_in_flight work_in_flight_add(struct core *c, const struct command *cmd, bool requested)
{
    const char *function = work_in_flight_function(c, cmd);
    if (function == nullptr) {
        return (struct work_in_flight){};
    }
    struct work_in_flight w = {.space = namespace_state_hold(c, function),
                               .load = {.requests = requested}};
    if (cmd->type == COMMAND_SPAWN) {
        const struct command_spawn *s = &cmd->command_spawn;
        char tenant[JOB_TENANT_NAME_BYTES];
        jobs_tenant_name(function, s->tenant, tenant);
        w.tenant = pending_shares_add(&c->tenants_queuing, tenant, 0);
        w.load.bytes = requested ? work_bounds_spawn_bytes(s) : 0;
        w.load.file_bytes = digest_is_zero(&s->payload_ref) ? 0 : jobs_file_bytes(s->payload_bytes);
    } else if (cmd->type == COMMAND_REDRIVE) {
        w.tenant = pending_shares_add(&c->tenants_queuing, job_of(c, cmd)->tenant->name, 0);
    } else if (cmd->type == COMMAND_PART && !cmd->command_part.drop) {
        w.load.file_bytes = jobs_file_bytes(cmd->command_part.bytes);
    } else if (cmd->type == COMMAND_FINISH) {
        w.load.file_bytes = jobs_file_bytes(cmd->command_finish.output_bytes);
    }
    w.load.queuing = w.tenant != nullptr;
    load_add(&w.space->pending, &w.load, true);
    load_add(&c->pending, &w.load, true);
    return w;
}

void work_in_flight_remove(struct core *c, const struct work_in_flight *w)
{
    if (w->space == nullptr) {
        return;
    }
    if (w->tenant != nullptr) {
        pending_shares_give(&c->tenants_queuing, w->tenant, 0);
    }
    load_add(&w->space->pending, &w->load, false);
    load_add(&c->pending, &w->load, false);
    namespace_state_release(c, w->space);
}
