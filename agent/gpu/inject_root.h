/* Fits the driver's other files, such as ICD files, firmware and sockets, into a cell's root.
 *
 * A root is read-only, so the cell rebuilds each directory above a mount from that directory's
 * entries (root_scan.h). That works only for a path without symbolic links, and for a limited
 * number of entries. A file that does not fit is logged and skipped, because most functions never
 * open it.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_GPU_INJECT_ROOT_H
#define AGENT_GPU_INJECT_ROOT_H

#include "agent/cell/common/cell.h"
#include "agent/gpu/cdi.h"

/* The limit for the entries of all directories that are rebuilt for these files. */
enum { INJECT_ROOT_ENTRIES_MAX = 1536 };

/* Adds a mount for each file that fits. The specification already has its root and all other
 * mounts, and its list has a capacity of CELL_MOUNTS_MAX. */
void inject_root_add(struct cell_spec *spec, const struct cdi_path *files, size_t count);

/* Returns the driver branch of the libcuda in the image's CUDA_COMPAT_LIBRARIES, or 0. */
uint32_t inject_root_compat_branch(const struct cell_spec *spec);

#endif
