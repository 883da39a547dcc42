#include "agent/cell/filter/filter_arch.h"

#include <sys/prctl.h>
#include <sys/ptrace.h>

/* Runtimes ask for these two settings. All other options of arm64 stay refused, because a snapshot
 * does not hold their state: vector lengths, the matrix extension (SME), the guarded control stack
 * (GCS), and tagged memory (MTE). */
struct status filter_arch_cell_rules(struct filter_rules *r)
{
    TRY(filter_rule_if(r, SCMP_ACT_ALLOW, "prctl", SCMP_A0(SCMP_CMP_EQ, PR_SVE_GET_VL)));
    return filter_rule_if(r, SCMP_ACT_ALLOW, "prctl",
                          SCMP_A0(SCMP_CMP_EQ, PR_GET_TAGGED_ADDR_CTRL));
}

struct status filter_arch_sentry_rules(struct filter_rules *r)
{
    TRY(filter_rule(r, SCMP_ACT_ALLOW, "ppoll", 0, nullptr));
    TRY(filter_rule_if(r, SCMP_ACT_ALLOW, "ptrace", SCMP_A0(SCMP_CMP_EQ, PTRACE_GETREGSET)));
    return filter_rule_if(r, SCMP_ACT_ALLOW, "ptrace", SCMP_A0(SCMP_CMP_EQ, PTRACE_SETREGSET));
}
