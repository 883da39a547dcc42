/* What the files of the command line share: options, verbs, output, exit codes.
 *
 * Thread: one. */
#ifndef CLI_COMMON_CLI_H
#define CLI_COMMON_CLI_H

#include "cli/client/client.h"
#include "common/config/config.h"
#include "proto/message.h"
#include "proto/record.h"

#include <stdio.h>

enum exit_code {
    CLI_DONE = 0,
    CLI_FAILED = 1, /* the function or the check failed */
    CLI_USAGE = 2,
    CLI_UNREACHABLE = 3,
    CLI_DENIED = 4,
    CLI_UNKNOWN = 5, /* the outcome is not known */
    CLI_REFUSED = 6, /* a guard refused an exercise */
};

/* Between the values of a repeated option that may contain commas. */
#define OPTION_SEPARATOR '\x1f'

/* The values of the options that commands read; each command's row says which it takes. */
struct options {
    char *output, *context, *data, *file, *timeout, *cluster, *dir, *out, *role, *name, *reason;
    char *token_file, *duration, *valid;
    char *key, *delay, *at, *deadline, *ttl, *function, *node, *traceparent;
    int yes, detach, follow, plan, schedulers, agents, concurrency, payload, tail, port, gpus;
    char *ca, *cluster_key, *walls_not_needed;
    int each, wait, priority, stale, time, hold, no_hold, at_once, now;
    char *config, *idle;
    long long check_index; /* -1: not given */
    int watch, times, all, lines, stream, tty;
    char *sort, *since, *until, *user, *object, *action, *to;
    char *apt_url, *apt_key, *pool, *archive, *archive_url, *archive_sha256, *version;
    int uses, cloud_init;
    int no_browser, no_web, restart, sudo;
    char *allow_faults;
    char *address, *root, *recovery_file;
    int web, restore, force, quick, prune, no_hosts, no_build_tools;
    char *scheduler_hosts, *agent_hosts, *web_hosts, *advertise, *ssh, *packages, *parallel, *away;
    char *restore_from, *backups, *backup, *label;
    int no_backup, no_test, no_trial, no_drain, no_restart, no_images;
    char *in, *lasting, *overlap, *grant, *url;
    int save, apply, days;
    char *every, *keep, *credentials, *endpoint, *endpoint_ca, *region;
    int payloads, no_payloads, instance_role, partial;
    char *zone, *host, *gateway, *share, *scale, *check, *except;
    char *grep, *range, *state, *month, *by;
    int attempt, limit, no_wait;
    int locked, rebuild, remote, verbose;
    char *build_env;
    char *saved, *save_as, *subdirectory;
    char *canary, *revision;
    char *lease;
    int lease_detached;
    char *certificate, *preview_port;
};

/* How the records of a query are printed. */
struct cli_listing {
    const char *const *columns; /* see output_records */
    const char *none;           /* what a terminal gets for a table without rows */
    /* Rewrites cells for a table, with new texts in the arena; may be NULL. */
    void (*tell)(struct records *r, struct arena *a);
    /* Orders the rows of a table that has no --sort; may be NULL. */
    void (*order)(struct records *r, struct arena *a);
};

/* The query or the action that a command's row names. The first argument is the request's name;
 * an action gets a second argument as "value". */
struct cli_request {
    const char *query;
    struct cli_listing listing;
    const char *action, *done; /* done: what is printed after the action */
    uint32_t timeout_ms;       /* of the action; 0: CLIENT_REQUEST_MS */
};

struct cli {
    struct options options;
    int argc;
    char **args; /* behind the verb */
    bool json;
    struct context_config *contexts;
    struct json_t *above; /* in a builder: the workspaces above the directory; may be NULL */
    bool without_modules; /* in a builder: each node_modules was sent empty */
    bool connected;       /* a client was opened by a context */
    bool has_name;        /* The first argument is a name that --in has gone into. */
    bool of_images;       /* OF_IMAGES */
    uint64_t told_ms;     /* see cli_tell_waiting */
    const struct cli_request *request;
    struct pair *sent; /* the arguments of the request's action */
    size_t sent_count;
};

typedef int (*verb_run)(struct cli *cli);

/* Prints "skep: message" and answers the exit code that fits. */
int cli_fail(struct status s, const char *message);
int cli_usage(const char *format, ...) __attribute__((format(printf, 1, 2)));
enum exit_code cli_exit_code(enum status_code code);

/* The contexts' file: $SKEP_CONTEXTS, else $XDG_CONFIG_HOME/skep/contexts.yaml, else
 * ~/.config/skep/contexts.yaml. */
