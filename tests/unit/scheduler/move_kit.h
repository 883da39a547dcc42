/* What the tests of moves share. */
#ifndef TESTS_UNIT_SCHEDULER_MOVE_KIT_H
#define TESTS_UNIT_SCHEDULER_MOVE_KIT_H

#include "tests/unit/scheduler/tree_kit.h"

enum { KEPT = 7 }; /* the revision of the functions that move */

/* The function's oldest instance. */
const struct instance *first(const char *name);
void pass_a_minute(void);
void pass_minutes(int count);
void child_runs_after_a_move_of(const char *name);

#endif
