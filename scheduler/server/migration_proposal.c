#include "scheduler/server/migration_proposal.h"

#include "common/log.h"
#include "scheduler/core/model/migration.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"

static void on_migration_deferred(void *data, struct status, const char *)
{
    struct server *s = data;
    s->migration_busy = false;
}

/* A voter that cannot read the command would stop at it, perhaps with the majority. Its release
 * still leads the old state, so it gets the leadership until it is upgraded too. */
static void migration_begin(struct server *s, const struct command *command)
{
    const uint64_t behind = versions_voter_below(s, command->command_cluster_version.version);
    if (behind != 0) {
        LOG_WARN("the state is migrated once all schedulers are upgraded",
                 LOG_STR("upgrade", members_name(s, behind)));
        s->migration_busy = true;
        replica_transfer(s->replica, behind, on_migration_deferred, s);
        return;
    }
    struct buffer bytes = {};
    struct status status = command_encode(command, &bytes);
    if (status_is_ok(status)) {
        status = seals_propose(s, MIGRATION_TICKET, command->type, bytes_of(bytes.data, bytes.size),
                               true);
    }
    buffer_close(&bytes);
    s->migration_busy = true;
    if (!status_is_ok(status)) {
        migration_proposal_ended(s, status);
    }
}

/* After a failure, members_maintain tries again. A retry from here could fill the log. */
void migration_proposal_ended(struct server *s, struct status status)
{
    struct command command;
    s->migration_busy = false;
    if (!s->awaits_migration || s->closing) {
        return;
    }
    if (!migration_is_due(s->core, server_now(s), &command)) {
        members_role(s);
    } else if (replica_status(s->replica).leader) {
        LOG_WARN("cannot migrate the state",
                 LOG_STR("why", status_is_ok(status) ? "the state has refused the command"
                                                     : status_text(status.code)));
    }
}

bool migration_proposal_is_awaited(struct server *s, bool leads)
{
    struct command command;
    const bool is_due = leads && migration_is_due(s->core, server_now(s), &command);
    s->awaits_migration = is_due;
    if (is_due && !s->migration_busy) {
        migration_begin(s, &command);
    }
    return is_due;
}
