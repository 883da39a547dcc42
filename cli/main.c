/* skep: finds the verb in a table, parses the options that the verb's row allows, and runs it. What
 * the tables mean stands in cli/syntax.h. */
#include "cli/cli.h"
#include "cli/numbers.h"
#include "cli/renewal.h"
#include "cli/standard_output.h"
#include "cli/syntax.h"
#include "cli/verb_secret.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <openssl/crypto.h>
#include <popt.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { ARGS_ANY = 1000, OPTIONS_MAX = 40, WATCH_S = 2 };

/* Every option there is. */
static const struct option_row option_rows[] = {
    {"output", 'o', 's', offsetof(struct options, output), "table (default) or json", "FORMAT"},
    {"watch", 0, 'f', offsetof(struct options, watch),
     "again every 2 seconds; a run: whenever a file has changed", NULL},
    {"sort", 0, 's', offsetof(struct options, sort),
     "by this column; -COLUMN for the largest first", "COLUMN"},
    {"context", 0, 's', offsetof(struct options, context),
     "which cluster to talk to (skep context list)", "NAME"},
    {"data", 'd', 's', offsetof(struct options, data), "the payload; for dev: the data folder",
     "TEXT|DIR"},
    {"file", 'f', 's', offsetof(struct options, file),
     "the payload or the secret is this file; - is standard input", "FILE"},
    {"timeout", 't', 's', offsetof(struct options, timeout),
     "how long a call, an attempt or the waiting may take, as 500ms, 30s, 5m", "TIME"},
    {"cluster", 0, 's', offsetof(struct options, cluster), "the cluster's name", "NAME"},
    {"dir", 0, 's', offsetof(struct options, dir),
     "where the CA's certificate and key are or will be", "DIR"},
    {"out", 0, 's', offsetof(struct options, out), "where to write", "DIR"},
    {"role", 0, 's', offsetof(struct options, role),
     "scheduler, agent, web or user; of an API token: its role (default invoker)", "ROLE"},
    {"name", 'n', 's', offsetof(struct options, name), "the name of the joiner", "NAME"},
    {"reason", 0, 's', offsetof(struct options, reason), "why, for those who read it later",
     "TEXT"},
    {"address", 0, 's', offsetof(struct options, address), "where the scheduler listens",
     "HOST:PORT"},
    {"token-file", 0, 's', offsetof(struct options, token_file),
     "the token is in this file; - is standard input", "FILE"},
    {"revision", 0, 's', offsetof(struct options, revision),
     "a revision or the first digits of one", "DIGEST"},
    {"duration", 0, 's', offsetof(struct options, duration), "how long to run, as 5s", "TIME"},
    {"valid", 0, 's', offsetof(struct options, valid), "how long it is valid, as 15m", "TIME"},
    {"key", 'k', 's', offsetof(struct options, key),
     "idempotency key: one spawn a key; with --each, KEY-N for line N", "KEY"},
    {"delay", 0, 's', offsetof(struct options, delay), "not before this has passed, as 10m",
     "TIME"},
    {"at", 0, 's', offsetof(struct options, at), "not before, as 2027-01-31T08:30:00Z", "WHEN"},
    {"deadline", 0, 's', offsetof(struct options, deadline),
     "fail what has not succeeded by then, from now, as 1h; of a drain: end what still runs",
     "TIME"},
    {"ttl", 0, 's', offsetof(struct options, ttl),
     "how long the result is kept (default 24h, at most 168h)", "TIME"},
    {"function", 0, 's', offsetof(struct options, function), "all of this function", "NAME"},
    {"node", 0, 's', offsetof(struct options, node), "only this node's", "NAME"},
    {"priority", 'p', 'i', offsetof(struct options, priority),
     "1 to 9, the most urgent (default 5)", "N"},
    {"each", 0, 'f', offsetof(struct options, each),
     "one spawn a line of standard input; prints one id a line", NULL},
    {"wait", 'w', 'f', offsetof(struct options, wait), "wait for the end and print the result",
     NULL},
    {"ca", 0, 's', offsetof(struct options, ca),
     "the CA's certificate of a backup, an audit log or skep-web (default: the context's)", "FILE"},
    {"cluster-key", 0, 's', offsetof(struct options, cluster_key),
     "what opens a sealed backup: a file, file:PATH, credential:NAME or pkcs11:...", "KEY"},
    {"time", 0, 'f', offsetof(struct options, time),
     "say on standard error what the call waited for", NULL},
    {"stale", 0, 'f', offsetof(struct options, stale),
     "from any scheduler, leader or not, as far as it knows", NULL},
    {"unseen", 0, 'f', offsetof(struct options, unseen),
     "also a name that the cluster has never seen", NULL},
    {"hold", 0, 'f', offsetof(struct options, hold),
     "start no restored work and fire no schedule before you say so (default into skep dev)", NULL},
    {"no-hold", 0, 'f', offsetof(struct options, no_hold),
     "go on with the restored work at once (default into other clusters)", NULL},
    {"at-once", 0, 'f', offsetof(struct options, at_once),
     "return once it is committed, before an instance of it is ready", NULL},
    {"all", 0, 'f', offsetof(struct options, all),
     "of all schedulers and agents; in the place of a name may stand a part, as 2/8", NULL},
    {"now", 0, 'f', offsetof(struct options, now), "end at once what still runs", NULL},
    {"force", 0, 'f', offsetof(struct options, force),
     "also where the cluster would be without a majority, or people without a role", NULL},
    {"config", 0, 's', offsetof(struct options, config), "a scheduler's configuration", "FILE"},
    {"idle", 0, 's', offsetof(struct options, idle),
     "stop the cluster once nobody has run anything for so long (default 10m)", "TIME"},
    {"yes", 'y', 'f', offsetof(struct options, yes), "do not ask", NULL},
    {"detach", 0, 'f', offsetof(struct options, detach), "return once the cluster serves", NULL},
    {"port", 0, 'i', offsetof(struct options, port), "on 127.0.0.1 (default: a free one)", "N"},
    {"no-browser", 0, 'f', offsetof(struct options, no_browser), "only print the address", NULL},
    {"no-web", 0, 'f', offsetof(struct options, no_web), "without the HTTPS API", NULL},
    {"follow", 0, 'f', offsetof(struct options, follow), "go on as more is printed", NULL},
    {"plan", 0, 'f', offsetof(struct options, plan), "say what would change and stop", NULL},
    {"schedulers", 0, 'i', offsetof(struct options, schedulers), "how many schedulers (default 1)",
     "N"},
    {"agents", 0, 'i', offsetof(struct options, agents), "how many agents (default 1)", "N"},
    {"gpus", 0, 'i', offsetof(struct options, gpus),
     "how many simulated GPUs each agent has, which may be shared (default 0)", "N"},
    {"walls-not-needed", 0, 's', offsetof(struct options, walls_not_needed),
     "walls of cells that this machine lacks (skep-agent walls), as cgroup_io,landlock", "NAMES"},
    {"concurrency", 0, 'i', offsetof(struct options, concurrency),
     "calls in flight at once (default 1)", "N"},
    {"payload", 0, 'i', offsetof(struct options, payload), "bytes of payload (default 256)",
     "BYTES"},
    {"since", 0, 's', offsetof(struct options, since),
     "only what was written since then: from now back, as 10m, or a date as 2027-01-31T08:30:00Z",
     "WHEN"},
    {"until", 0, 's', offsetof(struct options, until),
     "the export must reach this time: from now back, as 1h, or a date as 2027-01-31T08:30:00Z",
     "WHEN"},
    {"user", 0, 's', offsetof(struct options, user), "only what this user did", "NAME"},
    {"object", 0, 's', offsetof(struct options, object),
     "only about this function, invocation, node or other object; NAMESPACE/ for all in one",
     "NAME"},
    {"to", 0, 's', offsetof(struct options, to), "the folder to write to", "DIR"},
    {"times", 0, 'f', offsetof(struct options, times), "with the time in front of each line", NULL},
    {"tail", 0, 'i', offsetof(struct options, tail), "at most the last BYTES of each instance",
     "BYTES"},
    {"in", 0, 's', offsetof(struct options, in),
     "where: cluster, NAMESPACE or NAMESPACE/FUNCTION; of a deploy: the namespace", "SCOPE"},
    {"for", 0, 's', offsetof(struct options, lasting),
     "how long it lasts, as 4h (default: a binding has no end, a token 720h)", "TIME"},
    {"owner", 0, 's', offsetof(struct options, owner), "who gets the role owner in it", "USER"},
    {"may", 0, 's', offsetof(struct options, may), "its permissions, as function.read,log.read",
     "PERMISSIONS"},
    {"grant", 0, 's', offsetof(struct options, grant),
     "the role that the user gets who joins, as developer@default", "ROLE@SCOPE"},
    {"save", 0, 'f', offsetof(struct options, save),
     "write it to web.json, where the client libraries look", NULL},
    {"url", 0, 's', offsetof(struct options, url),
     "where skep-web listens (default: what web.json says)", "URL"},
    {"days", 0, 'i', offsetof(struct options, days), "how far to look back (default 30)", "N"},
    {"apply", 0, 'f', offsetof(struct options, apply), "grant what is proposed", NULL},
    {"check-index", 0, 'i', offsetof(struct options, check_index),
     "only if the function is still at this index; 0: only if there is none yet", "N"},
};
enum { OPTION_ROWS = sizeof option_rows / sizeof option_rows[0] };

