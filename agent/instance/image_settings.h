/* Decides which settings of an image apply to an instance. The user needs a writable root. The
 * directories and the port apply to the image's entry point, and to a command or server without
 * code. The stop signal applies to the entry point alone.
 *
 * Thread: any; no state. */
#ifndef AGENT_INSTANCE_IMAGE_SETTINGS_H
#define AGENT_INSTANCE_IMAGE_SETTINGS_H

#include "agent/instance/instance_files.h"

/* Defaults for the variables that neither the manifest nor the image sets. */
struct image_variables {
    struct pair pairs[5];
    size_t count;
    char port[8], signal[12];
};

/* The pairs borrow from the start and from *out. */
void image_settings_variables(const struct start *s, const struct instance_place *place,
                              struct image_variables *out);

/* Sets only the user, the group and the groups, which must be zero before. */
void image_settings_user(const struct start *s, bool writable_root, struct cell_spec *spec);

/* Whether the image's /app takes the place of the function's code, which is then not mounted. */
bool image_settings_keep_app(const struct start *s, bool writable_root);

/* Sets the cell's user and working directory, and removes the mounts that would hide the image's
 * /app. Call it after those mounts are added. INVALID. */
struct status image_settings_apply(const struct start *s, const struct instance_place *place,
                                   struct cell_spec *spec, struct errmsg *msg);

#endif
