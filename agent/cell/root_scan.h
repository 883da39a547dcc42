/* Looks at the image (or, for the image `host`, at the machine) and lists what the cell's root will
 * hold.
 *
 * The root of a cell is a small tmpfs of its own; each name at the image's top is bound into it
 * read-only. A folder that a mount's target goes through (/opt for /opt/skep) is made in the tmpfs,
 * and its own names are bound in its place, so that the target exists though the image is read-only
 * and lacks it.
 *
 * A layer may lie above the root (driver_layer.h). Its files are created in the folders that the
 * tmpfs has, and it is joined with a bound folder in an overlay.
 *
 * A writable root is mounted as a whole, so its image is not scanned.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_ROOT_SCAN_H
#define AGENT_CELL_ROOT_SCAN_H

#include "agent/cell/plan.h"

struct root_scan {
    struct root_entry *entries;
    size_t count;
};

/* Scans the root. layer: an absolute path, or "". LIMIT above PLAN_ENTRIES_MAX names; NOT_FOUND,
 * DENIED, NOMEM. *out is written only on success. */
struct status root_scan(const struct cell_spec *spec, const char *layer, struct root_scan *out,
                        struct errmsg *msg);
/* Whether a cell without an image has this path from the machine. */
bool root_scan_shows(const struct cell_spec *spec, const char *path);
/* Frees the list. Safe on zeroed memory and twice. */
void root_scan_close(struct root_scan *s);

#endif
