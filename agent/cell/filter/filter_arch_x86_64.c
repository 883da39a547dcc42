#include "agent/cell/filter/filter_arch.h"

#include "agent/cell/filter/restored_memory.h"

#include <sys/ptrace.h>

struct status filter_arch_cell_rules(struct filter_rules *r)
{
    return filter_rule_if(r, SCMP_ACT_ALLOW, "rt_sigreturn",
                          SCMP_A0(SCMP_CMP_EQ, RESTORED_RETURN_MARK));
}

struct status filter_arch_sentry_rules(struct filter_rules *r)
{
    TRY(filter_rule(r, SCMP_ACT_ALLOW, "poll", 0, nullptr));
    TRY(filter_rule_if(r, SCMP_ACT_ALLOW, "ptrace", SCMP_A0(SCMP_CMP_EQ, PTRACE_GETREGS)));
    return filter_rule_if(r, SCMP_ACT_ALLOW, "ptrace", SCMP_A0(SCMP_CMP_EQ, PTRACE_SETREGS));
}
