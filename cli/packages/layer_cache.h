/* The layers that this user has built: a directory for each, named by the digest of what it was
 * built from, below $XDG_CACHE_HOME/skep/layers. An entry appears by a rename, so several commands
 * may use the cache at once.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_LAYER_CACHE_H
#define CLI_PACKAGES_LAYER_CACHE_H

#include "cli/deploy/deployment.h"
#include "cli/packages/build.h"

enum { LAYER_CACHE_KEEP_DAYS = 30 }; /* since an entry's last use */

/* The digest of all that the layer is built from. b->lock must be set. */
NODISCARD struct status layer_cache_key(struct build *b, struct digest *out);
/* The entry of that key. It need not exist. */
NODISCARD struct status layer_cache_entry(struct build *b, const char **path);
/* Fills the layer's digest and folder, b->notes and b->inferior. False: there is no such entry. */
bool layer_cache_find(struct build *b, const char *entry, struct deployment_layer *out);

/* Sets b->work and b->tree, and removes old entries. layer_cache_end removes b->work. */
NODISCARD struct status layer_cache_begin(struct build *b);
/* Packs b->tree into the entry. replace: even if a whole entry exists. */
NODISCARD struct status layer_cache_put(struct build *b, const char *entry, bool replace);
void layer_cache_end(struct build *b);

#endif
