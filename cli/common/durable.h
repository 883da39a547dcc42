/* What the verbs of durable work share.
 *
 * Thread: one. */
#ifndef CLI_COMMON_DURABLE_H
#define CLI_COMMON_DURABLE_H

#include "cli/common/cli.h"
#include "cli/common/id_lookup.h"

enum {
    IDS_MAX = 1000000,       /* read from standard input, or waited for after a batch */
    OUTCOME_WAIT_MS = 20000, /* of one question; asked again */
};
/* longer than any outcome is kept */
constexpr uint64_t WAIT_MS_ALWAYS = UINT64_C(8) * 24 * 3600 * 1000;

/* Ids in the order they came in. */
struct id_list {
    struct id128 *items;
    size_t count, capacity;
};
/* LIMIT beyond IDS_MAX, NOMEM. */
struct status id_list_put(struct id_list *l, struct id128 id);
void id_list_close(struct id_list *l);

struct status idempotency_key_make(char out[SPAWN_KEY_BYTES_MAX + 1], struct errmsg *msg);

/* Prints the outcome of one invocation, waiting for its end up to wait_ms (0: not at all; at most
 * WAIT_MS_ALWAYS). *told: an outcome came, be it a failure; otherwise the question failed.
 * releases: a full store may evict the output once it is printed. */
int outcome_print(struct cli *cli, struct client *c, struct id128 id, uint64_t wait_ms,
                  bool releases, bool *told);
/* The same for many, one a line, in their order. Fails when any failed. When nobody answers any
 * more, the rest is not asked for and *told is false. */
int outcomes_print(struct cli *cli, struct client *c, const struct id_list *ids, uint64_t wait_ms,
                   bool *told);

/* Appends the invocations that stdin names, one a line. A failure is printed and *code set. */
bool ids_read(struct cli *cli, struct client *c, struct id_list *out, int *code);

/* How far a batch is, on a terminal, over and over on one line; all 0: not known how many. */
struct progress {
    uint64_t shown_us;
    bool shown;
};
void progress_show(struct progress *p, uint64_t done, uint64_t all, const char *what);
void progress_end(struct progress *p);

#endif
