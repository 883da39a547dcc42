/* `functions` in skep.yaml: gives each function the top-level keys as defaults. Private to
 * common/manifest/.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_MANIFEST_DEFAULTS_H
#define COMMON_MANIFEST_DEFAULTS_H

#include "common/arena.h"
#include "common/formats/yamldoc.h"

/* The mapping that a manifest of this function alone would have. `function` is an entry of
 * `functions`, whose key becomes the name. Mappings are merged key by key; other values replace the
 * default, and a key without a value removes it. The nodes are in the arena and borrow from the
 * document. They keep their parents, so errors name their place in the file. NULL: out of
 * memory. */
struct yamlnode *manifest_defaults_apply(const struct yamlnode *function, struct arena *a);

#endif
