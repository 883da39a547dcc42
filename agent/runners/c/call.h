/* The state of an invocation in progress, inside libskep_runner.
 *
 * Thread: the one that runs the handler; call_notify the receiving one. */
#ifndef AGENT_RUNNERS_C_CALL_H
#define AGENT_RUNNERS_C_CALL_H

#include "agent/runners/c/skep_runner.h"
#include "agent/runners/channel.h"
#include "agent/runners/part_transfer.h"
#include "common/runner/runner_frames.h"

#include <pthread.h>
#include <stdatomic.h>

/* Buffers above this are not kept from one invocation to the next. */
enum { CALL_KEPT_BYTES_MAX = 256 << 10 };

struct skep_call_state {
    struct buffer output;
    enum status_code output_error; /* why output was lost */
    char *error;                   /* SKEP_ERROR_BYTES_MAX bytes */
    size_t error_size;
    uint64_t deadline_ms; /* of clock_ms; UINT64_MAX: none */
    char invocation[ID_STRING_BYTES];
    char traceparent[TRACE_PARENT_BYTES + 1], tracestate[TRACE_STATE_BYTES_MAX + 1];
    atomic_bool canceled;
    bool final;              /* the failure is */
    bool takes_items;        /* the caller does */
    size_t overflowed_bytes; /* of a large output, sent as items */
    bool reads;              /* SKEP_RUNNER_READS */
    struct buffer part;      /* of a large input */
    size_t part_read, input_read;
    struct channel *channel;
    pthread_mutex_t *send_lock; /* NULL: the handler runs on the receiving thread */
    pthread_mutex_t lock;       /* of all below, and of reading ahead in the channel */
    pthread_cond_t news;
    struct item_flow flow;
    struct part_transfer parts;
    bool unread; /* no credit can arrive any more */
};

/* Allocates the state. False when out of memory. */
bool call_state_open(struct skep_call_state *s, struct channel *channel,
                     pthread_mutex_t *send_lock);
void call_state_close(struct skep_call_state *s);

/* Milliseconds of the monotonic clock. */
uint64_t clock_ms(void);

/* Empties the call's state for an invocation, whose input is at `input` until it has ended. */
void call_begin(struct skep_call *call, const struct runner_frame *invoke, const uint8_t *input);

/* Runs the handler, or not when the deadline has passed or the caller has canceled; returns the
 * RESULT to send, which borrows from the state. */
struct runner_frame call_run(struct skep_call *call, skep_handler *handler);

/* Drops the output, so that the invocation fails with that code. Returns -1. */
int call_output_failed(struct skep_call_state *s, enum status_code code);
/* Tells a handler on another thread what has arrived for it. */
void call_notify(struct skep_call_state *s, struct channel_news news);

/* flush.c */
/* CANCELED or TIMEOUT once nobody wants the output; else OK. */
enum status_code call_over_code(const struct skep_call *call);
/* Under the lock. Waits for news, for at most that long. */
void call_wait(struct skep_call *call, uint64_t ms_max);
/* False: the agent is gone. */
bool call_send(struct skep_call_state *s, const struct runner_frame *frame);

/* parts.c */
/* Passes an ANSWER to a handler on another thread. False: it is not for that handler. */
bool call_answer(struct skep_call_state *s, const struct runner_frame *answer);
/* Reads a large input into `whole`, which becomes call->input. False: the invocation fails. */
bool call_input_load(struct skep_call *call, uint8_t *whole);
/* skep_write for an output that exceeds one frame. */
int call_write_large(struct skep_call *call, const uint8_t *data, size_t size);
/* Sends the parts that are full; whole: all parts, and waits until they are stored. */
bool call_output_put(struct skep_call *call, bool whole);

/* A RESULT that is an error with this text. */
struct runner_frame call_refuse(uint64_t id, enum status_code code, const char *text);

#endif