static const struct verb_row verbs[] = {
    {"dev", "status", verb_dev_status, 0, 0, "", "data output watch",
     "show the development cluster on this machine"},
    {"dev", "stop", verb_dev_stop, 0, 0, "", "data", "stop it and remove everything it made"},
    {"dev", NULL, verb_dev, 0, 0, "", "schedulers agents gpus data detach no-web walls-not-needed",
     "run a whole cluster on this machine"},
    {"run", NULL, verb_run_folder, 1, 2, "DIR [-]", "data file timeout watch idle",
     "try the function in DIR on a cluster of your own, started when needed"},
    {"deploy", NULL, verb_deploy, 1, 1, "DIR", "context output in plan check-index at-once",
     "make the code in DIR a revision of its function"},
    {"call", NULL, verb_call, 1, 2, "NAME [-]", "context output data file timeout time",
     "call a function and print its result"},
    {"spawn", NULL, verb_spawn, 1, 2, "NAME [-]",
     "context output data file each key priority delay at deadline ttl timeout wait",
     "promise that a function runs, and print the id"},
    {"result", NULL, verb_result, 1, 1, "ID|-", "context output wait timeout",
     "print what a spawned invocation gave"},
    {"cancel", NULL, verb_cancel, 0, 1, "[ID|-]", "context output function reason",
     "end a spawned invocation"},
    {"invocation", "list", verb_invocation_list, 0, 1, "[NAME]", "context output watch sort",
     "list spawned invocations, of a function"},
    {"invocation", "show", verb_invocation_show, 1, 1, "ID", "context output watch",
     "show one, without its input and output"},
    {"dead", "list", verb_dead_list, 0, 1, "[NAME]", "context output watch sort",
     "list dead letters, of a function"},
    {"dead", "show", verb_invocation_show, 1, 1, "ID", "context output watch", "show one"},
    {"dead", "redrive", verb_dead_redrive, 0, 1, "[ID|-]", "context output function",
     "queue a dead letter again, as new"},
    {"dead", "purge", verb_dead_purge, 0, 1, "[ID|-]", "context output function yes",
     "forget a dead letter and its input"},
    {"schedule", "list", verb_schedule_list, 0, 1, "[NAME]", "context output watch sort",
     "list schedules of functions"},
    {"tenant", "list", verb_tenant_list, 0, 0, "", "context output watch sort",
     "list tenants with their queues and limits"},
    {"setting", "list", verb_setting_list, 0, 0, "", "context output watch sort",
     "list the cluster's settings"},
    {"setting", "set", verb_setting_set, 2, 2, "KEY VALUE", "context output",
     "set one; an empty value removes it"},
    {"logs", NULL, verb_logs, 1, 1, "NAME|INSTANCE", "context output follow tail since times",
     "print what instances write"},
    {"ps", NULL, verb_ps, 0, 1, "[NAME]", "context output watch sort", "list instances"},
    {"why", NULL, verb_why, 0, 1, "[NAME]", "context output watch sort",
     "list decisions of the scheduler, about a function or a node"},
    {"alerts", NULL, verb_alerts, 0, 0, "", "context output watch sort", "list what is wrong now"},
    {"alert", "take", verb_alert_take, 1, 1, "ID", "context output",
     "tell others that you see to an alert"},
    {"dashboard", NULL, verb_dashboard, 0, 0, "", "context port no-browser",
     "show the cluster in a browser, by your own certificate"},
    {"metrics", NULL, verb_metrics, 0, 1, "[ID]", "context all",
     "print a scheduler's or agent's metrics as Prometheus text"},
    {"function", "list", verb_function_list, 0, 0, "", "context output watch sort",
     "list functions"},
    {"function", "show", verb_function_show, 1, 1, "NAME", "context output watch",
     "show one function"},
    {"function", "history", verb_function_history, 1, 1, "NAME", "context output watch sort",
     "list a function's revisions"},
    {"function", "rollback", verb_function_rollback, 1, 1, "NAME", "context output yes revision",
     "go back to the revision before, or to --revision"},
    {"function", "delete", verb_function_delete, 1, 1, "NAME", "context output yes",
     "delete a function and stop its instances"},
    {"image", "import", verb_image_import, 2, 2, "NAME SOURCE", "context output",
     "make an OCI layout, an OCI or docker archive, or a folder a root for functions"},
    {"image", "list", verb_image_list, 0, 0, "", "context output watch sort", "list images"},
    {"image", "show", verb_image_show, 1, 1, "NAME[@sha256:DIGEST]", "context output watch",
     "show one image"},
    {"image", "delete", verb_image_delete, 1, 1, "NAME[@sha256:DIGEST]", "context output yes",
     "delete an image that no current revision uses"},
    {"image", "gc", verb_image_gc, 0, 0, "", "context output",
     "forget superseded versions that nothing uses, and chunks that nothing names"},
    {"secret", "set", verb_secret_set, 1, 1, "NAME", "context output file",
     "make the content of --file the next version of a secret"},
    {"secret", "list", verb_secret_list, 0, 1, "[NAME]", "context output watch sort",
     "list secrets, or the versions of one; never a value"},
    {"secret", "status", verb_secret_status, 0, 1, "[NAME]", "context output watch sort",
     "list which versions of secrets instances have"},
    {"secret", "delete", verb_secret_delete, 1, 1, "NAME", "context output yes",
     "delete a secret that no current revision uses"},
    {"node", "list", verb_node_list, 0, 0, "", "context output watch sort", "list nodes"},
    {"node", "show", verb_node_show, 1, 1, "NAME", "context output watch", "show one node"},
    {"node", "cordon", verb_node_cordon, 1, 1, "NAME", "context output reason",
     "place nothing new on a node"},
    {"node", "uncordon", verb_node_uncordon, 1, 1, "NAME", "context output", "end cordon or drain"},
    {"node", "drain", verb_node_drain, 1, 1, "NAME", "context output deadline now wait",
     "empty a node: others take over, then its instances stop"},
    {"node", "remove", verb_node_remove, 1, 1, "NAME", "context output yes",
     "forget a node and revoke its certificate"},
    {"snapshot", "list", verb_snapshot_list, 0, 1, "[NAME]", "context output watch node",
     "list memory snapshots on all nodes, of a function"},
    {"snapshot", "show", verb_snapshot_show, 1, 1, "NAME", "context output watch node",
     "show a function's, with all that they depend on"},
    {"snapshot", "why", verb_snapshot_why, 1, 1, "NAME", "context output watch node",
     "say, node by node, what an instance would start from"},
    {"snapshot", "verify", verb_snapshot_verify, 1, 1, "NAME", "context output node",
     "have nodes read all of a function's again"},
    {"snapshot", "renew", verb_snapshot_renew, 1, 1, "NAME", "context output node",
     "have nodes make another one of the current revision"},
    {"snapshot", "delete", verb_snapshot_delete, 1, 1, "NAME", "context output yes node",
     "have nodes delete a function's"},
    {"isolation", "status", verb_isolation_status, 0, 1, "[NODE]", "context output watch",
     "show what nodes' isolation checks found"},
    {"isolation", "run", verb_isolation_run, 0, 1, "[NODE]", "context output",
     "check nodes' isolation now; exit code 1 when a check failed"},
    {"retention", "status", verb_retention_status, 0, 0, "", "context output watch",
     "show the oldest inputs and outputs that the last survey found"},
    {"retention", "verify", verb_retention_verify, 0, 0, "", "context output",
     "search all daemons now; exit code 1 unless all is gone in time"},
    {"cluster", "status", verb_cluster_status, 0, 0, "", "context output watch wait timeout",
     "show the schedulers and who leads"},
    {"cluster", "add", verb_cluster_add, 1, 1, "NAME", "context output address",
     "add a scheduler that has joined"},
    {"cluster", "remove", verb_cluster_remove, 1, 1, "NAME", "context output yes force",
     "remove a scheduler"},
    {"cluster", "promote", verb_cluster_promote, 1, 1, "NAME", "context output",
     "give a scheduler that is a member its vote"},
    {"cluster", "recover", verb_cluster_recover, 0, 0, "", "config yes",
     "after losing the majority: on a scheduler's machine, make it the only member"},
    {"cluster", "transfer", verb_cluster_transfer, 0, 1, "[NAME]", "context output",
     "hand leadership over"},
    {"cluster", "finalize", verb_cluster_finalize, 0, 0, "", "context output",
     "after an upgrade of all schedulers: let them write what the new version brought"},
    {"ca", "init", verb_ca_init, 0, 0, "", "output cluster dir",
     "make a cluster's certificate authority"},
    {"ca", "issue", verb_ca_issue, 2, 2, "ROLE NAME", "output cluster dir out valid",
     "sign a certificate with the CA in --dir, without a cluster"},
    {"ca", "token", verb_ca_token, 0, 0, "", "context output role name valid grant",
     "make a join token: single use, short-lived"},
    {"ca", "revoke", verb_ca_revoke, 1, 1, "SERIAL|ROLE/NAME", "context output yes reason unseen",
     "revoke certificates, on live connections too"},
    {"ca", "list", verb_ca_list, 0, 0, "", "context output watch",
     "list join tokens and revocations"},
    {"ca", "renew", verb_ca_renew, 0, 0, "", "context output", "renew this context's certificate"},
    {"namespace", "create", verb_namespace_create, 1, 1, "NAME", "context output owner",
     "make a namespace for a team's functions and secrets"},
    {"namespace", "list", verb_namespace_list, 0, 0, "", "context output watch sort",
     "list the namespaces that you may see"},
    {"namespace", "show", verb_namespace_show, 1, 1, "NAME", "context output watch", "show one"},
    {"namespace", "delete", verb_namespace_delete, 1, 1, "NAME", "context output yes",
     "delete an empty one, with its bindings and tokens"},
    {"role", "list", verb_role_list, 0, 0, "", "context output watch sort",
     "list roles with their permissions"},
    {"role", "put", verb_role_put, 1, 1, "NAME", "context output may",
     "make or change a role of your own"},
    {"role", "delete", verb_role_delete, 1, 1, "NAME", "context output",
     "delete one that nobody has"},
    {"access", "grant", verb_access_grant, 2, 2, "USER ROLE", "context output in for reason",
     "give a user a role in a scope"},
    {"access", "end", verb_access_end, 1, 1, "BINDING", "context output",
     "take a role back, at once"},
    {"access", "list", verb_access_list, 0, 1, "[USER]", "context output watch sort",
     "list bindings, of a user"},
    {"access", "who", verb_access_who, 1, 2, "PERMISSION [SCOPE]", "context output sort",
     "list who has a permission"},
    {"access", "can", verb_access_can, 2, 3, "USER PERMISSION [SCOPE]", "context output",
     "say whether a user has it, and why; exit code 1 when not"},
    {"access", "mode", verb_access_mode, 0, 1, "[off|report|enforce]", "context output force",
     "show or set whether roles count"},
    {"access", "adopt", verb_access_adopt, 0, 0, "", "context output days apply",
     "propose bindings for what people have done without one"},
    {"access", "emergency", verb_access_emergency, 0, 0, "", "context output reason",
     "as an emergency user: be root for an hour"},
    {"user", "list", verb_user_list, 0, 0, "", "context output watch sort",
     "list users who have bindings or marks"},
    {"user", "suspend", verb_user_suspend, 1, 1, "NAME", "context output",
     "refuse a user everything, at once"},
    {"user", "resume", verb_user_resume, 1, 1, "NAME", "context output", "end a suspension"},
    {"user", "emergency", verb_user_emergency, 1, 2, "NAME [yes|no]", "context output",
     "let a user make himself root in an emergency"},
    {"token", "create", verb_token_create, 1, 1, "NAME", "context output role in for save url ca",
     "make a token for the HTTPS API; it is shown once"},
    {"token", "list", verb_token_list, 0, 0, "", "context output watch sort",
     "list tokens of the HTTPS API"},
    {"token", "end", verb_token_end, 1, 1, "NAME", "context output", "end one, at once"},
    {"whoami", NULL, verb_whoami, 0, 0, "", "context output",
     "say who you are to the cluster, and your roles"},
    {"audit", "list", verb_audit_list, 0, 0, "", "context output user object since",
     "list who did what, by default in the last 24h"},
    {"audit", "export", verb_audit_export, 0, 0, "", "context output to ca",
     "write the whole audit log and its signed head into a folder"},
    {"audit", "verify", verb_audit_verify, 1, 1, "DIR", "context output ca until",
     "check an export, without a cluster"},
    {"backup", "create", verb_backup_create, 1, 1, "FILE", "context output stale ca",
     "save the whole cluster in one file"},
    {"backup", "verify", verb_backup_verify, 1, 1, "FILE", "context output ca cluster-key",
     "check a backup and say what it would bring back"},
    {"backup", "restore", verb_backup_restore, 1, 1, "FILE",
     "context output yes ca cluster-key hold no-hold", "bring a backup back into an empty cluster"},
    {"backup", "list", verb_backup_list, 0, 0, "", "context output watch",
     "list the scheduled backups that there are"},
    {"key", "create", verb_key_create, 1, 1, "FILE", "output",
     "make a cluster key, which everything at rest is sealed under"},
    {"key", "list", verb_key_list, 0, 0, "", "context output watch sort",
     "list the data keys and what wraps them"},
    {"key", "rotate", verb_key_rotate, 0, 0, "", "context output",
     "seal under a new data key from now on"},
    {"key", "rewrap", verb_key_rewrap, 0, 0, "", "context output yes",
     "wrap the data keys by the cluster key that the leader has now"},
    {"join", NULL, verb_join, 0, 0, "", "output token-file name context",
     "become a user of a cluster with a token"},
    {"context", "list", verb_context_list, 0, 0, "", "output watch",
     "list the clusters this command knows"},
    {"context", "use", verb_context_use, 1, 1, "NAME", "", "choose one"},
    {"context", "remove", verb_context_remove, 1, 1, "NAME", "", "forget one"},
    {"bench", "call", verb_bench_call, 1, 1, "NAME", "context output concurrency duration payload",
     "measure calls of a function"},
    {"completion", NULL, verb_completion, 1, 1, "bash|zsh|fish", "",
     "print what a shell completes these words by"},
    {"manual", NULL, verb_manual, 1, 1, "DIR", "", "write the man pages of all this into a folder"},
    {"version", NULL, verb_version, 0, 0, "", "output", "print the version"},
};

