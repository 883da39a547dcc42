/* The most egress that a namespace's functions may get: the setting namespace.NAME.egress, or else
 * namespaces.egress.
 *
 * A deploy is refused outside the ceiling. A revision that was stored under a higher ceiling keeps
 * its rules, and its instances get the part that the ceiling holds (deployed_limits.h).
 *
 * Thread: the state's. */
#ifndef SCHEDULER_STATE_EGRESS_CEILING_H
#define SCHEDULER_STATE_EGRESS_CEILING_H

#include "common/buffer.h"
#include "proto/message.h"
#include "scheduler/state/settings.h"

struct catalog;

struct egress_ceiling {
    const char *value; /* of the setting; NULL: there is no ceiling */
    char setting[sizeof NAMESPACE_SETTINGS + NAME_BYTES_MAX + sizeof EGRESS_WORD];
    bool is_before_22; /* Agents may not know RANGE:PORT/public, so narrowing makes no such rule. */
};

/* function: a qualified name. change: a setting that counts as applied, or NULL. The value is
 * borrowed from the catalog or the change. */
struct egress_ceiling egress_ceiling_of(const struct catalog *c, const char *function,
                                        const struct command_setting *change);

/* DENIED for a rule outside the ceiling. The package installers follow builder.egress alone: they
 * get no secret or volume of the namespace. */
struct status egress_ceiling_check(const struct egress_ceiling *ceiling,
                                   const struct function_spec *spec, struct errmsg *msg);

/* Keeps what both the rules and the ceiling open. A range with private addresses shares
 * RANGE:PORT/public with `internet`. */
void egress_ceiling_narrow(const struct egress_ceiling *ceiling, struct setting_egress *rules);

/* The rules that an instance of the revision gets. A builder's also follow builder.egress. */
void egress_ceiling_grant(const struct catalog *c, const struct function_spec *spec,
                          const struct command_setting *change, struct setting_egress *out);
/* Whether that is less than the revision names. */
bool egress_ceiling_cuts(const struct catalog *c, const struct function_spec *spec);

/* Returns the first of the rules that lies within none of `within`, or NULL. */
const char *egress_ceiling_excess(const struct setting_egress *rules,
                                  const struct setting_egress *within);
void egress_ceiling_rules_of(const struct function_spec *spec, struct setting_egress *out);

struct egress_text {
    char text[MANIFEST_EGRESS_MAX * (EGRESS_RULE_BYTES + sizeof ", ")];
};
/* The value of `network.egress: default`, in the form of the setting: `internet`, within the
 * ceiling. Untrusted code gets the default, so it never has a private address. Before version 22,
 * the leader refuses to deploy a default that has RANGE:PORT/public. */
struct egress_text egress_ceiling_default(const struct egress_ceiling *ceiling);

/* Writes a value for the namespace's own setting that has the added rules too. In place of no
 * ceiling, it has `internet` and the function's rules. False: no setting can hold that value. */
bool egress_ceiling_extend(const struct egress_ceiling *ceiling, const struct function_spec *spec,
                           const struct setting_egress *added, struct buffer *out);

#endif
