/* What each namespace holds of a resource that common/share.h divides, in a table of fixed size.
 * Namespaces with the same hash have one share.
 *
 * Thread: the owner's. */
#ifndef COMMON_SHARE_TABLE_H
#define COMMON_SHARE_TABLE_H

#include "common/ids.h"
#include "common/share.h"

#include <stddef.h>

enum { SHARE_TABLE_HOLDERS = 256 };

/* All zeros: nothing is held. */
struct share_table {
    uint64_t own[SHARE_TABLE_HOLDERS], total;
};

struct share_holder {
    size_t index;
};

static inline struct share_holder share_holder_of_namespace(const char *space)
{
    size_t hash = 0; /* common/hash.h would also set the includer's allocator for uthash. */
    for (const char *at = space; *at != '\0'; at++) {
        hash = hash * 31 + (unsigned char)*at;
    }
    return (struct share_holder){hash % SHARE_TABLE_HOLDERS};
}

static inline struct share_holder share_holder_of_function(const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    return share_holder_of_namespace(space.text);
}

/* Whether the holder may take that much more, by share_fits. */
static inline bool share_table_fits(const struct share_table *t, struct share_holder holder,
                                    uint64_t amount, uint64_t limit)
{
    return share_fits((struct share_use){t->own[holder.index] + amount, t->total + amount}, limit);
}

static inline void share_table_add(struct share_table *t, struct share_holder holder,
                                   uint64_t amount)
{
    t->own[holder.index] += amount;
    t->total += amount;
}

static inline void share_table_remove(struct share_table *t, struct share_holder holder,
                                      uint64_t amount)
{
    t->own[holder.index] -= amount;
    t->total -= amount;
}

#endif
