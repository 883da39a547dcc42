/* The layer that puts a GPU driver where programs look for it, as in a container: in the system's
 * directories and in the loader's cache.
 *
 * The driver's files are mounts of the cell, so the layer holds only that cache and symbolic links:
 * those of cell_spec.driver_links, and one in the system's directories for each library and
 * program. It is written for each cell, because its paths follow the links of the cell's root.
 *
 * Thread: the only one of its process, because it sets the umask. */
#ifndef AGENT_CELL_DRIVER_LAYER_H
#define AGENT_CELL_DRIVER_LAYER_H

#include "agent/cell/common/cell.h"
#include "agent/layer/host_ids.h"

#include <limits.h>

/* Writes the layer for a read-only root into a new directory below the working directory, and
 * returns its absolute path. root_scan lays it on the root. */
struct status driver_layer_make(const struct cell_spec *spec, char out[static PATH_MAX],
                                struct errmsg *msg);
/* Writes the layer through a writable overlay of the root. Its files belong to user 0 of `ids`. */
struct status driver_layer_write(const struct cell_spec *spec, int overlay_fd,
                                 const struct host_ids *ids, struct errmsg *msg);

#endif
