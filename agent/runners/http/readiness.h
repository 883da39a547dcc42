/* Finds out whether the function's server is ready, by the test that web.ready selects.
 *
 *     readiness_init -> (readiness_probe, readiness_pause)* until it returns true
 *
 * Thread: the runner's only one. A probe blocks. */
#ifndef AGENT_RUNNERS_HTTP_READINESS_H
#define AGENT_RUNNERS_HTTP_READINESS_H

#include "agent/runners/http/backend.h"

/* The agent masks secrets in a text of this size as in one that was cut. */
enum { READINESS_TEXT_BYTES_MAX = 4096 };

struct readiness_events {
    void *data;
    /* Why the server is not ready. Called when the text changes, and also during a probe. */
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
    bool listened; /* The server has accepted a connection. */
    uint64_t begun_ms;
    uint64_t response_ms; /* how long the next request waits for a response */
    char why[READINESS_TEXT_BYTES_MAX + 1];
};

/* test: the value of web.ready, which is borrowed; NULL means "port". for_snapshot: a successful
 * probe also waits for the server to close the connection, which a snapshot cannot hold. */
void readiness_init(struct readiness *r, struct backend *b, const char *test, bool for_snapshot,
                    struct readiness_events events);
/* Makes one attempt, on a connection of its own. True: the server is ready. */
bool readiness_probe(struct readiness *r);
uint64_t readiness_waited_ms(const struct readiness *r);
void readiness_pause(const struct readiness *r);

#endif