static const struct syntax syntax = {.verbs = verbs,
                                     .verbs_count = sizeof verbs / sizeof verbs[0],
                                     .options = option_rows,
                                     .options_count = OPTION_ROWS};

/* ---- Help ---- */

static int print_help(FILE *to)
{
    (void)fputs("skep: run functions on a cluster\n\n", to);
    syntax_help(to, &syntax, NULL);
    (void)fputs("\nskep VERB --help lists a verb's options. Exit codes: 0 done, 1 the function or "
                "check failed, 2 usage,\n"
                "3 not reachable, 4 denied, 5 outcome unknown.\n",
                to);
    return to == stdout ? CLI_DONE : CLI_USAGE;
}

static bool is_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "-?") == 0;
}

static bool wants_help(int argc, char *const *argv)
{
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (is_help(argv[i])) {
            return true;
        }
    }
    return false;
}

/* ---- Options ---- */

/* Beside the verb's own. */
struct help_wish {
    int help, usage;
};

static void options_table(const struct verb_row *verb, struct options *o, struct help_wish *wish,
                          struct poptOption out[OPTIONS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < OPTION_ROWS; i++) {
        const struct option_row *row = &option_rows[i];
        if (!syntax_takes(verb, row)) {
            continue;
        }
        CHECK(count < OPTIONS_MAX - 4);
        bool number = row->kind == 'i';
        out[count++] = (struct poptOption){row->name,
                                           row->letter,
                                           row->kind == 'f' ? POPT_ARG_NONE : POPT_ARG_STRING,
                                           number ? NULL : (char *)o + row->offset,
                                           number ? NUMBER_VAL(row->offset) : 0,
                                           row->help,
                                           row->arg};
    }
    const struct poptOption help[] = {
        {"help", 'h', POPT_ARG_NONE, &wish->help, 0, "show this help", NULL},
        {NULL, '?', POPT_ARG_NONE | POPT_ARGFLAG_DOC_HIDDEN, &wish->help, 0, NULL, NULL},
        {"usage", 0, POPT_ARG_NONE, &wish->usage, 0, "show the options on a few lines", NULL},
        POPT_TABLEEND};
    memcpy(out + count, help, sizeof help);
}

