/* The layers that this user has built: a directory for each, named by the digest of what it was
 * built from, below $XDG_CACHE_HOME/skep/layers. An entry appears by a rename, so several commands
 * may use the cache at once.
 *
 * Thread: one for each struct project, blocking. */
#ifndef CLI_PACKAGES_LAYER_CACHE_H
#define CLI_PACKAGES_LAYER_CACHE_H

#include "cli/deploy/deployment.h"
#include "cli/packages/build.h"

enum { LAYER_CACHE_KEEP_DAYS = 30 }; /* since an entry's last use */

/* The digest of all that the build's base layer is built from. b->lock must be set. A base with
 * parts has another key, since older clients would take it for the whole. */
NODISCARD struct status layer_cache_key(struct build *b, bool has_parts, struct digest *out);
/* Fills the digest, size and folder of the layer with that key. False: there is no such entry. */
bool layer_cache_find(struct build *b, struct deployment_layer *layer);
/* Of a layer that was found: sets b->notes and b->inferior, and returns the text `parts`. */
void layer_cache_notes(struct build *b, const struct deployment_layer *layer);
char *layer_cache_parts(struct build *b, const struct deployment_layer *layer);

/* Sets b->work and b->tree, and removes old entries. layer_cache_end removes b->work. */
NODISCARD struct status layer_cache_begin(struct build *b);
/* Packs b->tree into the entry of the layer's key, and removes the tree. replace: even if a whole
 * entry with the same parts exists. */
NODISCARD struct status layer_cache_put(struct build *b, const struct deployment_layer *layer,
                                        const char *parts, bool replace);
void layer_cache_end(void);

#endif
