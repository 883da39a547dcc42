#include "scheduler/web/upstream/verdict.h"

#include "proto/token_refusal.h"

#include <string.h>

enum { RETRY_AFTER_MS_DEFAULT = 1000 };

struct verdict verdict_of(const struct message *answer, enum message_type expected)
{
    struct verdict v = {.code = STATUS_INTERNAL, .text = "", .leader = ""};
    switch (answer->type) {
#define VERDICT_CASE(upper, name, after_ms)                                                        \
    case MESSAGE_##upper:                                                                          \
        v = (struct verdict){status_from_wire(answer->name.code), answer->name.message,            \
                             answer->name.leader, after_ms, false};                                \
        break;
        VERDICT_CASE(REPLY, reply, answer->reply.retry_after_ms)
        VERDICT_CASE(CALL_REPLY, call_reply, answer->call_reply.retry_after_ms)
        VERDICT_CASE(SPAWN_REPLY, spawn_reply, answer->spawn_reply.retry_after_ms)
        VERDICT_CASE(RECORDS, records, 0)
        VERDICT_CASE(LOG_DATA, log_data, 0)
        VERDICT_CASE(METRICS_TEXT, metrics_text, 0)
        VERDICT_CASE(JOIN_REPLY, join_reply, 0)
        VERDICT_CASE(OUTCOME, outcome, 0)
        VERDICT_CASE(AUDIT_DATA, audit_data, 0)
#undef VERDICT_CASE
    case MESSAGE_CHUNK_MISSING:
        v.code = STATUS_OK;
        break;
    default:
        break;
    }
    v.stranger = answer->type == MESSAGE_REPLY && v.code == STATUS_DENIED &&
                 bytes_equal(answer->reply.detail,
                             bytes_of(TOKEN_REFUSAL_DETAIL, strlen(TOKEN_REFUSAL_DETAIL)));
    if (v.code == STATUS_OK && answer->type != expected) {
        v.code = STATUS_INTERNAL;
        v.text = "unexpected response type";
    }
    return v;
}

struct bytes verdict_failure_output(const struct message *answer)
{
    return answer->type == MESSAGE_CALL_REPLY && answer->call_reply.code == STATUS_FAILED
               ? answer->call_reply.output
               : bytes_of(nullptr, 0);
}

uint32_t verdict_retry_ms(const struct verdict *v)
{
    return v->retry_after_ms != 0 ? v->retry_after_ms : RETRY_AFTER_MS_DEFAULT;
}
