/* The logs that pools' machines have handed over (proto/stored_log.h), in a scheduler's memory.
 *
 * The bounds work as on a node. A function over its count loses its oldest log. In a namespace
 * over its bytes, the function with the most bytes does, and in a full store the namespace with the
 * most bytes does. Lines expire one by one, by the time at which they were printed. Pure.
 *
 * Thread: the owner's. Out of memory ends the process. */
#ifndef SCHEDULER_CORE_STATS_LOG_STORE_H
#define SCHEDULER_CORE_STATS_LOG_STORE_H

#include "common/hash.h"
#include "common/ids.h"
#include "proto/stored_log.h"

enum {
    LOG_STORE_FUNCTION_LOGS_MAX = 128,
    LOG_STORE_BYTES_MAX = 256 << 20, /* A namespace gets half of a store's bytes. */
    /* What a smaller log counts as. This bounds the number of logs, and of their files. */
    LOG_STORE_LOG_BYTES_MIN = 16 << 10,
};

struct log_entry {
    /* Its first mark is at its offset, marks and their times rise, and attempts are within it. */
    struct stored_log log;
    struct name node;
    uint64_t serial;   /* rises with each log that is put */
    uint64_t saved_as; /* for the owner; 0 after each change */
    struct log_function *function;
    struct log_entry *prev, *next; /* of the function, by the time of their last lines */
    UT_hash_handle hh;             /* in the order of the serials */
};

struct log_function {
    struct name name;
    struct log_namespace *space;
    struct log_entry *entries;
    uint64_t count, bytes;
    uint64_t evicted_ms; /* the time of the last line that the bounds have removed; or 0 */
    UT_hash_handle hh;
};

struct log_namespace {
    struct name name;
    struct log_function *functions;
    uint64_t bytes;
    UT_hash_handle hh;
};

/* With bytes_max, and zeros otherwise, it is empty. */
struct log_store {
    uint64_t bytes_max, bytes;
    uint64_t serial; /* of the last log */
    struct log_entry *entries;
    struct log_namespace *spaces;
    struct buffer removed; /* the IDs of the logs that are gone; the owner empties it */
};

void log_store_close(struct log_store *s);

/* Copies the log. Times after now_ms count as now_ms. It replaces a log of its instance that has
 * the same origin and ends earlier; CONFLICT if there is any other. INVALID. */
struct status log_store_put(struct log_store *s, const struct stored_log *log, uint64_t now_ms);
/* These borrow until the store changes. NULL: there is none. */
struct log_entry *log_store_find(const struct log_store *s, struct id128 instance);
const struct log_function *log_store_find_function(const struct log_store *s, const char *name);
/* The first entry after that serial; `hh.next` leads to the others. */
const struct log_entry *log_store_find_after(const struct log_store *s, uint64_t serial);

void log_store_remove(struct log_store *s, struct log_entry *e);
/* Erases the lines from before that time, and removes a log that has no others. */
void log_store_trim(struct log_store *s, struct log_entry *e, uint64_t before_ms);

static inline uint64_t log_entry_first_ms(const struct log_entry *e)
{
    return e->log.marks[0].time_ms;
}

static inline uint64_t log_entry_last_ms(const struct log_entry *e)
{
    return e->log.marks[e->log.marks_count - 1].time_ms;
}

#endif
