#include "scheduler/core/base/state_size.h"

#include "common/backup/backup.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/values/function_spec.h"
#include "scheduler/state/values/usage_ledger.h"
#include "scheduler/state/vulns.h"

#include <inttypes.h>

enum {
    /* spec_bytes counts only texts. This covers the numbers and the encoding of the longest
     * lists. */
    FUNCTION_OVERHEAD_BYTES = CATALOG_REVISIONS_MAX * (2 << 10),
    /* For the other tables, and for the outputs of attempts that already run. */
    REST_BYTES = 112 << 20,
};
static_assert(STATE_SIZE_OUTPUTS_BYTES_MAX + REST_BYTES <= BACKUP_STATE_BYTES_MAX &&
                  (int)BACKUP_STATE_BYTES_MAX <= (int)RESTORE_BYTES_MAX,
              "the largest state can be backed up and restored");

static uint64_t catalog_bytes(const struct core *c)
{
    return c->catalog.spec_bytes + c->catalog.secrets.bytes + vulns_bytes(&c->catalog) +
           usage_ledger_bytes(c->catalog.usage) +
           HASH_COUNT(c->catalog.functions) * (uint64_t)FUNCTION_OVERHEAD_BYTES;
}

static uint64_t work_bytes(const struct core *c)
{
    return c->catalog.jobs.bytes + c->work_pending.bytes;
}

uint64_t state_size(const struct core *c)
{
    return catalog_bytes(c) + work_bytes(c);
}

bool state_size_takes_input(const struct core *c, size_t input_bytes)
{
    return state_size(c) + c->changes_pending_bytes + input_bytes <= STATE_SIZE_BYTES_MAX;
}

static struct status state_is_full(const struct core *c, const char *result, struct errmsg *msg)
{
    return status_fail(msg, STATUS_LIMIT,
                       "the cluster's state is full (%" PRIu64 " MiB of invocations, %" PRIu64
                       " MiB of functions and secrets)%s; purge invocations, or delete "
                       "unused functions and secrets",
                       work_bytes(c) >> 20, catalog_bytes(c) >> 20, result);
}

uint64_t state_size_growth(const struct command *cmd)
{
    if (cmd->type == COMMAND_DEPLOY) {
        return function_spec_bytes(cmd->command_deploy.spec) + FUNCTION_OVERHEAD_BYTES;
    }
    return cmd->type == COMMAND_SECRET_PUT ? cmd->command_secret_put.value.size : 0;
}

struct status state_size_takes_change(const struct core *c, uint64_t growth, struct errmsg *msg)
{
    return growth == 0 || state_size_takes_input(c, growth) ? status_ok()
                                                            : state_is_full(c, "", msg);
}

struct status state_size_takes_outputs(const struct core *c, struct errmsg *msg)
{
    return state_size(c) <= STATE_SIZE_OUTPUTS_BYTES_MAX
               ? status_ok()
               : state_is_full(c, ", so no attempt starts", msg);
}
