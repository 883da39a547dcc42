/* Asks the leader which code, images and caches a revision still names, and deletes the others.
 * Only an answer deletes an item, so a node without a leader keeps its data.
 *
 * Thread: the loop's. */
#ifndef AGENT_DISK_DISK_OWNERS_H
#define AGENT_DISK_DISK_OWNERS_H

#include "agent/disk/disk_budget.h"

enum { DISK_OWNERS_ASK_MS = 10 * 1000 };

/* Begins as all zeros. */
struct disk_owners {
    uint64_t due_ms;
    size_t next; /* Where the next question begins, if the items do not fit into one question. */
};

/* Writes the question for a heartbeat, and returns its length, which is 0 unless a question is due.
 * The texts are valid until a store changes. now_ms is monotonic. */
size_t disk_owners_ask(struct disk_owners *o, const struct disk_budget *b, uint64_t now_ms,
                       struct stored_item out[STORED_ITEMS_MAX]);
/* Applies the leader's answer. */
void disk_owners_apply(struct disk_budget *b, const struct stored_owners *answer, uint64_t unix_ms);

#endif
