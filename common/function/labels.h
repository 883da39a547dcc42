/* Node labels: what agent.yaml sets and the placement keys of a manifest ask for.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_FUNCTION_LABELS_H
#define COMMON_FUNCTION_LABELS_H

#include "common/ids.h"
#include "common/status.h"

#include <stddef.h>

struct text_pair {
    char *key;
    char *value;
};

/* Adds a copy of the pair, keeping the list sorted by key. EXISTS for a key that is there, NOMEM;
 * unchanged then. */
struct status text_pairs_put(struct text_pair **pairs, size_t *count, const char *key,
                             const char *value);
void text_pairs_close(struct text_pair *pairs, size_t count);

/* The key is a name, the value [A-Za-z0-9._-]{1,63}. INVALID or LIMIT with a message. */
struct status label_check(const char *key, const char *value, struct errmsg *msg);

struct label_change {
    struct name key;
    const char *value; /* borrowed; empty: the label is removed */
};
/* Reads KEY=VALUE, or KEY- or KEY= for a removal. As label_check. */
struct status label_change_parse(const char *text, struct label_change *out, struct errmsg *msg);

#endif
