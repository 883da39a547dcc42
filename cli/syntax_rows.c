/* The commands and options of skep. cli/syntax.h explains the columns. */
#include "cli/syntax.h"

#include "cli/commands/verb_init.h"
#include "cli/commands/verb_invite.h"
#include "cli/shell/sandbox_save.h"
#include "cli/syntax_columns.h"
#include "scheduler/core/core.h"
#include "scheduler/state/pool_joins.h"

#include <limits.h>
#include <stdcountof.h>
#include <stddef.h>

/* clang-format off */
static const struct verb_option common[] = {
    OPT("context", "NAME", "Use this context, or with cluster:NAME that cluster's"),
    OPT("output", "FORMAT", "Print a table (default) or json"),
    OPT("watch", nullptr, "Refresh every 2 seconds"),
    OPT("sort", "COLUMN", "Sort by a column or JSON key; -COLUMN sorts in descending order"),
    OPT("yes", nullptr, "Do not ask for confirmation; required without a terminal"),
    OPT("in", "NAMESPACE", "Namespace of the name, or of the rows; also --namespace"),
    {.name = nullptr},
};

#define EXERCISE_IN "--in applies to --function and --except."
#define EXERCISE_CHOICES OPT("function", "NAME", "Aim at this function: its node, zone or calls"), \
    OPT("check", "COMMAND", "Run this command each second; exit code 0 is success (repeatable)"), \
    OPT("except", "FUNCTION|ID", "Do not evaluate it, and let its sandboxes end (repeatable)"),    \
    OPT("node", "NAME", "Use this node instead of the nodes that the file selects"),               \
    OPT("zone", "VALUE", "Use this value for the label that the file selects"),                    \
    OPT("host", "NAME", "Use this host instead of the host that the file selects"),                \
    OPT("gateway", "NAME", "Use this gateway instead of the gateway that the file selects"),       \
    OPT("share", "PERCENT", "Share of the attempts or nodes that the faults hit"),                 \
    OPT("scale", "FACTOR", "Shorten the faults and the load, such as by 0.25"),                    \
    OPT("file", "BACKUP", "Backup to restore in a rehearsal (default latest)"),                    \
    OPT("recovery-file", "FILE", "Take the backup's key from this recovery file"),                 \
    BACKUP_KEY, BACKUP_CA, SHADOW_DIR
#define SHADOW_DIR OPT("dir", "DIR", "Where the shadow keeps its data (default TMPDIR or /var/tmp)")
#define FINDINGS SENT("reason", "TEXT", "Why (required)", .missing = "--reason TEXT is required"), \
    SENT("package", "NAME", "Only in this package"),                                               \
    SENT("in", "SCOPE", "Only in this namespace, or cluster for nodes and shared images")
#define FINDINGS_IN OPT("in", "SCOPE",                                                             \
    "Only this namespace, or cluster for nodes and shared images")
#define SCOPE_IN OPT("in", "SCOPE", "The same as the argument SCOPE")
#define NO_WAIT OPT("no-wait", nullptr, "Return after the commit, without waiting for instances")
#define LIMITS OPT("limit", "N", "Most rows to print (default 1,000)"),                            \
    OPT("all", nullptr, "Print all rows, also those of Skep's own functions")
#define SCOPES "A scope is cluster, NAMESPACE or NAMESPACE/FUNCTION."

/* Each row begins with: noun, verb, arguments, flags, summary, example. Help follows this order. */
static const struct verb_row verbs[] = {
#include "cli/rows/functions.h"

#include "cli/rows/cluster.h"

#include "cli/rows/security.h"

#include "cli/rows/machine.h"
};
/* clang-format on */

const struct syntax skep_syntax = {
    .verbs = verbs,
    .verbs_count = countof(verbs),
    .common = common,
    .exit_codes = "Exit codes: 0 done, 1 the function or check failed, 2 usage error, 3 cluster "
                  "unreachable, 4 permission denied, 5 outcome unknown."};
