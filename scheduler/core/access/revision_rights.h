/* What it takes to make a revision current. A deploy, a rollback and the automatic rollback all
 * ask here, so that no path gives a function what its deployer could not. */
#ifndef SCHEDULER_CORE_ACCESS_REVISION_RIGHTS_H
#define SCHEDULER_CORE_ACCESS_REVISION_RIGHTS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/releases.h"

/* The permissions that the revision `to` needs besides function.deploy: placement.priority at the
 * function, and secret.write in its namespace. current: the revision that a rollback replaces,
 * whose priority may be kept; NULL for a deploy. The gate also demands function.call at each
 * function in `calls`. */
uint32_t revision_rights(const struct function_spec *to, const struct function_spec *current);

/* What `to` has that `current` lacks, for people: another secret or callee, a priority that needs a
 * permission, or weaker isolation. NULL: none of these. */
const char *revision_gain(const struct function_spec *to, const struct function_spec *current);

/* The revision that a rollback means. wanted: a digest or a unique prefix; empty: the revision
 * that revision_previous finds. INVALID, NOT_FOUND. */
struct status revision_choose(const struct core *c, const struct catalog_function *f,
                              const char *wanted, const struct catalog_revision **out,
                              struct errmsg *msg);

/* Whether the invocation's function may have got other code since the invocation was spawned. */
bool revision_changed_since(const struct catalog *c, const struct job *j);

/* Whether the revision's digest begins with these digits. */
bool revision_is_named(const struct digest *revision, const char *prefix);

struct rollback_choice {
    size_t count;
    const struct catalog_function *unknown; /* its revision before that deploy is not known */
    struct rollback_item {
        const struct catalog_function *function;
        const struct catalog_revision *to;
    } items[RELEASE_MEMBERS_MAX];
};
/* What undoes the last deploy of the function's application: the functions that it has changed,
 * each with the revision before. During a release, it is the one rollback that aborts it. */
void revision_choose_all(const struct core *c, const struct catalog_function *named,
                         struct rollback_choice *out);
/* Whether the request function.rollback is for the whole application. */
bool revision_wants_all(const struct admin *a);

#endif