static void strip_default(char *name)
{
    const char *plain = qname_strip_default(name);
    memmove(name, plain, strlen(plain) + 1);
}

/* People may write default/NAME; the cluster knows it as NAME alone. */
static void names_strip(const struct verb_row *verb, struct cli *cli)
{
    static const char *const nouns[] = {"bench",  "call",     "dead",     "function",
                                        "logs",   "ps",       "schedule", "invocation",
                                        "secret", "snapshot", "spawn",    "why"};
    for (size_t i = 0; i < sizeof nouns / sizeof nouns[0] && cli->argc > 0; i++) {
        if (strcmp(verb->noun, nouns[i]) == 0) {
            strip_default(cli->args[0]);
        }
    }
    if (cli->options.function != NULL) {
        strip_default(cli->options.function);
    }
}

static int parse_args(const struct verb_row *verb, poptContext context,
                      const struct help_wish *wish, struct cli *cli)
{
    int refused = CLI_DONE;
    int parsed = options_next(context, &cli->options, &refused);
    if (refused != CLI_DONE) {
        return refused;
    }
    if (parsed < -1) {
        return syntax_refuse_option(&syntax, verb, poptBadOption(context, 0), poptStrerror(parsed));
    }
    if (wish->help != 0 || wish->usage != 0) {
        return CLI_DONE;
    }
    cli->args = (char **)(uintptr_t)poptGetArgs(context);
    for (cli->argc = 0; cli->args != NULL && cli->args[cli->argc] != NULL; cli->argc++) {
    }
    if (cli->argc < verb->args_min || cli->argc > verb->args_max) {
        char name[VERB_NAME_BYTES];
        syntax_name(verb, name);
        return cli_usage("usage: skep %s %s; see --help", name, verb->args);
    }
    names_strip(verb, cli);
    const char *output = cli->options.output;
    if (output != NULL && strcmp(output, "json") != 0 && strcmp(output, "table") != 0) {
        return cli_usage("-o %.40s: not table or json", output);
    }
    cli->json = output != NULL && strcmp(output, "json") == 0;
    return CLI_DONE;
}

