/* One backup that is made under load, as scheduler/server/archive/backup_make.c makes it: the
 * leader's state is pinned, encoded a moment later, and then the payloads that it names are read
 * one by one, while the cluster goes on. What was promised before the pin must come back from it
 * (restored.h).
 *
 *     planned -> pinned -> encoded -> (payload)* -> saved
 *        ^         |          |           |
 *        +---------+----------+-----------+ the scheduler ended, its state was replaced,
 *                                           or a payload is not here yet
 *
 * Thread: one. */
#ifndef SIMULATIONS_BACKUPS_H
#define SIMULATIONS_BACKUPS_H

#include "common/digests.h"
#include "simulations/schedulers.h"

struct saved_payload {
    struct digest digest;
    struct buffer data;
};

struct saved {
    uint32_t version; /* the cluster's */
    uint64_t unix_ms;
    struct buffer state;
    struct saved_payload *payloads;
    size_t payloads_count;
    bool *promised; /* by errand: acknowledged before the pin */
    uint64_t errands;
};

struct sim_backups;

struct sim_backups *backups_new(struct world *w);
void backups_free(struct sim_backups *b);
void backups_plan(struct world *w);
/* Does a backup that this scheduler makes still read the payload? */
bool backups_read(const struct sim_backups *b, const struct scheduler *s,
                  const struct digest *payload);
/* The scheduler's process ends, or its whole state is about to be replaced. */
void backups_stop(struct sim_backups *b, const struct scheduler *s);
/* NULL: none was finished. */
const struct saved *backups_saved(const struct sim_backups *b);

#endif
