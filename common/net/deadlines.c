#include "common/net/deadlines.h"

void deadlines_init(struct deadlines *d)
{
    for (size_t i = 0; i < DEADLINE_SLOTS; i++) {
        d->slots[i] = (struct deadline){.prev = &d->slots[i], .next = &d->slots[i]};
    }
    d->slot = 0;
    d->count = 0;
}

void deadline_put(struct deadlines *d, struct deadline *e, int64_t at_ms, int64_t now_ms)
{
    deadline_drop(d, e);
    if (d->count++ == 0) {
        d->slot = now_ms / DEADLINE_SLOT_MS;
    }
    /* The slot that is being emptied takes nothing new: a look would never end. */
    int64_t first = d->slot + 1, last = d->slot + DEADLINE_SLOTS - 1;
    int64_t slot = at_ms / DEADLINE_SLOT_MS + 1;
    slot = slot < first ? first : slot > last ? last : slot;
    struct deadline *head = &d->slots[slot % DEADLINE_SLOTS];
    e->at_ms = slot * DEADLINE_SLOT_MS;
    e->prev = head->prev;
    e->next = head;
    e->prev->next = e;
    head->prev = e;
}

void deadline_drop(struct deadlines *d, struct deadline *e)
{
    if (e->next != nullptr) {
        e->prev->next = e->next;
        e->next->prev = e->prev;
        *e = (struct deadline){};
        d->count--;
    }
}

struct deadline *deadlines_take(struct deadlines *d, int64_t now_ms)
{
    int64_t now = now_ms / DEADLINE_SLOT_MS;
    for (unsigned i = 0; d->slot <= now && i < DEADLINE_SLOTS; d->slot++, i++) {
        struct deadline *head = &d->slots[d->slot % DEADLINE_SLOTS];
        if (head->next != head) {
            struct deadline *e = head->next;
            deadline_drop(d, e);
            return e;
        }
    }
    if (d->slot <= now) { /* All are empty. */
        d->slot = now + 1;
    }
    return nullptr;
}

int64_t deadlines_next(const struct deadlines *d)
{
    for (int64_t slot = d->slot; d->count > 0 && slot < d->slot + DEADLINE_SLOTS; slot++) {
        const struct deadline *head = &d->slots[slot % DEADLINE_SLOTS];
        if (head->next != head) {
            return slot * DEADLINE_SLOT_MS;
        }
    }
    return INT64_MAX;
}
