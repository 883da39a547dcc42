/* The state of frozen processes as a file: made row by row, and checked before anybody believes it.
 * layout.h says how it looks.
 *
 * Thread: any; there is no shared state. */
#ifndef AGENT_SNAPSHOT_FORMAT_STATE_H
#define AGENT_SNAPSHOT_FORMAT_STATE_H

#include "agent/snapshot/format/layout.h"
#include "common/buffer.h"

/* The size of this kernel's pages, which is also that of a snapshot's. */
uint64_t snapshot_page_bytes(void);

/* Checks everything that skep-restore relies on: sizes, bounds, order, overlaps, kinds, and that
 * addresses are a process's own and outside skep-restore's window. The bytes must lie at an address
 * that is a multiple of 8. What holds afterwards cannot lead skep-restore out of the state or the
 * memory; that the registers make sense only the frozen program could say. CORRUPT with a message;
 * UNSUPPORTED for another version. */
struct status snapshot_state_check(struct bytes state, struct errmsg *msg);

/* Whether the ranges ascend without touching, inside a memory of that size. */
bool snapshot_ranges_ascend(const struct snapshot_range *ranges, size_t count,
                            uint64_t memory_bytes);

/* Facts of a state, for people. */
struct snapshot_summary {
    size_t processes;
    size_t threads;
    size_t maps;
    size_t descriptors;
    uint64_t mapped_bytes; /* all maps together */
    size_t ranges;         /* of the working set */
    uint64_t memory_bytes; /* size of the memory, holes included */
};

/* Sums up a state that snapshot_state_check has accepted. */
struct snapshot_summary snapshot_state_summary(struct bytes state);

/* One process's part in the making: the caller fills header's fields but for sizes and sections.
 * All zeros is an empty one. */
struct snapshot_draft {
    struct snapshot_header header;
    struct buffer sections[SNAPSHOT_SECTIONS_COUNT_];
};

void snapshot_draft_close(struct snapshot_draft *d);

/* Appends one row (or, for sections of bytes, any number of them). NOMEM. */
struct status snapshot_draft_add(struct snapshot_draft *d, enum snapshot_section_kind section,
                                 const void *row, size_t size);

/* Appends a string and says where it is. NOMEM. */
struct status snapshot_draft_text(struct snapshot_draft *d, const char *text, uint32_t *offset);

/* Appends the part to out, which holds the parts before it. NOMEM; LIMIT when all of it is over
 * SNAPSHOT_STATE_BYTES_MAX. */
struct status snapshot_draft_encode(struct snapshot_draft *d, struct buffer *out,
                                    struct errmsg *msg);

/* Appends to out (empty) a checked state with another working set: the pages of the memory that
 * process 1 is to have of its own from the start. They ascend, do not touch, and are
 * SNAPSHOT_RANGES_MAX at most. NOMEM, LIMIT. */
struct status snapshot_state_set_ranges(struct bytes state, const struct snapshot_range *ranges,
                                        size_t count, struct buffer *out, struct errmsg *msg);

#endif
