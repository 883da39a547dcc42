#include "agent/disk/disk_owners.h"

#include <stdio.h>
#include <string.h>

size_t disk_owners_ask(struct disk_owners *o, const struct disk_budget *b, uint64_t now_ms,
                       struct stored_item out[STORED_ITEMS_MAX])
{
    if (now_ms < o->due_ms) {
        return 0;
    }
    struct buffer memory;
    size_t count, asked = 0;
    const struct disk_item *items = disk_budget_items(b, &memory, &count);
    for (size_t k = 0; k < count && asked < STORED_ITEMS_MAX; k++) {
        const struct disk_item *i = &items[o->next++ % count];
        /* The data of an adopted instance is in use, but has no owner to charge yet. */
        if (i->use != nullptr && !i->leaving && (!i->in_use || i->space.text[0] == '\0')) {
            out[asked++] =
                (struct stored_item){.kind = i->kind,
                                     .id = i->id,
                                     .cache = i->cache != nullptr ? i->cache : "",
                                     .function = i->unnamed ? "" : i->use->function.text};
        }
    }
    buffer_close(&memory);
    o->due_ms = now_ms + DISK_OWNERS_ASK_MS;
    return asked;
}

static const struct stored_item *answer_find(const struct stored_owners *answer,
                                             const struct disk_item *i)
{
    for (size_t k = 0; k < answer->items_count && k < STORED_ITEMS_MAX; k++) {
        const struct stored_item *s = &answer->items[k];
        if (s->kind == i->kind && digest_compare(&s->id, &i->id) == 0 &&
            (i->cache == nullptr || strcmp(s->cache, i->cache) == 0)) {
            return s;
        }
    }
    return nullptr;
}

void disk_owners_apply(struct disk_budget *b, const struct stored_owners *answer, uint64_t unix_ms)
{
    struct buffer memory;
    size_t count;
    struct disk_item *items = disk_budget_items(b, &memory, &count);
    for (size_t k = 0; k < count; k++) {
        struct disk_item *i = &items[k];
        struct disk_use *use = i->use;
        const struct stored_item *s =
            use == nullptr || i->leaving ? nullptr : answer_find(answer, i);
        if (s != nullptr && s->function[0] != '\0') {
            (void)snprintf(use->function.text, sizeof use->function.text, "%s", s->function);
            use->unnamed_ms = 0;
        } else if (s != nullptr && !i->in_use) {
            use->unnamed_ms = i->unnamed ? use->unnamed_ms : unix_ms;
            i->unnamed = true;
            if (eviction_is_due(i->kind, use->unnamed_ms, unix_ms)) {
                disk_budget_evict(b, i);
            }
        }
    }
    buffer_close(&memory);
}