static void options_free(struct options *o)
{
    for (size_t i = 0; i < OPTION_ROWS; i++) {
        if (option_rows[i].kind == 's') {
            free(*(char **)(void *)((char *)o + option_rows[i].offset));
        }
    }
}

/* ---- Running ---- */

static int run_once(const struct verb_row *verb, struct cli *cli)
{
    int code = verb->run(cli);
    if (code != CLI_UNREACHABLE && code != CLI_DENIED) {
        renewal_after(cli);
    }
    return code;
}

/* Again and again, on a terminal in the same place, until somebody ends the program or it cannot go
 * on. What passes, as an election, does not end it. */
static int watch(const struct verb_row *verb, struct cli *cli)
{
    const char *term = getenv("TERM");
    bool clears = isatty(STDOUT_FILENO) != 0 && (term == NULL || strcmp(term, "dumb") != 0);
    for (bool first = true;; first = false) {
        (void)fputs(clears ? "\033[H\033[J" : first ? "" : "\n", stdout);
        int code = run_once(verb, cli);
        bool written = fflush(stdout) == 0;
        if (!written || code == CLI_USAGE || (first && code != CLI_DONE && code != CLI_FAILED)) {
            return code;
        }
        const struct timespec pause = {.tv_sec = WATCH_S};
        (void)nanosleep(&pause, NULL);
    }
}

