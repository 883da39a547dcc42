/* Checks the records of an export against signed heads, line by line, in bounded memory.
 *
 * Thread: any; no shared state. Blocks on the file. */
#ifndef COMMON_AUDIT_AUDIT_VERIFY_H
#define COMMON_AUDIT_AUDIT_VERIFY_H

#include "common/audit/audit_head.h"
#include "common/audit/audit_line.h"

#include <stdio.h>

struct audit_verdict {
    struct audit_span records;
    size_t heads; /* that name one of these records; the others are older */
};

/* Whether a head that has passed audit_head_check can end an export that must reach until_ms; 0:
 * any time. CORRUPT, with the reason. */
struct status audit_verify_end(const struct audit_head *own, uint64_t until_ms, struct errmsg *msg);

/* own: the export's head, which says where the records begin and end. others: heads from elsewhere;
 * they are sorted here. All heads have passed audit_head_check. CORRUPT, with the line and what is
 * wrong; IO, NOMEM. */
struct status audit_verify(FILE *records, const struct audit_head *own, struct audit_head *others,
                           size_t count, struct audit_verdict *out, struct errmsg *msg);

#endif
