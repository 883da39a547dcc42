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
 * parts has another key, so that nobody takes it for the whole. */
struct status layer_cache_key(struct build *b, bool has_parts, struct digest *out);
/* Fills the digest, size and folder of the layer with that key. False: there is no such entry. */
bool layer_cache_find(struct build *b, struct deployment_layer *layer);
/* Of a layer that was found: sets b->notes and b->inferior, and returns the text `parts`. */
void layer_cache_notes(struct build *b, const struct deployment_layer *layer);
char *layer_cache_parts(struct build *b, const struct deployment_layer *layer);

/* Creates the cache's directory if it is missing, removes old entries, and gives its path. */
struct status layer_cache_open(struct build *b, const char **out);
/* Opens the cache, and sets b->work and b->tree. layer_cache_end removes b->work. */
struct status layer_cache_begin(struct build *b);
/* Gives a tree of ecosystem_files a regular file of the function's directory, under the same path:
 * `parent` is its directory in the tree. Outside a builder, the tree only gets an empty
 * placeholder, and the content is read from the user's file. The errors of large_file_copy. */
struct status layer_cache_borrow(struct build *b, const struct package_entry *e, int parent,
                                 const char *name);
/* Makes the entry of the layer's key from b->tree, which is gone afterwards. replace: even if a
 * whole entry with the same parts exists.
 *
 * The tree of an ecosystem with part_make holds weights. It is not packed but moved into the entry,
 * takes no more disk space, and is hashed on all CPUs. A project that is made for this call needs
 * the deployment of the function's project. To free an entry's space, remove all of
 * layer->folder. */
struct status layer_cache_put(struct build *b, const struct deployment_layer *layer,
                              const char *parts, bool replace);
void layer_cache_end(void);

#endif