/* argv: the title, then the words without those that name the verb. */
static int run_verb(const struct verb_row *verb, int argc, char **argv)
{
    struct cli cli = {.options = {.agents = 1, .check_index = -1}, .syntax = &syntax};
    struct help_wish wish = {0};
    struct poptOption options[OPTIONS_MAX];
    char usage[96];
    options_table(verb, &cli.options, &wish, options);
    poptContext context = poptGetContext(argv[0], argc, (const char **)(uintptr_t)argv, options, 0);
    (void)snprintf(usage, sizeof usage, "[OPTION...] %s\n\n%s", verb->args, verb->help);
    poptSetOtherOptionHelp(context, usage);
    int code = parse_args(verb, context, &wish, &cli);
    if (code == CLI_DONE && wish.help != 0) {
        poptPrintHelp(context, stdout, 0);
    } else if (code == CLI_DONE && wish.usage != 0) {
        poptPrintUsage(context, stdout, 0);
    } else if (code == CLI_DONE) {
        /* A run watches files instead. */
        bool watched = cli.options.watch != 0 && verb->run != verb_run_folder;
        code = watched ? watch(verb, &cli) : run_once(verb, &cli);
    }
    poptFreeContext(context);
    options_free(&cli.options);
    context_config_close(cli.contexts);
    return code;
}

