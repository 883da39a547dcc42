/* The audit record of each command.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_AUDIT_ROWS_H
#define SCHEDULER_STATE_AUDIT_ROWS_H

#include "scheduler/state/audit_chain.h"

#define AUDIT_SANDBOX_USES "sandbox.uses"
#define AUDIT_VOLUME_MOUNT "volume.mount"

/* Of the revision in a hold's record. Tables show as many. */
enum { AUDIT_REVISION_DIGITS = 12 };

/* Borrows from the command and from itself, so it must not be copied. */
struct audit_record {
    const char *action; /* NULL: no record */
    const char *object;
    const char *who;  /* the command's `by`, unless the row knows better */
    uint64_t time_ms; /* the command's */
    char detail[AUDIT_TEXT_BYTES_MAX + 1];
    char id[AUDIT_TEXT_BYTES_MAX + 1]; /* storage for a text that the command does not have */
    struct name function;              /* of the invocation that it is about; empty: none */
    bool redundant;                    /* the state is already as the command asks */
};

/* Describes a command. Call it before the command is applied, which may delete what it is about. */
void audit_record_of(const struct catalog *c, const struct command *cmd, struct audit_record *out);
/* The entry of a record that has an action. It borrows from the record. */
struct audit_entry audit_record_entry(const struct audit_record *r, enum status_code outcome);

#endif
