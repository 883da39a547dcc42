/* How the options of a hold (HoldOptions in proto/skep.proto) change its instance.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_HOLD_OPTIONS_H
#define SCHEDULER_CORE_MODEL_HOLD_OPTIONS_H

#include "scheduler/core/base/parts.h"

struct hold_choice {
    struct hold_options options;
    const char *owner;                      /* NULL: the instance is not dedicated to a hold */
    const struct catalog_image *workdir;    /* options.image, if it has only /app; otherwise NULL */
    const struct catalog_image *saved_root; /* options.image, if it is any other saved sandbox */
    uint64_t owner_since_ms;                /* tells the owner from other holders of its name */
};

/* Decodes the options of that hold into the arena. All zeros if it has none, or is not known. */
struct hold_choice hold_choice_of(const struct core *c, struct id128 hold, struct arena *a);
/* The revision that the hold names. False: it names none, and takes the current revision. */
bool hold_revision_of(const struct core *c, const struct job *hold, struct digest *out);
/* Sets the root, its layers and the volumes in a copy of the revision's spec. A volume that
 * requires a subdirectory is left out unless the choice has one. The spec then borrows from the
 * arena. */
void hold_choice_apply(const struct hold_choice *h, struct arena *a, struct function_spec *spec);
/* Whether a hold's subdirectory replaces this volume of the revision. */
bool hold_subdirectory_applies(const struct function_spec *spec, const struct volume_use *v);

#endif
