/* Which audit records `skep audit list` selects. It understands the records of every cluster
 * version.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_AUDIT_AUDIT_FILTER_H
#define COMMON_AUDIT_AUDIT_FILTER_H

#include "common/audit/audit_line.h"

/* NULL selects all. user: "alice" means "user/alice" too. object: a name or ID, or "NAMESPACE/".
 * action: "dead.purge", or "dead" for all that begin with "dead.". space: the namespace of an
 * object that is named without one; it selects nothing by itself. */
struct audit_filter {
    const char *user, *object, *action, *space;
};

/* Reads who, action, object and detail of the record, which must not be NULL. */
bool audit_filter_selects(const struct audit_filter *f, const struct audit_line *record);
/* Returns the namespace whose owner may read the record; empty: it is the cluster's. Reads action,
 * object and detail. */
struct name audit_filter_namespace(const struct audit_line *record);

#endif
