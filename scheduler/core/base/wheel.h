/* Deadlines of many calls, instances or nodes: a hashed timing wheel (Varghese and Lauck, SOSP
 * 1987, scheme 6). Insert and remove are O(1).
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_CORE_BASE_WHEEL_H
#define SCHEDULER_CORE_BASE_WHEEL_H

#include <stddef.h>
#include <stdint.h>

enum { WHEEL_SLOTS = 1024, WHEEL_SLOT_US = 8192 };

/* Embedded in the object that has the deadline. All zeros: in no wheel. */
struct wheel_entry {
    struct wheel_entry *prev, *next;
    uint64_t deadline_us;
};

struct wheel {
    struct wheel_entry slots[WHEEL_SLOTS]; /* ring heads */
    struct wheel_entry expired; /* ring head: found by wheel_expired, and not yet taken */
    uint64_t slot;              /* the next one to check, in units of WHEEL_SLOT_US since time 0 */
};

void wheel_init(struct wheel *w, uint64_t now_us);
/* Adds e, which is in no wheel. */
void wheel_add(struct wheel *w, struct wheel_entry *e, uint64_t deadline_us);
/* Removes e, if it is in a wheel. */
void wheel_remove(struct wheel_entry *e);
/* Takes out one entry whose deadline has passed, or NULL. A deadline is seen at most WHEEL_SLOT_US
 * late. */
struct wheel_entry *wheel_expired(struct wheel *w, uint64_t now_us);

/* Adds e, or moves it where its deadline is later than this one. */
void wheel_advance(struct wheel *w, struct wheel_entry *e, uint64_t deadline_us);
/* Moves all entries whose deadline has passed, none of them late, into the ring that *due is the
 * head of. wheel_remove and wheel_advance work on them there. */
void wheel_collect(struct wheel *w, uint64_t now_us, struct wheel_entry *due);
/* Takes the first entry out of such a ring; NULL: it is empty. */
struct wheel_entry *wheel_next(struct wheel_entry *due);

#define WHEEL_OWNER(e, type, member) ((type *)(void *)((char *)(e) - offsetof(type, member)))

#endif
