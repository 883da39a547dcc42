#include "scheduler/core/base/wheel.h"

#include "common/check.h"

static void append(struct wheel_entry *head, struct wheel_entry *e)
{
    e->next = head;
    e->prev = head->prev;
    head->prev->next = e;
    head->prev = e;
}

void wheel_init(struct wheel *w, uint64_t now_us)
{
    for (int i = 0; i < WHEEL_SLOTS; i++) {
        w->slots[i] = (struct wheel_entry){&w->slots[i], &w->slots[i], 0};
    }
    w->expired = (struct wheel_entry){&w->expired, &w->expired, 0};
    w->slot = now_us / WHEEL_SLOT_US;
}

void wheel_add(struct wheel *w, struct wheel_entry *e, uint64_t deadline_us)
{
    CHECK(e->next == nullptr);
    /* A deadline in the past goes where the next look is. Rounding up: an entry is never seen too
     * early. */
    uint64_t slot = deadline_us / WHEEL_SLOT_US + 1;
    if (slot < w->slot) {
        slot = w->slot;
    }
    e->deadline_us = deadline_us;
    append(&w->slots[slot % WHEEL_SLOTS], e);
}

void wheel_remove(struct wheel_entry *e)
{
    if (e->next == nullptr) {
        return;
    }
    e->prev->next = e->next;
    e->next->prev = e->prev;
    e->next = nullptr;
    e->prev = nullptr;
}

/* Moves the slot's entries whose deadline has passed into the ring `due`. */
static void slot_collect(struct wheel *w, uint64_t slot, uint64_t now_us, struct wheel_entry *due)
{
    struct wheel_entry *head = &w->slots[slot % WHEEL_SLOTS];
    for (struct wheel_entry *e = head->next, *next; e != head; e = next) {
        next = e->next;
        if (e->deadline_us <= now_us) {
            wheel_remove(e);
            append(due, e);
        }
    }
}

/* A slot is scanned once for all its expired entries, since it also holds later deadlines. */
struct wheel_entry *wheel_expired(struct wheel *w, uint64_t now_us)
{
    uint64_t last = now_us / WHEEL_SLOT_US;
    if (last > w->slot + WHEEL_SLOTS) {
        w->slot = last - WHEEL_SLOTS; /* After a long pause one round sees every slot. */
    }
    while (w->expired.next == &w->expired && w->slot <= last) {
        slot_collect(w, w->slot, now_us, &w->expired);
        if (w->slot == last) {
            break; /* This slot fills on while its time lasts. */
        }
        w->slot++;
    }
    return wheel_next(&w->expired);
}

void wheel_advance(struct wheel *w, struct wheel_entry *e, uint64_t deadline_us)
{
    if (e->next == nullptr || deadline_us < e->deadline_us) {
        wheel_remove(e);
        wheel_add(w, e, deadline_us);
    }
}

void wheel_collect(struct wheel *w, uint64_t now_us, struct wheel_entry *due)
{
    *due = (struct wheel_entry){due, due, 0};
    uint64_t last = now_us / WHEEL_SLOT_US + 1; /* What has just passed was rounded up. */
    uint64_t first = last >= w->slot + WHEEL_SLOTS ? last - WHEEL_SLOTS + 1 : w->slot;
    for (uint64_t slot = first; slot <= last; slot++) {
        slot_collect(w, slot, now_us, due);
        w->slot = slot;
    }
}

struct wheel_entry *wheel_next(struct wheel_entry *due)
{
    struct wheel_entry *e = due->next;
    if (e == due) {
        return nullptr;
    }
    wheel_remove(e);
    return e;
}
