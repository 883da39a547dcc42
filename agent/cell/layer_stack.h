/* Joins a mount of a sandbox with the layers below it (cell_spec.layers) in a read-only overlay.
 *
 * Each sandbox mounts its own overlay in its own mount namespace, so the overlay needs no root and
 * ends with the sandbox. The page cache belongs to the layers, and so all sandboxes share it.
 *
 * Thread: any. Nothing is allocated, so a cell's process 1 may call it. */
#ifndef AGENT_CELL_LAYER_STACK_H
#define AGENT_CELL_LAYER_STACK_H

#include "agent/cell/common/cell.h"

/* Whether the mount has layers below it. */
bool layer_stack_is_needed(const struct cell_spec *spec, const struct cell_mount *top);
/* Mounts the stack on the directory `at`, and returns 0 or an errno. Needs /proc. */
int layer_stack_mount(const struct cell_spec *spec, const struct cell_mount *top, const char *at);
/* The same for two directories. The stack is mounted on the top one. */
int layer_stack_cover(const char *top, const char *below);

#endif
