/* Describes stacks of images to a cell: the layers of its root, and the mounts of a build step.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_STACK_PLACE_H
#define AGENT_INSTANCE_STACK_PLACE_H

#include "agent/artifact/image_store.h"
#include "agent/instance/instance_files.h"
#include "common/arena.h"

/* Completes a place whose root is the top image, and which has its volumes. A step's mounts take
 * over its first cache volume and its resolver file. The new parts lie in the arena. INVALID,
 * LIMIT, NOMEM. */
struct status stack_place_fill(const struct image_store *images, const struct start *s,
                               struct arena *arena, struct instance_place *place,
                               struct errmsg *msg);

#endif
