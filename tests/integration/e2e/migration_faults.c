/* Faults of a leader during the migration, for formats_test.py. Each happens once, to the scheduler
 * that removes the fault's file from the working directory. The linker hands over the calls. */
#include "scheduler/core/core.h"
#include "scheduler/server/members/seals.h"

#include <signal.h>
#include <unistd.h>

typeof(seals_propose) __real_seals_propose, __wrap_seals_propose;
typeof(core_role) __real_core_role, __wrap_core_role;

/* The command is in this leader's log, and it does not learn whether the others have it. */
struct status __wrap_seals_propose(struct server *s, uint64_t ticket, enum command_type type,
                                   struct bytes command, bool reserved)
{
    const struct status status = __real_seals_propose(s, ticket, type, command, reserved);
    if (type == COMMAND_CLUSTER_VERSION && unlink("pause-after-proposal") == 0) {
        (void)raise(SIGSTOP);
    }
    return status;
}

/* This leader has applied the command, and the followers may not know that it is committed. */
void __wrap_core_role(struct core *c, struct core_time now, bool leader, uint64_t term,
                      const char *leader_name, const char *leader_address)
{
    if (leader && unlink("die-before-leading") == 0) {
        (void)raise(SIGKILL);
    }
    __real_core_role(c, now, leader, term, leader_name, leader_address);
}
