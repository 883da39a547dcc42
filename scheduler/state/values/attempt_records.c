#include "scheduler/state/values/attempt_records.h"

#include "common/mem.h"
#include "proto/log_tail.h"
#include "scheduler/state/values/function_spec.h"

#include <string.h>

void attempt_records_add(struct state_job *job, struct arena *a, const struct command_finish *f,
                         uint64_t time_ms, const struct function_spec *spec, struct share_use bytes)
{
    if (f->record_count == 0) {
        return;
    }
    struct attempt_record *records =
        mem_must(arena_zalloc(a, ATTEMPT_RECORDS_MAX, sizeof *records));
    size_t count = 0;
    const size_t max = share_fits(bytes, ATTEMPT_RECORDS_STATE_BYTES) ? ATTEMPT_RECORDS_MAX : 1;
    const size_t first = job->records_count < max ? 0 : job->records_count + 1 - max;
    for (size_t k = first; k < job->records_count; k++) {
        /* A late success replaces the record of an attempt that was given up. */
        if (job->records[k].attempt != f->attempt) {
            records[count++] = job->records[k];
        }
    }
    const bool quotes = f->code != STATUS_OK && spec != nullptr && !spec_is_sensitive(spec);
    const char *message = quotes && f->message != nullptr ? f->message : "";
    records[count++] = (struct attempt_record){
        .attempt = f->attempt,
        .code = f->code,
        .message = mem_must(arena_text(a, message, strnlen(message, ATTEMPT_MESSAGE_BYTES_MAX))),
        .node = f->node,
        .instance = f->record->instance,
        .revision = f->record->revision,
        .started_ms = f->record->started_ms < time_ms ? f->record->started_ms : time_ms,
        .ended_ms = time_ms};
    job->records = records;
    job->records_count = count;
}

struct bytes attempt_records_log(const struct command_finish *f, const struct function_spec *spec,
                                 struct share_use bytes)
{
    const bool keeps = spec != nullptr && !spec_is_sensitive(spec) &&
                       f->log.size <= LOG_TAIL_BYTES_MAX &&
                       share_fits(bytes, ATTEMPT_RECORDS_STATE_BYTES);
    return keeps ? f->log : bytes_of(nullptr, 0);
}

const struct attempt_record *attempt_record_find(const struct state_job *job, uint32_t attempt)
{
    for (size_t k = 0; k < job->records_count; k++) {
        if (job->records[k].attempt == attempt) {
            return &job->records[k];
        }
    }
    return nullptr;
}
