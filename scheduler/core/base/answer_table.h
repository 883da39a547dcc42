/* Records under construction: the answer to a question, row by row, field by field.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_BASE_ANSWER_TABLE_H
#define SCHEDULER_CORE_BASE_ANSWER_TABLE_H

#include "common/arena.h"
#include "proto/message.h"
#include "scheduler/core/core.h"

/* Values of pair.value_kind: how JSON writes the value. */
enum { VALUE_TEXT = 0, VALUE_NUMBER = 1, VALUE_BOOL = 2 };
/* Of a whole answer, which must fit in a link's frame. */
enum { TABLE_BYTES_MAX = 5 << 20 };

/* All zeros is an empty table; everything lies in the arena, which the owner closes. */
struct table {
    struct core_time now; /* of the question */
    struct arena arena;
    struct record *rows;
    size_t count, capacity;
    size_t fields_capacity; /* of the last row */
    size_t bytes;
    /* over TABLE_BYTES_MAX or out of memory: nothing more goes in, and the table must not be
     * sent */
    bool full;
    uint32_t page, pages; /* as in the question */
    bool row_begun;       /* and its first value is still to come */
    bool row_elsewhere;   /* on another page */
};

/* In how many pages a full table can be asked for; 0: in none. */
uint32_t table_pages(const struct table *t);

/* Begins a new row. Fields that are put after this call are the new row's;
 * values are copied, keys are borrowed. The first value says on which page the row is. */
void row_begin(struct table *t);
/* The same where many rows have the same first value: key chooses the page instead. */
void row_begin_by(struct table *t, const char *key);
void put(struct table *t, const char *key, uint32_t kind, const char *value);
void put_number(struct table *t, const char *key, uint64_t value);
void put_bool(struct table *t, const char *key, bool value);
void put_digest(struct table *t, const char *key, const struct digest *d);
void put_id(struct table *t, const char *key, struct id128 id, char prefix);

#endif
