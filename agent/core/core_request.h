/* An open request of an instance, which core_requests.c and core_request_streams.c share.
 *
 * Thread: the owner's. */
#ifndef AGENT_CORE_CORE_REQUEST_H
#define AGENT_CORE_CORE_REQUEST_H

#include "agent/core/core_internal.h"

struct instance_asker {
    struct core_instance *instance;
    struct core_attempt *parent; /* NULL: none */
};

struct core_request {
    uint64_t number; /* of the message */
    uint64_t id;     /* the runner's */
    uint64_t peer;   /* a scheduler, or for a call also a gateway */
    uint64_t told;   /* a later leader that knows of this wait; 0: none */
    bool call;
    bool takes_parts; /* of a result that is not to be small */
    bool waits;       /* its parent does, for a child to finish */
    bool streams;
    bool takes_failure_output;
    struct instance_asker asker;
    struct id128 invocation; /* of the call; zero until it has sent items or credit */
    struct item_flow output, input;
    struct stream_window output_window, input_window;
    struct core_request *prev, *next; /* of the asker */
    UT_hash_handle hh;
};

/* core_request_streams.c. The first two return why the call must be given up; NULL: it goes on. */
/* Passes the callee's items or credit to the runner. */
const char *core_request_stream_receive(struct agent_core *c, uint64_t now_us,
                                        struct core_request *r, const struct message *m);
/* Passes the runner's item or credit to the callee. */
const char *core_request_stream_send(struct agent_core *c, uint64_t now_us, struct core_request *r,
                                     const struct runner_ask *ask);
void core_request_stream_close(struct core_request *r);

#endif
