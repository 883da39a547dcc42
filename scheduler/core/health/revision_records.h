/* What the leader knows about a function's revisions: the replicated record
 * (scheduler/state/revision_history.h), and its own observations until they are committed. */
#ifndef SCHEDULER_CORE_HEALTH_REVISION_RECORDS_H
#define SCHEDULER_CORE_HEALTH_REVISION_RECORDS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/revision_history.h"

struct revision_note {
    struct digest id;
    uint32_t proof; /* enum revision_proof */
    bool rolled_back;
};

struct revision_records {
    struct revision_note notes[CATALOG_REVISIONS_MAX];
    bool due;          /* the replicated record may lack an observation */
    bool pending;      /* a command is in flight */
    uint64_t again_us; /* after a failed command, the next waits until then */
};

/* Forgets all observations, when this scheduler begins to lead or has restored a backup. */
void revision_records_begin(const struct core *c, struct function_state *f);
/* Follows a deploy, a rollback or a deletion of the function. */
void revision_records_changed(const struct core *c, struct function_state *f);
/* Raises the proof of a revision. A revision that the history has dropped is ignored. */
void revision_records_prove(struct core *c, struct function_state *f, const struct digest *revision,
                            enum revision_proof proof);
/* Has the next round commit what the function's record lacks. */
void revision_records_due(struct core *c, struct function_state *f);
/* Proposes the next command that is due. */
void revision_records_tick(struct core *c, struct core_time now, struct function_state *f);

#endif
