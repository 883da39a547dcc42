/* Which cluster version reads a command, or a part of the replicated state, by the options in
 * skep.proto. What VERSION_OLDEST has needs version 1, since older logs hold it too. A field at its
 * default value is not in the encoded bytes, and needs nothing.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_NEED_H
#define PROTO_NEED_H

#include "proto/message.h"

#include <stdint.h>

struct need {
    uint32_t version;
    const char *what; /* of it needs that version, as people call it; "" for version 1 */
};

struct need command_need(const struct command *c);
struct need state_need(const struct state *s);
struct need state_job_need(const struct state_job *j);
struct need function_spec_need(const struct function_spec *f);

#endif
