/* What skep backup restore tells the operator afterwards: what did not come back, and what to do.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMANDS_RESTORE_ADVICE_H
#define CLI_COMMANDS_RESTORE_ADVICE_H

#include "cli/common/cli.h"
#include "scheduler/state/catalog_restore.h"

/* Prints a line for each subject. A subject that the restored cluster does not show is left out.
 * made_ms is the time of the backup. */
void restore_advice_print(FILE *to, struct client *c, enum restore_kind kind, uint64_t made_ms);

#endif
