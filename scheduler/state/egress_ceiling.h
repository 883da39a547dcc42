/* The most egress that a namespace's functions may get: the setting namespace.NAME.egress, or else
 * namespaces.egress. It is also the value of `network.egress: default`.
 *
 * A deploy stores the rules with the revision, so a change of the setting stops no function.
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
};

/* function: a qualified name. change: a setting that counts as applied, or NULL. The value is
 * borrowed from the catalog or the change. */
struct egress_ceiling egress_ceiling_of(const struct catalog *c, const char *function,
                                        const struct command_setting *change);

/* DENIED for a rule outside the ceiling. The package installers follow builder.egress alone: they
 * get no secret or volume of the namespace. */
struct status egress_ceiling_check(const struct egress_ceiling *ceiling,
                                   const struct function_spec *spec, struct errmsg *msg);

/* Keeps each rule that the ceiling holds, and adds each of the ceiling's that a rule held. */
void egress_ceiling_narrow(const struct egress_ceiling *ceiling, struct setting_egress *rules);

/* The value of `default`, in the form of the setting. */
const char *egress_ceiling_default(const struct egress_ceiling *ceiling);

/* Writes a value for the namespace's own setting that has the added rules too. In place of no
 * ceiling, it has `internet` and the function's rules. False: no setting can hold that value. */
bool egress_ceiling_extend(const struct egress_ceiling *ceiling, const struct function_spec *spec,
                           const struct setting_egress *added, struct buffer *out);

#endif