struct status contexts_path(char *out, size_t out_size, struct errmsg *msg);
/* Makes the folders above a file, 0700; what fails shows when the file is written. */
void parents_make(const char *path);
/* Reads it, in place of what *out has, which is NULL at first; a file that is not there gives an
 * empty list. */
struct status contexts_load(struct context_config **out, struct errmsg *msg);
struct status contexts_save(const struct context_config *c, struct errmsg *msg);

/* Opens a client for the chosen context. On failure *code is the exit code and the message was
 * printed. */
struct client *cli_connect(struct cli *cli, int *code);
/* While no scheduler takes a request: says on a terminal every few seconds what is waited for.
 * *told_ms is the caller's, from 0. */
void cli_tell_waiting(struct client *c, uint64_t waited_ms, uint64_t *told_ms);
/* Asks and checks the answer's own code too; a failure is printed and *code set. True on
 * success. */
bool cli_ask(struct cli *cli, struct client *c, const struct message *m, uint32_t timeout_ms,
             struct arena *a, struct message *answer, int *code);
/* Has the connection follow to the leader, by a question that needs no permission; uploads would go
 * astray otherwise. False: a failure was printed, with *code set. */
bool cli_leader_find(struct client *c, uint32_t timeout_ms, int *code);
/* Uploads, then asks for what needs the upload. A new leader may lack what the last one was given:
 * then it gets it too. Otherwise as cli_ask. */
bool cli_upload(struct client *c, bool (*upload)(void *data, int *code), void *data,
                const struct message *m, uint32_t timeout_ms, struct arena *a,
                struct message *answer, int *code);

/* "" when the command has no argument. */
const char *cli_first_arg(const struct cli *cli);
/* Sends the request of the command's row and prints the answer. */
int cli_forward(struct cli *cli);
/* Sends a query and prints its records. */
int cli_query(struct cli *cli, const char *what, const char *name, const struct cli_listing *l);
/* Connects, asks a question, and hands the answer to a function, whose exit code it returns. All of
 * the answer is borrowed until that function returns. */
struct cli_answer {
    struct client *client;
    struct records records;
    struct arena arena; /* of the records */
    const void *data;   /* the caller's */
};
typedef int (*cli_then)(struct cli *cli, struct cli_answer *answer);
int cli_query_then(struct cli *cli, const char *what, const char *name, cli_then then,
                   const void *data);
/* The same for a function that asks by itself: it gets the client, and no records. */
int cli_connect_then(struct cli *cli, cli_then then, const void *data);
/* Asks it over a connection that is there; the answer's records are borrowed from the arena. False
 * when that failed, which was printed then, with *code set. */
bool cli_records(struct cli *cli, struct client *c, const char *what, const char *name,
                 struct arena *a, struct records *out, int *code);
/* The same without printing. */
struct status cli_records_ask(struct client *c, const char *what, const char *name, struct arena *a,
                              struct records *out, struct errmsg *msg);
/* The same for a query with more fields. An answer that needs several messages is sorted by its
 * first field, and has their number in `pages`. */
struct status cli_records_query(struct client *c, struct query q, struct arena *a,
                                struct records *out, struct errmsg *msg);
/* The same with a timeout for each page. */
struct status cli_records_within(struct client *c, struct query q, uint32_t timeout_ms,
                                 struct arena *a, struct records *out, struct errmsg *msg);
/* The same for a caller that continues after a failure, which has its code and no rows. */
struct records cli_rows(struct client *c, const char *what, const char *name, uint32_t timeout_ms,
                        struct arena *a);
/* Appends the rows to a list of struct record; what they point to is copied into the arena. */
void records_keep(const struct records *r, struct arena *a, struct buffer *rows);
/* Sends an administrative action and prints what it answers; done: in a word, or NULL to print
 * nothing. */
int cli_admin(struct cli *cli, const char *action, const char *name, struct pair *args,
              size_t count, const char *done);
