/* The steps of gpu_inject. */
#ifndef AGENT_GPU_INJECT_INTERNAL_H
#define AGENT_GPU_INJECT_INTERNAL_H

#include "agent/gpu/cdi_command.h"
#include "agent/gpu/inject.h"

#define INJECT_FIX_CDI "; fix: run " GPU_CDI_COMMAND

/* Appends copies of the paths to a list that has capacity for them. NOMEM. */
struct status inject_path_add(struct arena *a, struct cdi_path *list, size_t *count,
                              struct cdi_path path);
/* Returns the first entry whose path in the cell has the same last component as `name`, or NULL. */
const struct cdi_path *inject_path_find(const struct cdi_path *list, size_t count,
                                        const char *name);

/* Returns whether a path names the device node of a GPU, such as /dev/nvidia3. */
bool inject_node_minor(const char *path, unsigned *minor);
/* Returns the first node that belongs to a GPU with another minor number, or NULL. */
const struct cdi_path *inject_nodes_find_other(const struct cdi_edits *edits, unsigned minor);
/* Checks the device nodes of e->edits, resolves their paths, and adds their links. */
struct status inject_nodes_place(struct gpu_edits *e, struct errmsg *msg);

/* Returns the first library or program that the node lacks, or NULL. */
const char *inject_mounts_find_missing(const struct cdi_edits *edits);
/* Replaces the mounts of e->edits with those of the cell, and fills e->links. LIMIT, NOMEM. */
struct status inject_mounts_place(struct gpu_edits *e);

#endif
