/* The message `items` under the flow control of common/runner/item_kind.h.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_ITEMS_H
#define PROTO_ITEMS_H

#include "common/runner/item_kind.h"
#include "proto/message.h"

/* Counts the items of a message. False: one of them is out of order, too long, or beyond the
 * credit; *f is unchanged then. */
static inline bool items_take(struct item_flow *f, const struct items *m)
{
    struct item_flow after = *f;
    for (size_t i = 0; i < m->items_count; i++) {
        if (!item_flow_take(&after, i == 0 ? m->offset : after.offset, m->items[i].data.size)) {
            return false;
        }
    }
    *f = after;
    return m->items_count > 0;
}

/* Whether a call whose input follows as items can take the credit for them. */
static inline bool call_upload_is_valid(const struct call *m)
{
    return !m->body_follows || (m->kind == ITEM_KIND_HTTP ? m->stream == STREAM_ALL : m->overflows);
}

#endif
