/* Counts what each function reserves and uses, and commits it to the ledger (usage_ledger.h):
 *
 *     a function's account -> (10 s after a change, else each minute) pending -> COMMAND_USAGE
 *
 * A level holds until it is changed, so nothing is sampled, and a cluster without instances and
 * calls proposes nothing. Durations come from the monotonic clock, and months from cluster time.
 *
 * A leader drops what it has not committed when it loses its role. The ledger records up to when
 * instances are counted, and the next leader adds the time since then for those that it adopts. */
#ifndef SCHEDULER_CORE_MODEL_USAGE_ACCOUNTS_H
#define SCHEDULER_CORE_MODEL_USAGE_ACCOUNTS_H

#include "scheduler/core/core.h"
#include "scheduler/state/values/usage_ledger.h"

enum {
    ACCOUNTS_CHANGED_MS = 10000,
    ACCOUNTS_STEADY_MS = 60000,
    ACCOUNTS_FUNCTION_MS = 5,    /* Many functions make commands rarer, up to ACCOUNTS_STEADY_MS. */
    ACCOUNTS_COMMAND_MAX = 3000, /* functions; each may have a namespace of its own */
    ACCOUNTS_ADOPTION_MS = 120000, /* for how long a new leader adds the time before it */
};

struct usage;

/* A leadership begins and ends. The end comes after the functions' states are freed. */
void usage_accounts_begin(struct core *c, struct core_time now);
void usage_accounts_end(struct core *c);
void usage_accounts_tick(struct core *c, struct core_time now);
/* Proposes everything now. */
void usage_accounts_flush(struct core *c, struct core_time now);

/* A function's account exists while its usage is active. False: no memory. */
bool usage_account_open(struct core *c, struct usage *u);
void usage_account_close(struct core *c, struct usage *u);

/* Levels count thousandths of CPUs and GPUs, and SERIES_MEMORY_UNIT. */
void usage_account_level(struct core *c, struct usage *u, enum ledger_value level, int64_t change);
/* Adds calls, or microseconds of LEDGER_CPU_USED. */
void usage_account_add(struct usage *u, enum ledger_value value, uint64_t amount);
/* A call has ended, or an instance has begun or ended: the next leader could not add that. */
void usage_accounts_note_change(struct core *c);

/* The cluster time up to which earlier leaders have counted. 0: this leader adds no time before an
 * adoption, or no longer does. */
uint64_t usage_accounts_inherited_ms(const struct core *c);
/* Adds the levels of an instance for the time from its start, or from the end of what earlier
 * leaders have committed, until its adoption at that monotonic time. */
void usage_account_adopt(struct core *c, const struct usage *u, const struct ledger_amounts *levels,
                         uint64_t started_ms, uint64_t adopted_us);

#endif
