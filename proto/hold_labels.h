/* The labels by which an owner finds a hold: an application, a name and tags. The cluster keeps
 * names unique, and does not interpret tags.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_HOLD_LABELS_H
#define PROTO_HOLD_LABELS_H

#include "proto/message.h"

enum {
    HOLD_NAME_BYTES_MAX = 128, /* also of the application */
    HOLD_TAGS_BYTES_MAX = 4096,
};

/* Each text is printable ASCII without spaces, and within its limit. NULL is empty. INVALID. */
struct status hold_labels_check(const struct hold_labels *labels, size_t count, struct errmsg *msg);

#endif
