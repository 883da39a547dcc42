/* Whether a revision has served or was rolled back, by the replicated record and the leader's
 * notes. health/revision_records.c writes the notes and commits them. */
#ifndef SCHEDULER_CORE_MODEL_REVISION_NOTES_H
#define SCHEDULER_CORE_MODEL_REVISION_NOTES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/health/revision_records.h"

/* In the next three, f may be NULL. */
enum revision_proof revision_proof(const struct function_state *f,
                                   const struct catalog_revision *r);
bool revision_is_rolled_back(const struct function_state *f, const struct catalog_revision *r);
/* The target of a rollback that names no revision: the latest earlier revision that has served and
 * was not rolled back. Without such a revision, the latest that was never tried; otherwise NULL. */
const struct catalog_revision *revision_previous(const struct function_state *f,
                                                 const struct catalog_function *k);
/* NULL: the leader has no note on that revision. f may be NULL. */
const struct revision_note *revision_note_find(const struct function_state *f,
                                               const struct digest *id);

#endif
