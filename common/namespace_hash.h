/* A number for a namespace, for tables that need not keep its name.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_NAMESPACE_HASH_H
#define COMMON_NAMESPACE_HASH_H

#include <stdint.h>

/* The hash of the namespace of a qualified name (common/ids.h). */
uint64_t namespace_hash(const char *qname);

#endif
