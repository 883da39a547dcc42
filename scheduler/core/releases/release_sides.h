/* How a tree of invocations stays on the side of a release that its root was given.
 *
 * A child gets its parent's tag. Where the tag is that of the callee's release, it decides the
 * revision. Any other child is a root for that release, as a user's invocation is. The tag goes to
 * the agent and back as the invocation's origin, so a new leader learns it too. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_SIDES_H
#define SCHEDULER_CORE_RELEASES_RELEASE_SIDES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/values/release_tag.h"

enum { RELEASE_ORIGIN_BYTES = 9 };

struct bytes release_origin_write(struct release_tag tag, uint8_t out[RELEASE_ORIGIN_BYTES]);
/* Any other bytes are no tag. */
struct release_tag release_origin_read(struct bytes origin);

/* The tag for the children of an invocation that runs on the instance, and has the tag `own`. */
struct release_tag release_tag_below(const struct instance *i, struct release_tag own);
/* Whether the tag is of a canary revision of the function that has been given up. */
bool release_tag_is_lost(const struct catalog_function *k, struct release_tag tag);
/* Whether invocations with these two tags run different revisions of the function. */
bool release_tags_differ(const struct catalog_function *k, struct release_tag a,
                         struct release_tag b);
/* The same, or their children may do so during the function's release. */
bool release_trees_differ(const struct core *c, const struct catalog_function *k,
                          struct release_tag a, struct release_tag b);

/* Whether the tag decides the side of an invocation of the function. */
bool release_tag_decides(const struct function_state *f, struct release_tag tag);
/* Whether the function is part of a release, and runs both sides in the same instances. */
bool release_has_no_side(const struct function_state *f);
/* The tag with which a child of that parent runs in f, which may be NULL. A member's child whose
 * tree has begun before the release is on the old side. alone: it is detached or has no parent. It
 * is then a root, unless its tag or the caller's revision gives it a side. */
struct release_tag release_tag_of_child(const struct core *c, const struct function_state *f,
                                        const char *parent, bool alone, struct release_tag tag);
/* The same for a job, and for a call that waits. */
struct release_tag release_tag_of_job(const struct core *c, const struct job *j);
struct release_tag release_tag_of_call(const struct core *c, const struct attempt *a);

#endif
