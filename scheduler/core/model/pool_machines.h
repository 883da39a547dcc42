/* The condition of a pool's machines, as the leader sees it now. Nothing here changes state. */
#ifndef SCHEDULER_CORE_MODEL_POOL_MACHINES_H
#define SCHEDULER_CORE_MODEL_POOL_MACHINES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/pools.h"

struct pool_watch;

enum { POOL_FAILURES_SICK = 3 }; /* From so many on, one machine is tried every half hour. */

enum { MACHINE_SOUND_S = 10 * 60 };

/* serving, booting, leaving, lost, held and removing add up to all. */
struct pool_counts {
    uint32_t serving;
    uint32_t booting; /* WANTED and BOOTING */
    uint32_t leaving;
    uint32_t lost;     /* JOINED, but its node is lost */
    uint32_t held;     /* cordoned or drained by an operator */
    uint32_t removing; /* REMOVING and STRAY */
    uint32_t all;
    uint32_t outdated;                       /* of those that serve */
    uint32_t unproven;                       /* serve and are not outdated, but are not proven */
    uint32_t leaving_outdated, leaving_lost; /* of those that leave */
};

struct pool_counts pool_count(const struct core *c, const struct catalog_pool *p);
/* JOINED, not lost, and neither cordoned nor draining. Its node may not have connected to a new
 * leader yet. */
bool machine_serves(const struct core *c, const struct catalog_machine *m);
/* For how long the node of a JOINED or LEAVING machine has been silent; 0: it is not lost. */
uint64_t machine_lost_us(const struct core *c, const struct catalog_machine *m);
/* What does not work on its node: cells, the driver or a GPU. NULL: nothing is known not to. */
const char *machine_fault(const struct core *c, const struct catalog_machine *m);
/* It has such a fault, or its GPUs are not checked yet. */
bool machine_is_faulty(const struct core *c, const struct catalog_machine *m);
/* It has worked for so long that a fault is not that of its image. */
bool machine_is_sound(const struct core *c, const struct catalog_machine *m);
/* When its fault makes it outdated; UINT64_MAX: it has none. */
uint64_t machine_fault_due_us(const struct core *c, const struct catalog_machine *m);
/* It is not faulty, and its node has finished its checks. */
bool machine_is_proven(const struct core *c, const struct catalog_machine *m);
/* The last list shows several running machines of its name. A `remove` ends all of them. */
bool machine_is_doubled(const struct core *c, const struct catalog_machine *m);
/* Changes whenever an operator may have changed what the pool's next machine offers: with each
 * change or resumption of the pool, the setting pools.replace_before, and an upgrade. */
uint64_t pool_epoch(const struct core *c, const struct catalog_pool *p);
/* It has the pool's current options, and is not older than pools.replace_before. */
bool machine_is_current(const struct core *c, const struct catalog_machine *m);
/* Why the machine is to be replaced; NULL: it is not. */
const char *machine_outdated(const struct core *c, const struct catalog_machine *m);
/* "wanted", "booting", "ready", "lost", "cordoned", "leaving", "removing" or "stray". */
const char *machine_condition(const struct core *c, const struct catalog_machine *m);

/* Writes POOL-RRRRMMMM: R is from the random bits, and M, the mark, is the end of the cluster's ID.
 * Clusters of one name have the same tags at a provider, but a backup does not carry the ID. */
void machine_name_make(const struct core *c, const struct catalog_pool *p, uint64_t bits,
                       char out[NAME_BYTES_MAX + 1]);
/* Whether it is a name of the pool with this cluster's mark. */
bool machine_name_is_own(const struct core *c, const struct catalog_pool *p, const char *name);

/* Whether so many nodes are lost that a common cause is likelier than broken machines. Nothing is
 * replaced then. */
bool pool_is_braked(const struct pool_counts *n);
/* Why the pool cannot add a machine now, apart from its max; NULL: it can. */
const char *pool_obstacle(const struct core *c, const struct catalog_pool *p,
                          char out[REASON_BYTES_MAX]);
/* "pool/NAME": the subject of its decisions, and the object of its alerts. */
void pool_subject(const char *pool, char out[NAME_BYTES_MAX + 1]);

#endif
