#include "common/namespace_hash.h"

#include "common/hash.h"
#include "common/ids.h"

#include <string.h>

uint64_t namespace_hash(const char *qname)
{
    struct name space;
    qname_namespace(qname, &space);
    return hash_fnv1a(HASH_FNV1A, space.text, strlen(space.text));
}
