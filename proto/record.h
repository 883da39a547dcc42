/* The fields of a row in the answer to a query.
 *
 * Thread: any. */
#ifndef PROTO_RECORD_H
#define PROTO_RECORD_H

#include "proto/message.h"

#include <string.h>

/* NULL: there is no such field. */
static inline struct pair *record_field(const struct record *r, const char *key)
{
    for (size_t i = 0; i < r->fields_count; i++) {
        if (strcmp(r->fields[i].key, key) == 0) {
            return &r->fields[i];
        }
    }
    return nullptr;
}

/* Empty if there is no such field. */
static inline const char *record_value(const struct record *r, const char *key)
{
    const struct pair *p = record_field(r, key);
    return p == nullptr ? "" : p->value;
}

#endif
