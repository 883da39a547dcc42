#include "scheduler/core/model/migration.h"

#include "proto/stored_versions.h"
#include "proto/version.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"

bool migration_is_due(const struct core *c, struct core_time now, struct command *out)
{
    const uint32_t version = catalog_cluster_version(&c->catalog);
    if (version >= VERSION_OLDEST) {
        return false;
    }
    /* Where VERSION_OLDEST is enough, schedulers of the previous release can follow. */
    const bool needs_rules = version < VERSION_20 && !catalog_is_empty(&c->catalog);
    /* The state's own time may be months ago, and stays there until the nodes confirm a clock. */
    const bool begins_retention = needs_rules && version < VERSION_5;
    *out =
        (struct command){.type = COMMAND_CLUSTER_VERSION,
                         .by = "scheduler",
                         .time_ms = core_wall_ms(c, now),
                         .command_cluster_version = {
                             .version = needs_rules ? VERSION_22 : VERSION_OLDEST,
                             .retention_began_ms = begins_retention ? clock_latest_ms(c, now) : 0}};
    return true;
}
