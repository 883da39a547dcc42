/* The audit log's tables in memory: counts, which become a record each minute, and what each holder
 * has of them and of the queue. A holder is a person, or a namespace with all its API tokens. Only
 * audit.c includes this. */
#ifndef SCHEDULER_CORE_ACCESS_AUDIT_COUNTS_H
#define SCHEDULER_CORE_ACCESS_AUDIT_COUNTS_H

#include "common/audit/audit_line.h"
#include "common/hash.h"
#include "scheduler/core/access/audit.h"

/* Exists while it has a sum or an item. */
struct audit_holder {
    uint32_t sums, items;
    UT_hash_handle hh;
    char name[AUDIT_TEXT_BYTES_MAX + 1];
};

/* key: the code in one byte, then who, action, object and detail, each with its NUL. */
struct audit_sum {
    uint64_t count;
    uint32_t objects;            /* of a sum with the object "*": how many have sums of their own */
    struct audit_holder *holder; /* NULL: none */
    UT_hash_handle hh;
    char key[];
};

/* Copies at most AUDIT_TEXT_BYTES_MAX bytes and a NUL; returns where the next text goes. */
char *audit_text_put(char *at, const char *text);

/* Finds or creates the holder of that `who`; NULL: out of memory. Follow with audit_holder_tidy. */
struct audit_holder *audit_holder_get(struct core *c, const char *who);
/* Frees the holder if it has nothing. h may be NULL. */
void audit_holder_tidy(struct audit *a, struct audit_holder *h);

/* Adds the entry's count to its sum. Beyond the limits, objects and then users are counted
 * together as "*". */
void audit_sum_add(struct core *c, const struct audit_entry *e);
/* The sum as an entry that borrows from it and from `detail`, where the start of the count is
 * written. */
struct audit_entry audit_sum_entry(const struct audit *a, const struct audit_sum *s,
                                   uint64_t now_ms, char detail[AUDIT_TEXT_BYTES_MAX + 1]);
void audit_sum_remove(struct audit *a, struct audit_sum *s);

/* Notes that the entry is about to be recorded. True: AUDIT_REPEATS_MAX equal entries were since
 * audit_repeats_clear, so a count is enough. */
bool audit_repeats(struct audit *a, const struct audit_entry *e);
void audit_repeats_clear(struct audit *a);

#endif
