/* Finds a literal text in logs, ignoring the case of Latin, Greek and Cyrillic letters.
 *
 * The reader decides which lines match. An agent only skips lines that cannot match, 64 KiB per
 * read, so that a search neither holds up its loop nor sends whole logs through the leader.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_LOG_SEARCH_H
#define PROTO_LOG_SEARCH_H

#include "common/buffer.h"

enum { LOG_SEARCH_BYTES_MAX = 200 };

/* All zeros matches everything. */
struct log_search {
    uint8_t folded[LOG_SEARCH_BYTES_MAX];
    size_t size;
};

/* text may be NULL. INVALID if it is too long or has a line break. */
struct status log_search_parse(const char *text, struct log_search *out, struct errmsg *msg);
bool log_search_matches(const struct log_search *s, struct bytes line);
/* The size of the whole lines at the beginning of the text that do not match. */
size_t log_search_skip(const struct log_search *s, struct bytes text);

/* The last matches of a search, in the form in which the reader will write them. Nobody else knows
 * which lines match, so a search with a number of lines reads everything. */
struct log_matches {
    size_t count_max, bytes_max; /* set by the reader; the rest begins as zeros */
    size_t count, first;         /* first: where the oldest begins */
    bool cut;                    /* one was dropped for bytes_max */
    struct buffer blobs;
};

/* Copies the match, and drops the oldest beyond the limits. NOMEM. */
struct status log_matches_add(struct log_matches *m, struct bytes match);
/* Removes the oldest, which is borrowed until the next add. False: there is none. */
bool log_matches_take(struct log_matches *m, struct bytes *out);

#endif
