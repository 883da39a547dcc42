/* Retention on a node (docs/concepts/retention.md): erases old lines of logs every step of the
 * sweep, keeps the leader's markers as logs, and answers its surveys.
 *
 *     a tick or a retention_check -> what is due, on a thread -> a retention_report, if asked for
 *
 * Of the checks that come while the thread works, the last is answered. Until a leader has named
 * the limit, the longest counts.
 *
 * Thread: the loop's. */
#ifndef AGENT_SWEEPER_H
#define AGENT_SWEEPER_H

#include "agent/core/agent_core.h"

#include <uv.h>

struct sweeper;

/* Everything is borrowed. */
struct sweeper_config {
    uv_loop_t *loop;
    const char *folder; /* the agent's */
    uint64_t logs_keep_ms;
    const struct agent_core *core;
    void *data;
    bool (*send)(void *data, uint64_t peer, const struct message *m);
};

/* NOMEM. */
struct status sweeper_open(struct sweeper **out, const struct sweeper_config *config);
/* Sends nothing from here on. Calls closed once it is freed, perhaps from inside. */
void sweeper_close(struct sweeper *s, void (*closed)(void *data), void *data);
/* Takes retention_ms of the leader's `lead`. */
void sweeper_limit(struct sweeper *s, uint64_t retention_ms);
/* Deletes the logs of a deleted namespace. */
void sweeper_delete_logs(struct sweeper *s, const struct logs_delete *order);
/* Takes a retention_check of the leader. */
void sweeper_check(struct sweeper *s, uint64_t peer, const struct retention_check *check);
/* Call it about once a second. */
void sweeper_tick(struct sweeper *s);

#endif
