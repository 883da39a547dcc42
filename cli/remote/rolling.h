/* The rolling loop: takes hosts or nodes through a table of steps, one batch at a time. The members
 * of a batch advance independently. After a failure the rest of that batch finishes, and no other
 * batch begins. Progress and failures go to standard error.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_ROLLING_H
#define CLI_REMOTE_ROLLING_H

#include "cli/client/client.h"
#include "cli/common/child.h"

enum { ROLLING_BATCH_MAX = 256 }; /* each member may hold a process and two files */

enum step_result { STEP_WAIT, STEP_DONE, STEP_FAILED, STEP_SKIP_REST };
enum rolling_state {
    ROLLING_NOT_BEGUN,
    ROLLING_ACTIVE,
    ROLLING_DONE,
    ROLLING_FAILED,
    ROLLING_SKIPPED
};

/* The first member of the caller's struct for a host or a node. */
struct rolling_item {
    const char *name;
    enum rolling_state state;
    struct errmsg why; /* set by a step: what it waits for, why it failed or skips */
    struct child child;
    bool started; /* for the step's own use; false at the beginning of each step */
    size_t step;
    uint64_t since_ms, told_ms;
};

/* run is called again and again while it returns STEP_WAIT, until the limit fails the step. */
struct rolling_step {
    enum step_result (*run)(void *data, struct rolling_item *item);
    uint64_t limit_ms;
};
constexpr uint64_t STEP_TIMEOUT = 0; /* limit_ms: the loop's timeout_ms */
constexpr uint64_t STEP_NO_LIMIT = UINT64_MAX;

struct rolling {
    const struct rolling_step *steps; /* up to a NULL run */
    void *data;
    uint64_t timeout_ms;
    struct client *client; /* served during pauses; may be NULL */
    bool keep_going;       /* a failure does not stop later batches */
    size_t batch;          /* the size of a batch */
    /* Instead of batch: how many of the next items may begin. 0 stops the loop as failed. */
    size_t (*admit)(void *data, struct rolling_item *const *next, size_t count);
};

/* True when no item failed. Each item's state says what became of it. */
bool rolling_run(const struct rolling *r, struct rolling_item *const *items, size_t count);

/* "N" or "N%" of count, at least 1 and at most ROLLING_BATCH_MAX. INVALID names the option. */
struct status rolling_share_parse(const char *option, const char *text, size_t count, size_t *out,
                                  struct errmsg *msg);

/* Whether the reason of a step that waits is about to be printed, so that a question pays off. */
bool rolling_tells_soon(const struct rolling_item *item);

/* Prints "NAME: TEXT" as a line of progress. */
void rolling_say(const char *name, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sets the item's why, and returns the result. */
enum step_result step_because(struct rolling_item *item, enum step_result result,
                              const char *format, ...) __attribute__((format(printf, 3, 4)));
/* STEP_DONE or STEP_FAILED. */
enum step_result step_of(struct status s);
uint64_t rolling_now_ms(void);

#endif
