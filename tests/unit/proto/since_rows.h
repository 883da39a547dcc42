/* For proto/need.c in since_test: the table as if some fields of version 1 had come later: fields
 * of each kind, at the top, in a nested part, and in the parts of a list. */
#ifndef TESTS_UNIT_PROTO_SINCE_ROWS_H
#define TESTS_UNIT_PROTO_SINCE_ROWS_H

#include "proto/need.h"
#include "proto/skep.since.h"

#undef SINCE_FIELDS
#define SINCE_FIELDS(F, L)                                                                         \
    F(STR, function_spec, gpu_model, 2, "gpu.model")                                               \
    L(function_spec, egress, 2, "network.egress")                                                  \
    F(U32, schedule_spec, catch_up, 2, "catch_up")                                                 \
    F(ID, command_spawn, invocation, 2, "an id")                                                   \
    F(BYTES, command_spawn, payload, 2, "a payload")                                               \
    F(DIGEST, command_spawn, payload_ref, 2, "a digest")                                           \
    F(U64, command_spawn, ttl_ms, 2, "a ttl")                                                      \
    F(BOOL, command_finish, crashed, 2, "a crash")

#endif
