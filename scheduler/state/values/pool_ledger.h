/* For how long the machines of each pool have run, by month: a part of the usage ledger
 * (usage_ledger.h). A record outlives its pool, and ends only with its month.
 *
 * Thread: the core's. Out of memory ends the process. */
#ifndef SCHEDULER_STATE_VALUES_POOL_LEDGER_H
#define SCHEDULER_STATE_VALUES_POOL_LEDGER_H

#include "common/ids.h"

enum {
    POOL_LEDGER_NAMED_MAX = 128, /* of one month; further pools share the unnamed record */
};

struct pool_record {
    uint32_t month;
    struct name name;
    uint64_t machine_ms;
};

/* All zeros is an empty ledger. */
struct pool_ledger {
    struct pool_record *records; /* by month, and then by name */
    size_t count;
};

void pool_ledger_close(struct pool_ledger *l);
/* Makes the record if it is missing, and borrows it until the ledger changes. An invalid name
 * counts as unnamed. */
struct pool_record *pool_ledger_get(struct pool_ledger *l, uint32_t month, const char *pool);
/* Deletes the records of the months before that month. */
void pool_ledger_expire(struct pool_ledger *l, uint32_t first_month);

#endif
