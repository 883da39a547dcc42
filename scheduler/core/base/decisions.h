/* What the leader has decided lately, for `skep why`. Soft state.
 *
 * Each function has its own list of the last CORE_DECISIONS_MAX decisions, and so has the cluster.
 * When the functions' lists have DECISIONS_TOTAL_MAX entries together, the longest list of the
 * namespace with the most entries loses its oldest entry. So a function or a namespace displaces
 * only its own entries, or those of a holder that has more.
 *
 * An entry may quote the function's own text. quotes.h says when that text is erased. */
#ifndef SCHEDULER_CORE_BASE_DECISIONS_H
#define SCHEDULER_CORE_BASE_DECISIONS_H

#include "scheduler/core/base/parts.h"

enum { DECISIONS_TOTAL_MAX = 16 * CORE_DECISIONS_MAX };

struct decision_group;

struct decision {
    uint64_t unix_ms;                 /* of the last time that it happened */
    uint64_t first_ms;                /* of the first */
    uint64_t times;                   /* how often it happened */
    uint64_t order;                   /* the last event has the highest */
    char subject[NAME_BYTES_MAX + 1]; /* function or node name, or an id */
    char text[REASON_BYTES_MAX];
    const char *function; /* whose readers may see it; empty: those of the cluster */
    bool quotes;
    uint64_t quoted_ms;      /* the cluster's time from which the quote's age counts */
    struct id128 invocation; /* whose error is quoted; zero: none */
    uint32_t hash;           /* of the subject and the text */
    struct decision *prev, *next;
    struct decision *quoting_prev, *quoting_next;
};

RB_HEAD(decision_ranks, decision_group);

/* The decisions of a function or of the cluster, or the sum of several groups. */
struct decision_group {
    char name[NAME_BYTES_MAX + 1];
    uint32_t count;
    uint64_t order; /* of the last entry that was added */
    bool deleted;   /* the function no longer exists */
    struct decision *entries;
    struct decision_group *parent;
    struct decision_group *children; /* by name */
    struct decision_ranks ranks;     /* the children by count */
    RB_ENTRY(decision_group) rank;
    UT_hash_handle hh;
};

/* All zeros: no decisions. */
struct decisions {
    struct decision_group cluster;
    struct decision_group namespaces; /* its children have the functions as children */
    struct decision *quoting;         /* the entries that quote, in the order of their next check */
    uint64_t order;
};

struct decision_subject {
    const char *function;
    const char *subject;   /* NULL: the function */
    bool quotes;           /* behind the first ": " stand the function's own words, as in its log */
    const struct job *job; /* whose error is quoted; NULL: none */
    uint64_t quoted_ms;    /* when the function wrote the quoted text; 0: now */
};
#define ABOUT(...) ((struct decision_subject){__VA_ARGS__})

void decisions_close(struct decisions *d);

/* An event of a function, which must name no function of another namespace. */
void decisions_of(struct core *c, struct core_time now, struct decision_subject about,
                  const char *format, ...) __attribute__((format(printf, 4, 5)));
/* What an event of the function calls the other one. */
const char *decisions_other(const char *function, const char *other);
/* An event of a node or of the cluster. An event that repeats is one entry, which counts. */
void decisions_add(struct core *c, struct core_time now, const char *subject, const char *format,
                   ...) __attribute__((format(printf, 4, 5)));

/* Follows a command that named the function. A deleted function keeps its decisions, without
 * quotes, until a new function takes the name. */
void decisions_follow(struct core *c, const char *function);
/* Forgets the decisions of a deleted namespace; NULL: of all namespaces. */
void decisions_forget(struct core *c, const char *space);
/* Checks the next `count` quotes, and erases those that have expired. */
void decisions_expire(struct core *c, struct core_time now, size_t count);

/* Whether the function, which may be deleted, has decisions. */
bool decisions_exist(const struct core *c, const char *function);
/* Visits the entries, in no order. An entry is borrowed until the decisions change. */
void decisions_each(const struct core *c, void (*fn)(void *data, const struct decision *e),
                    void *data);
/* Writes the entry's text, without a quote that has expired. */
void decision_text(const struct core *c, struct core_time now, const struct decision *e,
                   char out[REASON_BYTES_MAX]);
/* quoted_ms: the cluster's time from which the age counts. */
bool quote_has_expired(const struct core *c, struct core_time now, uint64_t quoted_ms);

#endif
