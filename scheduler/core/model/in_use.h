/* The test of "in use" for volumes, caches, secrets and images: each is in use while a revision
 * that names it may get invocations, or still runs some.
 *
 * Only the leader knows what runs, so it checks a deletion before it proposes the command. The
 * replicas check the current revision and the canary again, because a deploy may be committed in
 * between. The removal of unused images, code and temporary secrets keeps what any stored revision
 * names, and the history keeps the revisions that are in use. Holds and saved sandboxes also use
 * images, which the replicas know: scheduler/state/image_uses.h.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_IN_USE_H
#define SCHEDULER_CORE_MODEL_IN_USE_H

#include "scheduler/core/base/parts.h"

enum in_use {
    IN_USE_NO,
    IN_USE_UNKNOWN, /* A node that may run it was just lost, or is unknown to a new leader. */
    IN_USE_RUNNING, /* It gets no new work, but runs a call, a job, a shell or a sandbox. */
    IN_USE_SERVING, /* The rollout of a later revision has not finished. */
    IN_USE_CANARY,
    IN_USE_CURRENT,
};

/* Borrows from the catalog. */
struct in_use_by {
    enum in_use how;
    const struct catalog_revision *revision; /* NULL with IN_USE_NO */
};

/* "unknown", "running", "serving", "canary" or "current"; "" for IN_USE_NO. */
const char *in_use_name(enum in_use how);
enum in_use in_use_revision(const struct core *c, struct core_time now,
                            const struct catalog_function *f, const struct catalog_revision *r);
/* The instance's node is lost. Its work counts for as long as the node can return and resume it. */
void in_use_note_lost(const struct core *c, struct core_time now, const struct instance *i);
/* Whether the function runs work of a revision that is no longer stored. */
bool in_use_unstored(const struct core *c, const struct function_state *f);
/* Lists the function's revisions that are in use, for command_deploy.in_use. */
struct bytes in_use_list(const struct core *c, struct core_time now, const char *function,
                         struct digest out[CATALOG_REVISIONS_MAX]);

/* These find the revision with the highest `how`. */
struct in_use_by in_use_image(const struct core *c, struct core_time now,
                              const struct catalog_image *image);
struct in_use_by in_use_cache(const struct core *c, struct core_time now, const char *name);
/* Sets in_use of all secrets: whether any stored revision names it, since a rollback needs it. */
void in_use_secrets_mark(struct core *c);
/* The name includes the namespace. */
bool spec_mounts_cache(const struct function_spec *spec, const char *name);

/* CONFLICT, with the remedy, if a deletion of that name would remove something that is in use. */
struct status in_use_secret_check(const struct core *c, struct core_time now, const char *name,
                                  struct errmsg *msg);
struct status in_use_image_check(const struct core *c, struct core_time now, const char *name,
                                 struct errmsg *msg);

#endif
