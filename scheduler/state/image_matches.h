/* Which stored images a reference or a revision names. images.c has the definitions. */
#ifndef SCHEDULER_STATE_IMAGE_MATCHES_H
#define SCHEDULER_STATE_IMAGE_MATCHES_H

#include "scheduler/state/images.h"

/* Whether the reference names that version, alone or with all versions of its name. */
bool image_matches(const struct catalog_image *i, const struct image_ref *ref);
/* Whether it is the root image or a layer of the revision. */
bool image_is_in_spec(const struct image_table *t, const struct function_spec *spec,
                      const struct catalog_image *image);

#endif
