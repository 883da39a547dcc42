/* Finds out whether the function's server is ready, by the test that web.ready selects, and
 * whether it stays so.
 *
 *     readiness_init -> (readiness_probe, readiness_pause)* until it returns true
 *                    -> after a restore: readiness_restart, and the same again
 *                    -> readiness_watch -> readiness_recheck at each due_ms
 *
 * Thread: the runner's only one. A probe blocks. */
#ifndef AGENT_RUNNERS_HTTP_READINESS_H
#define AGENT_RUNNERS_HTTP_READINESS_H

#include "agent/runners/http/backend.h"

/* The agent masks secrets in a text of this size as in one that was cut. */
enum { READINESS_TEXT_BYTES_MAX = 4096 };

struct readiness_events {
    void *data;
    /* Why the server is not ready. Called when the text changes, and also during a probe. May be
     * NULL. */
    void (*not_ready)(void *data, const char *why);
    /* Asked while a probe waits. True ends the probe. */
    bool (*is_over)(void *data);
    /* Waits for at most so long, or until fd is readable; fd may be -1. It may return earlier. */
    void (*wait)(void *data, int fd, int ms);
};

struct readiness {
    struct backend *backend;
    struct readiness_events events;
    const char *path; /* NULL: a connection is enough */
    bool needs_success;
    bool for_snapshot;
    bool listened;              /* The server has accepted a connection. */
    struct listeners elsewhere; /* The owner keeps this current until then. */
    uint64_t begun_ms;
    uint64_t passed_ms;   /* how long the last successful probe took */
    uint64_t response_ms; /* how long the next request waits for a response */
    unsigned status;      /* of the last probe's response; 0: it had none */
    uint64_t interval_ms; /* between the probes after readiness; 0: there are none */
    uint64_t due_ms;      /* of the next of those */
    /* The owner keeps this current: until when a request is, or was, within its timeout. */
    uint64_t busy_ms;
    unsigned failures; /* in a row, after readiness */
    unsigned failure;  /* the last of those, as in common/runner/probe_result.h */
    char why[READINESS_TEXT_BYTES_MAX + 1];
};

/* test: the value of web.ready, which is borrowed; NULL means "port". for_snapshot: a successful
 * probe also waits for the server to close the connection, which a snapshot cannot hold. */
void readiness_init(struct readiness *r, struct backend *b, const char *test, bool for_snapshot,
                    struct readiness_events events);
/* Begins the wait again, for a server that was restored from a snapshot. */
void readiness_restart(struct readiness *r);
/* Makes one attempt, on a connection of its own. True: the server is ready. */
bool readiness_probe(struct readiness *r);
uint64_t readiness_waited_ms(const struct readiness *r);
void readiness_pause(const struct readiness *r);
void readiness_sleep(const struct readiness *r, uint64_t ms);
/* Reports another reason for which the server is not ready, as a probe would. */
void readiness_note(struct readiness *r, const char *why);

/* Begins the probes after readiness, if web.ready is a path and interval_ms is not 0. */
void readiness_watch(struct readiness *r, uint64_t interval_ms, struct readiness_events events);
/* Makes such a probe. Returns what the agent must hear (common/runner/probe_result.h), or 0. */
unsigned readiness_recheck(struct readiness *r);

#endif
