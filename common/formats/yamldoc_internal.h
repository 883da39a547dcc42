/* What the schema loader (yamldoc_schema.c) needs of the tree (yamldoc.c). */
#ifndef COMMON_FORMATS_YAMLDOC_INTERNAL_H
#define COMMON_FORMATS_YAMLDOC_INTERNAL_H

#include "common/formats/yamldoc.h"

/* Writes the node's dotted path, which is cut when it does not fit. */
void yamlnode_path(const struct yamlnode *n, char path[YAMLDOC_PATH_BYTES]);
/* Frees a node without a parent, and everything below it. NULL is fine. */
void yamlnode_free(struct yamlnode *root);

#endif
