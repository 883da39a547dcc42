/* The compressed layers of the container images that this user has pulled, as files in the layer
 * cache. A pull that has failed resumes with them, and the next tag of an image downloads only its
 * new layers. Files enter and leave as hard links, so a pull on another file system caches nothing.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_BLOB_CACHE_H
#define CLI_PACKAGES_BLOB_CACHE_H

#include "cli/image/oci.h"
#include "cli/packages/build.h"

/* In each function, `folder` exists, and names a layer by its digest in hexadecimal. */

/* Links the manifest's cached layers into the folder, and returns the bytes of the other layers.
 * A damaged file leaves the cache. */
uint64_t blob_cache_get(struct build *b, const struct oci_manifest *m, const char *folder);
/* Adds those layers of the manifest that the folder has. */
void blob_cache_put(struct build *b, const struct oci_manifest *m, const char *folder);
void blob_cache_remove(struct build *b, const struct oci_manifest *m);

#endif
