/* What the leader has decided lately, for `skep why`. */
#ifndef SCHEDULER_CORE_DECISIONS_H
#define SCHEDULER_CORE_DECISIONS_H

#include "scheduler/core/parts.h"

struct decision {
    uint64_t unix_ms;                 /* of the last time that it happened */
    uint64_t first_ms;                /* of the first */
    uint64_t times;                   /* how often it happened */
    uint64_t order;                   /* the last event has the highest */
    char subject[NAME_BYTES_MAX + 1]; /* function or node name, or an id */
    char text[REASON_BYTES_MAX];
    char function[NAME_BYTES_MAX + 1]; /* whose readers may see it; empty: those of the cluster */
    bool quotes;
};

struct decisions {
    struct decision entries[CORE_DECISIONS_MAX];
    uint32_t hashes[CORE_DECISIONS_MAX]; /* of each entry's text */
    uint64_t count, order;
};

struct decision_subject {
    const char *function;
    const char *subject; /* NULL: the function */
    bool quotes;         /* behind the first ": " stand the function's own words, as in its log */
};
#define ABOUT(...) ((struct decision_subject){__VA_ARGS__})

/* An event of a function, which must name no function of another namespace. */
void decisions_of(struct core *c, struct core_time now, struct decision_subject about,
                  const char *format, ...) __attribute__((format(printf, 4, 5)));
/* What an event of the function calls the other one. */
const char *decisions_other(const char *function, const char *other);
/* Of a namespace that is deleted: whoever gets its name next reads none of its events. */
void decisions_forget(struct core *c, const char *space);
/* An event of a node or of the cluster. An event that repeats is one entry, which counts. */
void decisions_add(struct core *c, struct core_time now, const char *subject, const char *format,
                   ...) __attribute__((format(printf, 4, 5)));

#endif
