/* The image below the probe's writable root: a directory with one file and one device node. Unlike
 * a real image it can be written, so a change that passes the overlay shows.
 *
 * It exists during a round, in the agent's data directory `data`.
 *
 * Thread: the owner's. */
#ifndef AGENT_ISOLATION_BAIT_IMAGE_H
#define AGENT_ISOLATION_BAIT_IMAGE_H

#include "common/status.h"

#include <limits.h>

/* Creates the image, or replaces it, and writes its path. IO. */
struct status bait_image_make(const char *data, char path[PATH_MAX], struct errmsg *msg);
/* Returns whether the image's file is missing, or has another size, mode or owner. */
bool bait_image_is_changed(const char *path);
/* Removes the image if it exists. */
void bait_image_remove(const char *data);

#endif
