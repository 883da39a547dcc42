/* The last attempts of a durable invocation, as part of its content: they are replicated, backed up
 * and deleted with it. An attempt that is still running when its invocation ends has no record.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ATTEMPT_RECORDS_H
#define SCHEDULER_STATE_ATTEMPT_RECORDS_H

#include "common/arena.h"
#include "common/share.h"
#include "proto/message.h"

/* The limits decide what a replica stores, so they change only with the cluster version. */
enum {
    ATTEMPT_RECORDS_MAX = 10,
    ATTEMPT_MESSAGE_BYTES_MAX = 255,
    /* Records grow after a spawn was admitted, and a whole backlog may fail again and again. So an
     * invocation keeps only its last record while its namespace is beyond its share of this. */
    ATTEMPT_RECORDS_STATE_BYTES = 256 << 20,
};

/* Adds the command's record, if it has one. The new list is in the arena, and borrows from the
 * command. The error of a function with `data_class: phi` is left out. spec may be NULL.
 * bytes: of all invocations, and of those of its namespace. */
void attempt_records_add(struct state_job *job, struct arena *a, const struct command_finish *f,
                         uint64_t time_ms, const struct function_spec *spec,
                         struct share_use bytes);
/* Returns the command's log if a dead letter may keep it, by the rules for errors and records. */
struct bytes attempt_records_log(const struct command_finish *f, const struct function_spec *spec,
                                 struct share_use bytes);
/* NULL: that attempt has none. */
const struct attempt_record *attempt_record_find(const struct state_job *job, uint32_t attempt);

#endif
