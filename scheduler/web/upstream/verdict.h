/* The status that a scheduler's answer carries, whichever its message type. */
#ifndef SCHEDULER_WEB_UPSTREAM_VERDICT_H
#define SCHEDULER_WEB_UPSTREAM_VERDICT_H

#include "proto/message.h"

/* The texts are borrowed from the answer. */
struct verdict {
    enum status_code code;
    const char *text;
    const char *leader;
    uint32_t retry_after_ms;
    bool stranger; /* the credential is unknown, or has ended */
};
/* expected: the type that a success has; one of another is INTERNAL. */
struct verdict verdict_of(const struct message *answer, enum message_type expected);
/* The output of a call that has failed, borrowed; empty for any other answer. */
struct bytes verdict_failure_output(const struct message *answer);
/* When to ask again: as the leader says, else in a second. */
uint32_t verdict_retry_ms(const struct verdict *v);

#endif
