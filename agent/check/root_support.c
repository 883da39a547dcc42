#include "agent/check/root_support.h"

#include "agent/cell/common/id_range.h"
#include "agent/check/root_trial.h"
#include "agent/isolation/walls_check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

static struct status ranges_check(const struct agent_config *c, struct errmsg *msg)
{
    const uint32_t first = c->cells_id_ranges_first, ids = c->cells_id_ranges_count * CELL_IDS;
    if (c->cells_id_ranges_count == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, "cells.id_ranges.count is 0; raise it");
    }
    if (!id_ranges_are_valid(first, c->cells_id_ranges_count)) {
        return status_fail(msg, STATUS_INVALID,
                           "cells.id_ranges overlaps the %d IDs from %u, which volumes use; choose "
                           "other ranges",
                           CELL_IDS + ID_NAMESPACES_COUNT, ID_RANGE_STORED);
    }
    if (c->cells_uid_first - first < ids || first - c->cells_uid_first < c->cells_uid_count) {
        return status_fail(msg, STATUS_CONFLICT,
                           "cells.id_ranges overlaps cells.uids; change one of them");
    }
    TRY(cell_users_check("id_ranges", first, ids, &host_user_files, msg));
    AUTO_CLOSE int locks = id_range_locks_open();
    return locks >= 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "open " ID_RANGE_LOCKS ": %s; make /run writable",
                             strerror(errno));
}

static struct status node_check(const struct agent_config *config, const char *directory,
                                struct errmsg *msg)
{
    if (geteuid() != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the agent is not root; run it as root, or use skep dev --sudo");
    }
    TRY(ranges_check(config, msg));
    return root_trial_run(directory, config->cells_id_ranges_first, msg);
}

void root_support_check(const struct agent_config *config, const char *directory,
                        struct errmsg *why)
{
    if (status_is_ok(node_check(config, directory, why))) {
        why->text[0] = '\0';
    }
}
