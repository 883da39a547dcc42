/* A seccomp program in the making, by libseccomp. Only the build uses this (filter_gen.c).
 *
 * Life: filter_rules_open, rules, filter_rules_export, filter_rules_close in any case.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_FILTER_FILTER_RULES_H
#define AGENT_CELL_FILTER_FILTER_RULES_H

#include "common/status.h"

#include <seccomp.h>
#include <stdint.h>

struct filter_rules {
    scmp_filter_ctx context;
    struct errmsg *msg; /* borrowed */
};

/* Begins a program. `otherwise` (SCMP_ACT_...) answers a call that no rule names; a call of another
 * architecture ends the process. */
struct status filter_rules_open(struct filter_rules *r, uint32_t otherwise, struct errmsg *msg);
/* Adds a rule: when all conditions on the arguments hold, the action answers the call. */
struct status filter_rule(struct filter_rules *r, uint32_t action, const char *name, unsigned count,
                          const struct scmp_arg_cmp *arguments);
struct status filter_rule_if(struct filter_rules *r, uint32_t action, const char *name,
                             struct scmp_arg_cmp argument);
/* Writes the program (struct sock_filter[], native byte order) to fd. */
struct status filter_rules_export(const struct filter_rules *r, int fd);
void filter_rules_close(struct filter_rules *r);

#endif
