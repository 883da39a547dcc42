/* The parts of skep audit that skep evidence uses too. Those that return an exit code have printed
 * their failure. */
#ifndef CLI_COMMANDS_VERB_AUDIT_H
#define CLI_COMMANDS_VERB_AUDIT_H

#include "cli/common/cli.h"
#include "common/audit/audit_verify.h"

/* Takes each piece, and the signed head with the last one. */
typedef struct status (*piece_fn)(void *data, const struct audit_data *piece, struct errmsg *msg);

/* Reads the audit log from the leader, starting with the segment that reaches since_ms. */
int audit_pull(struct cli *cli, uint64_t since_ms, piece_fn take, void *data);
/* Writes the whole audit log and its signed head into a directory: that of --backup, or else the
 * leader's. */
int audit_export_write(struct cli *cli, const char *folder);
/* Checks such a directory, which must reach until_ms (0: any time). *own is its head. */
struct status audit_export_check(struct cli *cli, const char *folder, uint64_t until_ms,
                                 struct audit_head *own, struct audit_verdict *verdict,
                                 struct errmsg *msg);

#endif
