/* The parts of one invocation's large input and output, as a runner asks for them and sends them
 * (common/runner/runner_ask.h). The agent repeats nothing, so requests are repeated from here.
 *
 * Pure: the runner sends what part_transfer_next gives, passes each ANSWER to part_transfer_answer,
 * and comes back at part_transfer_due_ms. At most one part is in flight in each direction.
 *
 * Thread: one at a time. */
#ifndef AGENT_RUNNERS_PART_TRANSFER_H
#define AGENT_RUNNERS_PART_TRANSFER_H

#include "common/runner/runner_frames.h"

enum {
    PART_TRANSFER_BYTES_MAX = 1 << 30,
    PART_TRANSFER_PATIENCE_MS = 60 * 1000, /* for an election, or for a limit that passes */
    PART_TRANSFER_CHECK_MS = 3000,
    PART_TRANSFER_TEXT_BYTES = 384,
};

/*     IDLE -> DUE -> SENT -> IDLE, or ARRIVED until the part of the input is taken
 *              ^------+ an error that passes */
enum part_request_state { PART_IDLE, PART_DUE, PART_SENT, PART_ARRIVED };

struct part_request {
    enum part_request_state state;
    uint64_t id;
    uint32_t number;    /* of the last part that was asked for or sent */
    struct buffer data; /* of the ASK; ARRIVED: the part */
    uint64_t due_ms, failing_since_ms, backoff_ms;
};

/* All zeros is a closed transfer. */
struct part_transfer {
    uint64_t attempt;
    bool is_spawned;       /* a large output is sent in parts */
    bool overflows;        /* the runner may send a large output as items */
    uint64_t input_bytes;  /* 0: the input is not in parts */
    uint64_t output_bytes; /* that have been taken */
    struct part_request get, put;
    enum status_code failure; /* LIMIT: another attempt would fail as well */
    char text[PART_TRANSFER_TEXT_BYTES];
};

void part_transfer_begin(struct part_transfer *t, const struct runner_frame *invoke);
void part_transfer_close(struct part_transfer *t);

/* Whether parts of the input are still to be taken. */
bool part_transfer_has_input(const struct part_transfer *t);
/* Replaces *part with the next part of the input. False: it has not arrived, and is asked for. */
bool part_transfer_take_input(struct part_transfer *t, struct buffer *part);

/* Whether `output`, which follows what was taken, is within the limit. If not, the transfer has
 * failed. */
bool part_transfer_fits(struct part_transfer *t, uint64_t output_bytes);
/* Takes a part off the front of an output that is longer than a part, if no part is in flight.
 * whole: the output has ended, so its last part is taken too, unless the output fits one frame.
 * Returns whether nothing waits: neither bytes to be taken, nor if `whole` a part in flight. */
bool part_transfer_put_output(struct part_transfer *t, struct buffer *output, bool whole);

/* Gives the next frame that is due, borrowed until the next call. False: none is. */
bool part_transfer_next(struct part_transfer *t, uint64_t now_ms, struct runner_frame *out);
/* UINT64_MAX: no request is open. */
uint64_t part_transfer_due_ms(const struct part_transfer *t);
/* False: the ANSWER is not to a request of this transfer. */
bool part_transfer_answer(struct part_transfer *t, const struct runner_frame *answer,
                          uint64_t now_ms);

/* Turns the RESULT into the transfer's failure, or a successful one into that of an output in
 * parts. It then borrows from the transfer. */
void part_transfer_result(const struct part_transfer *t, struct runner_frame *result);

#endif
