/* Who may use a saved sandbox, and the image of a build step.
 *
 * Only its owner reads the files of a saved sandbox. The files of a step that had secrets may hold
 * them, so they need the permission that deploying those secrets needs.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_ACCESS_IMAGE_RIGHTS_H
#define SCHEDULER_CORE_ACCESS_IMAGE_RIGHTS_H

#include "scheduler/core/base/parts.h"

struct peer;

/* Whether the image is a saved sandbox of the peer, which may be NULL. */
bool image_rights_owns(const struct core *c, const struct peer *p, const struct catalog_image *i);
/* Finds the peer's saved sandbox in the function's namespace. INVALID, NOT_FOUND, DENIED. */
struct status image_rights_saved(const struct core *c, const struct peer *p, const char *function,
                                 const char *name, const struct catalog_image **out,
                                 struct errmsg *msg);
/* As images_resolve_for, and then image_rights_check. The peer's message is being handled. */
struct status image_rights_resolve(const struct core *c, const struct peer *p, const char *function,
                                   const char *text, const struct catalog_image **out,
                                   struct errmsg *msg);
/* Whether the user whose message is being handled may build on the image. DENIED; NOT_FOUND if
 * chunks of it are lost. */
struct status image_rights_check(const struct core *c, const struct catalog_image *i,
                                 struct errmsg *msg);

#endif
