/* How a deploy asks for the builder that runs a build step (BUILDER_STEP of proto/builders.h).
 *
 * It sends the message deploy with the step's needs, and the leader makes the function from those
 * and from the settings. The function's name is a digest of the needs, so concurrent builds never
 * change each other's builder. The needs are these fields of a function_spec:
 *
 *     builds_for           the owner of the step cache: a function, or step_needs_shared_owner
 *     disk_bytes           the least size of the disk, or STEP_DISK_*; 0 for a small copy
 *     memory_limit_bytes   the least memory limit
 *     egress               any entry asks for the builders' egress
 *     volumes              `path`, `shared` and `read_only` of each shared volume, and at most one
 *                          entry whose `cache` is the function that has the cache directories
 *     secrets, layers, isolation, data_class, gpu_*, and with a GPU `require`
 *
 * A dry run creates nothing. The detail of its reply is the owner that the sender should use.
 *
 * Thread: any; no state. */
#ifndef COMMON_MANIFEST_STEP_NEEDS_H
#define COMMON_MANIFEST_STEP_NEEDS_H

#include "proto/message.h"

/* The variable with the logins for pulling images. No step gets it, except as a secret. */
#define STEP_REGISTRY_LOGIN "DOCKER_AUTH_CONFIG"

/* The usual disk is a quarter of the builders' largest, so that concurrent steps leave space for
 * their layers in the namespace's share. A step that has filled it asks for the larger. */
enum { STEP_DISK_USUAL = 1, STEP_DISK_LARGER = 2 };
enum { STEP_WAIT_MS = 30 * 60 * 1000 }; /* the longest that a deploy waits for an instance */
enum { STEP_MEMORY_COPY_BYTES_MAX = 32 << 20 }; /* that a step may copy without a disk */

/* The builder's name. INVALID or LIMIT if builds_for is invalid or has a long namespace; NOMEM. */
struct status step_needs_name(const struct function_spec *needs, struct name *out,
                              struct errmsg *msg);
/* The owner of the steps that the deployers of the function's whole namespace share. */
struct name step_needs_shared_owner(const char *function);
/* The cache volume, without its namespace, for that owner's builds of the function. */
struct name step_needs_cache(const char *owner, const char *function);
/* Whether the cache, with its namespace, serves builds of the function. */
bool step_needs_cache_is_of(const char *cache, const char *function);

#endif