/* No verb has these words: help, or what may have been meant. */
static int run_other(int argc, char **argv, struct verb_words words)
{
    const char *noun = words.noun == 0 ? "" : argv[words.noun];
    if (words.noun != 0 && syntax_has_noun(&syntax, noun) && words.verb == 0 &&
        wants_help(argc, argv)) {
        syntax_help(stdout, &syntax, noun);
        return CLI_DONE;
    }
    if (words.noun != 0) {
        return syntax_refuse(&syntax, noun, words.verb == 0 ? "" : argv[words.verb]);
    }
    if (wants_help(argc, argv)) {
        return print_help(stdout);
    }
    if (argc > 1 && (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "-V") == 0)) {
        struct cli none = {.argc = 0};
        return verb_version(&none);
    }
    return argc < 2
               ? print_help(stderr)
               : cli_usage("%.40s belongs to a verb, and none is named; see skep --help", argv[1]);
}

static int run(int argc, char **argv)
{
    struct verb_words words = syntax_words(&syntax, argc, argv);
    char help[] = "--help";
    if (words.noun != 0 && strcmp(argv[words.noun], "help") == 0) { /* help WORDS: WORDS --help */
        memmove(&argv[words.noun], &argv[words.noun + 1],
                (size_t)(argc - words.noun - 1) * sizeof *argv);
        argv[argc - 1] = help;
        words = syntax_words(&syntax, argc, argv);
    }
    const struct verb_row *verb =
        words.noun == 0
            ? NULL
            : syntax_find(&syntax, argv[words.noun], words.verb == 0 ? NULL : argv[words.verb]);
    if (verb == NULL) {
        return run_other(argc, argv, words);
    }
    char title[VERB_NAME_BYTES + 8], name[VERB_NAME_BYTES];
    syntax_name(verb, name);
    (void)snprintf(title, sizeof title, "skep %s", name);
    argv[0] = title;
    int count = 1;
    for (int i = 1; i < argc; i++) {
        if (i != words.noun && i != words.verb) {
            argv[count++] = argv[i];
        }
    }
    argv[count] = NULL;
    return run_verb(verb, count, argv);
}

int main(int argc, char **argv)
{
    /* nng's threads may still be freeing connections when main returns: OpenSSL stays usable. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    (void)signal(SIGPIPE, SIG_IGN);
    standard_output_open();
    /* What went wrong is told once, as this program's own message. */
    log_open("skep", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    return standard_output_close(run(argc, argv));
}