/* Keeps the rows of --in, if the command has no name. */
void cli_rows_select(const struct cli *cli, struct records *r);
/* After a list of --in that is empty: warns if the user can see no such namespace. */
void cli_namespace_warn(const struct cli *cli, struct client *c, const struct records *r);
/* Sorts and prints the rows as the listing says. */
int cli_listing_print(struct cli *cli, const struct cli_listing *l, struct cli_answer *answer);
/* Asks "WHAT? [y/N]" on a terminal; without one, --yes is required. */
bool cli_confirm(struct cli *cli, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* output.c: a table has the columns that are named, each by its key or as "HEADING=KEY"; one with a
 * '?' in front is left out where no row has anything for it. Columns NULL: each field is a line.
 * Times and sizes are put as people read them, in JSON they stay numbers. */
int output_records(FILE *to, bool json, const struct records *r, const char *const *columns);
/* The same on standard output. A terminal gets the line `none` for a table without rows. */
int output_list(bool json, const struct records *r, const char *const *columns, const char *none);
/* One record and what it consists of: lines and, below them, a table; in JSON the parts are a list
 * in the record, under the key. */
int output_whole(FILE *to, bool json, const struct records *whole, const char *key,
                 const struct records *parts, const char *const *columns);
/* What an action has done: a text for people, in JSON the fields as one record. */
int output_done(const struct cli *cli, struct pair *fields, size_t count, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Prints a JSON value and takes it. flags are jansson's; 0: on one line. */
struct json_t;
int output_json(FILE *to, struct json_t *value, size_t flags);
/* by: --sort, a column's name with a '-' in front for the largest first, or NULL. INVALID when
 * there is no such column. */
struct status records_sort(struct records *r, const char *const *columns, const char *by,
                           struct errmsg *msg);
/* By the first field. */
void records_sort_first(struct records *r);
bool record_is(const struct record *r, const char *key, const char *value);
/* NULL: no row has this value. */
const struct record *records_find(const struct records *r, const char *key, const char *value);
/* Writes a text of a function or a peer with each control character that could rule a terminal as
 * '?'. */
void output_safe(FILE *to, struct bytes text);
/* The same on one line: newlines and tabs become spaces, so that no text passes for another row. */
void output_text(FILE *to, const char *text);
/* Before a secret is printed: where standard output is a file, it becomes its owner's alone. */
void output_keep_private(void);

/* cells.c: for cli_listing.order and cli_listing.tell. */
void cells_order_decisions(struct records *r, struct arena *a);
void cells_of_instances(struct records *r, struct arena *a);
void cells_of_decisions(struct records *r, struct arena *a);
void cells_of_nodes(struct records *r, struct arena *a);

/* input.c: reads a whole file, or standard input for "-", up to max bytes. */
struct status input_read(const char *path, size_t max, struct buffer *out, struct errmsg *msg);
/* Wipes and frees a buffer. */
void secret_close(struct buffer *b);
/* The file that --file or - names for the payload; NULL: none. */
struct status payload_path(const struct cli *cli, const char **out, struct errmsg *msg);
/* The payload that --data, --file or - give, at most one of them. */
struct status payload_read(const struct cli *cli, size_t max, struct buffer *out,
                           struct errmsg *msg);
/* True when none is given though standard input holds data: *code and a message say so. Asked after
 * connecting, when a pipe's other end has had its time. Also warns of --data @FILE. */
bool payload_forgotten(const struct cli *cli, int *code);
/* text NULL: otherwise. */
struct status duration_of(const char *what, const char *text, uint64_t otherwise_ms, uint64_t *ms,
                          struct errmsg *msg);
/* --for of a binding or token. INVALID for 0, which would mean no end. */
struct status lasting_of(const char *text, uint64_t otherwise_ms, uint64_t *ms, struct errmsg *msg);
/* --timeout of a call or an attempt: at most 24 h. text NULL: 0. */
struct status timeout_of(const char *text, uint32_t *ms, struct errmsg *msg);

/* An option such as --since: a time from now back, as 10m, or a date. text NULL: *out stays. */
struct status when_parse(const char *option, const char *text, uint64_t *out, struct errmsg *msg);
/* The CA that backups and audit logs are signed under: --ca FILE, or the context's. The caller
 * frees it with mem_free. */
struct status signer_ca_read(struct cli *cli, char **pem, struct errmsg *msg);

/* The commands that do more than forward a request. */
int verb_access_adopt(struct cli *cli);
int verb_access_can(struct cli *cli);
int verb_access_emergency(struct cli *cli);
int verb_access_grant(struct cli *cli);
int verb_access_mode(struct cli *cli);
int verb_access_review(struct cli *cli);
int verb_access_who(struct cli *cli);
int verb_app_logs(struct cli *cli);
int verb_app_show(struct cli *cli);
int verb_audit_export(struct cli *cli);
int verb_audit_list(struct cli *cli);
int verb_audit_verify(struct cli *cli);
int verb_backup_create(struct cli *cli);
int verb_backup_download(struct cli *cli);
int verb_backup_restore(struct cli *cli);
int verb_backup_schedule(struct cli *cli);
int verb_backup_verify(struct cli *cli);
int verb_bench_call(struct cli *cli);
int verb_ca_init(struct cli *cli);
int verb_ca_issue(struct cli *cli);
int verb_ca_list(struct cli *cli);
int verb_ca_renew(struct cli *cli);
int verb_ca_token(struct cli *cli);
int verb_ca_unpack(struct cli *cli);
int verb_call(struct cli *cli);
int verb_cluster_export(struct cli *cli);
int verb_cluster_finalize(struct cli *cli);
int verb_cluster_recover(struct cli *cli);
int verb_cluster_status(struct cli *cli);
int verb_cluster_up(struct cli *cli);
int verb_cluster_upgrade(struct cli *cli);
int verb_completion(struct cli *cli);
int verb_context_list(struct cli *cli);
int verb_context_remove(struct cli *cli);
int verb_context_use(struct cli *cli);
int verb_dashboard(struct cli *cli);
int verb_dead_purge(struct cli *cli);
int verb_release(struct cli *cli);
int verb_deploy(struct cli *cli);
int verb_dev(struct cli *cli);
int verb_dev_status(struct cli *cli);
int verb_dev_stop(struct cli *cli);
int verb_dev_agents(struct cli *cli);
int verb_dev_supervise(struct cli *cli);
int verb_domain_add(struct cli *cli);
int verb_domain_remove(struct cli *cli);
int verb_evidence_export(struct cli *cli);
int verb_evidence_verify(struct cli *cli);
int verb_exec(struct cli *cli);
int verb_exercise_forget(struct cli *cli);
int verb_exercise_list(struct cli *cli);
int verb_exercise_plan(struct cli *cli);
int verb_exercise_run(struct cli *cli);
int verb_exercise_shadow(struct cli *cli);
int verb_exercise_stop(struct cli *cli);
int verb_function_delete(struct cli *cli);
int verb_function_rollback(struct cli *cli);
int verb_function_metrics(struct cli *cli);
int verb_function_restart(struct cli *cli);
int verb_lease(struct cli *cli);
int verb_release_promote(struct cli *cli);
int verb_release_status(struct cli *cli);
int verb_function_show(struct cli *cli);
int verb_host_check(struct cli *cli);
int verb_host_drain(struct cli *cli);
int verb_host_init(struct cli *cli);
int verb_host_join(struct cli *cli);
int verb_host_leave(struct cli *cli);
int verb_host_resume(struct cli *cli);
int verb_image_import(struct cli *cli);
int verb_invocation_act(struct cli *cli);
int verb_invocation_list(struct cli *cli);
int verb_invocation_show(struct cli *cli);
int verb_isolation_run(struct cli *cli);
int verb_isolation_status(struct cli *cli);
int verb_join(struct cli *cli);
int verb_key_create(struct cli *cli);
int verb_login(struct cli *cli);
int verb_logout(struct cli *cli);
int verb_logs(struct cli *cli);
int verb_manual(struct cli *cli);
int verb_metrics(struct cli *cli);
int verb_node_drain(struct cli *cli);
int verb_node_label(struct cli *cli);
int verb_node_remove(struct cli *cli);
int verb_node_roll(struct cli *cli);
int verb_node_show(struct cli *cli);
int verb_pool_run(struct cli *cli);
int verb_pool_set(struct cli *cli);
int verb_pool_show(struct cli *cli);
int verb_result(struct cli *cli);
int verb_invocation_input(struct cli *cli);
int verb_retention_status(struct cli *cli);
int verb_retention_verify(struct cli *cli);
int verb_run_folder(struct cli *cli);
int verb_serve(struct cli *cli);
int verb_as_modal(struct cli *cli);
int verb_secret_set(struct cli *cli);
int verb_setting_get(struct cli *cli);
int verb_setting_list(struct cli *cli);
int verb_sandbox_renew(struct cli *cli);
int verb_sandbox_url(struct cli *cli);
int verb_shell(struct cli *cli);
int verb_snapshot_query(struct cli *cli);
int verb_spawn(struct cli *cli);
int verb_sso_set(struct cli *cli);
int verb_stats(struct cli *cli);
int verb_usage(struct cli *cli);
int verb_support_bundle(struct cli *cli);
int verb_token_create(struct cli *cli);
int verb_token_personal(struct cli *cli);
int verb_token_rotate(struct cli *cli);
int verb_user_emergency(struct cli *cli);
int verb_version(struct cli *cli);
int verb_volume_check(struct cli *cli);
int verb_volume_delete(struct cli *cli);
int verb_volume_get(struct cli *cli);
int verb_volume_list(struct cli *cli);
int verb_volume_ls(struct cli *cli);
int verb_volume_put(struct cli *cli);
int verb_webhook_set(struct cli *cli);
int verb_webhook_test(struct cli *cli);
int verb_why(struct cli *cli);
int verb_vuln_list(struct cli *cli);
int verb_vuln_scan(struct cli *cli);
int verb_vuln_show(struct cli *cli);

#endif
