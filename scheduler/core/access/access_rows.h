/* The table of requests: a row for each message, query and action that a user can send. The gate
 * (gate.h) authorizes a request by its row, and roles.c lets users send the messages of these rows.
 * The row of a query or an action also declares its handler, so no handler runs without a
 * permission. The table is macros only: expanding some of its columns links nothing.
 *
 *     USER_MESSAGES       A(TYPE, name, permission, object, audit)
 *     QUERIES, ACTIONS    A(name, permission, object, audit, handler)
 *
 * permission: one of scheduler/state/access.h; UPLOAD: any that brings code or images; SOME: any at
 *     all, or to be an emergency user; EXERCISES: exercise.run or function.deploy; AUDITS:
 *     access.read or audit.read; SCRAPES: function.read or metrics.read; ANYBODY: none.
 * object, where the permission is needed:
 *     CLUSTER      in the cluster
 *     SOMEWHERE    in any scope. The receiver lists only what gate_sees, or the command is judged
 *                  when it is applied
 *     NAMED        at the function or secret that the request names; without a name as SOMEWHERE
 *     SCOPE        in the scope that a query names; without a name, or for cluster, as SOMEWHERE
 *     SPEC         at the function of a deploy
 *     IMAGE        in the cluster; for an image of a namespace, function.deploy there is enough
 *     DOMAIN       in the cluster; to replace a certificate, function.publish in the domain's
 *                  namespace is enough
 *     ROLLBACK     at the function, with what a deploy of the chosen revision needs
 *     PROMOTE      at the function, with what a deploy of its canary needs
 *     BUILDER      anywhere in the namespace of the builder that the request names. Holds of a
 *                  builder, and the requests about one's own holds, need the same
 *     NAMESPACE    in the namespace of the cache or lease that the request names
 *     SCALE        at the function; a raised priority takes placement.priority, too
 *     INVOCATION   at the function of the stored invocation
 *     OWN          the same; for who spawned it, invocation.spawn is enough
 *     REDRIVE      as INVOCATION; giving another user's input to new code takes payload.read, too
 *     LOGS         at the function, or at that of the instance
 *     SCRAPE       at the function; in a private namespace, by a role within it. A metrics_query
 *                  that names a function has this row, instance_metrics
 *     JOINER       in the cluster; the role that is to join chooses the permission
 *     SETTING      in the cluster; how long data and records are kept takes access.change, too
 *     RETENTION    in the cluster, and access.change, too
 *     EXERCISE     exercise.run in the cluster, or for a run without targets, function.deploy at
 *                  its function; a run with both needs both
 * audit:
 *     APPLIED      from its command, when that is applied
 *     NOTED        a record when it is let in, since no command tells of it
 *     COUNTED      counted by user and object
 *     READ         a record, committed before the first byte; COUNTED for what is one's own
 *     NONE         names and states; only refusals are counted
 * handler, which runs only on the leader unless noted:
 *     QUERY(fn)    in the core; fills the table that is sent as the answer
 *     COMMAND(fn)  in the core; builds one log command, whose result is sent as the answer
 *     CORE(fn)     in the core; sends its own answer
 *     SERVER(fn)   in scheduler/server, for what needs keys, files or Raft; sends its own answer.
 *                  gate_may and gate_sees always allow there, so the row must do all authorization
 *     LOCAL(fn)    as SERVER, but on any scheduler, so the answer may be stale
 *     CHECKED(check, fn)  check runs as LOCAL; it answers, or passes the request to COMMAND(fn) */
#ifndef SCHEDULER_CORE_ACCESS_ACCESS_ROWS_H
#define SCHEDULER_CORE_ACCESS_ACCESS_ROWS_H

#include "common/arena.h"
#include "scheduler/core/core.h"

/* Beside query and admin, which have the tables below. */
#define USER_MESSAGES(A)                                                                           \
    A(CALL, "call", FUNCTION_CALL, NAMED, COUNTED)                                                 \
    A(HOLD_SAVE, "hold_save", FUNCTION_CALL, NAMED, APPLIED)                                       \
    A(CALL_CANCEL, "call_cancel", ANYBODY, CLUSTER, NONE)                                          \
    A(CREDIT, "credit", ANYBODY, CLUSTER, NONE)                                                    \
    A(ITEMS, "items", ANYBODY, CLUSTER, NONE)                                                      \
    A(SPAWN, "spawn", INVOCATION_SPAWN, NAMED, APPLIED)                                            \
    A(PART_PUT, "part_put", INVOCATION_SPAWN, NAMED, NONE)                                         \
    A(OUTCOME_QUERY, "outcome_query", PAYLOAD_READ, OWN, READ)                                     \
    A(CHUNK_QUERY, "chunk_query", UPLOAD, SOMEWHERE, NONE)                                         \
    A(CHUNK_PUT, "chunk_put", UPLOAD, SOMEWHERE, NONE)                                             \
    A(DEPLOY, "deploy", FUNCTION_DEPLOY, SPEC, APPLIED)                                            \
    A(SECRET_PUT, "secret_put", SECRET_WRITE, NAMED, APPLIED)                                      \
    A(IMAGE_PUT, "image_put", IMAGE_CHANGE, IMAGE, APPLIED)                                        \
    A(VULN_REPORT, "vuln_report", NODE_CHANGE, CLUSTER, APPLIED)                                   \
    A(LOGS, "logs", LOG_READ, LOGS, READ)                                                          \
    A(METRICS_QUERY, "metrics_query", METRICS_READ, CLUSTER, NONE)                                 \
    A(RENEW, "renew", ANYBODY, CLUSTER, NONE)                                                      \
    A(PAYLOAD_PUT, "payload_put", BACKUP_RESTORE, CLUSTER, NONE)                                   \
    A(BACKUP_GET, "backup_get", BACKUP_READ, CLUSTER, READ)                                        \
    A(AUDIT_GET, "audit_get", AUDIT_READ, CLUSTER, READ)                                           \
    A(BACKUP_DATA, "backup_data", BACKUP_RESTORE, CLUSTER, APPLIED)

#define QUERIES(A)                                                                                 \
    A("cluster", SOME, SOMEWHERE, NONE, LOCAL(members_status))                                     \
    A("timeout", SOME, NAMED, NONE, LOCAL(timeout_query))                                          \
    A("applications", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_applications))                     \
    A("application", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_application))                       \
    A("application_functions", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_application_functions))   \
    A("application_revisions", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_application_revisions))   \
    A("functions", FUNCTION_READ, NAMED, NONE, QUERY(ask_functions))                               \
    A("function", FUNCTION_READ, NAMED, NONE, QUERY(ask_function))                                 \
    A("function_settings", FUNCTION_DEPLOY, NAMED, COUNTED, QUERY(ask_function_settings))          \
    A("function_alerts", FUNCTION_READ, NAMED, NONE, QUERY(ask_function_alerts))                   \
    A("function_manifest", FUNCTION_READ, NAMED, NONE, QUERY(ask_function_manifest))               \
    A("function_diff", FUNCTION_READ, NAMED, NONE, QUERY(ask_function_diff))                       \
    A("function_fit", FUNCTION_READ, NAMED, NONE, QUERY(ask_function_fit))                         \
    A("history", FUNCTION_READ, NAMED, NONE, QUERY(ask_history))                                   \
    A("changes", FUNCTION_READ, NAMED, NONE, QUERY(ask_changes))                                   \
    A("failures", FUNCTION_READ, NAMED, NONE, QUERY(ask_failures))                                 \
    A("releases", FUNCTION_READ, NAMED, NONE, QUERY(ask_releases))                                 \
    A("release", FUNCTION_READ, NAMED, NONE, QUERY(ask_release))                                   \
    A("recent", FUNCTION_READ, NAMED, NONE, QUERY(ask_recent))                                     \
    A("recent_functions", FUNCTION_READ, NAMED, NONE, QUERY(ask_recent_functions))                 \
    A("usage", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_usage))                                   \
    A("outages", FUNCTION_READ, NAMED, NONE, QUERY(ask_outages))                                   \
    A("stranded", FUNCTION_READ, NAMED, NONE, QUERY(ask_stranded))                                 \
    A("instances", FUNCTION_READ, NAMED, NONE, QUERY(ask_instances))                               \
    A("metrics_targets", SCRAPES, NAMED, NONE, QUERY(ask_metrics_targets))                         \
    A("snapshots", FUNCTION_READ, NAMED, NONE, QUERY(ask_snapshots))                               \
    A("snapshot", FUNCTION_READ, NAMED, NONE, QUERY(ask_snapshot))                                 \
    A("snapshot_why", FUNCTION_READ, NAMED, NONE, QUERY(ask_snapshot_why))                         \
    A("shared_volumes", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_shared_volumes))                 \
    A("caches", FUNCTION_READ, NAMED, NONE, QUERY(ask_caches))                                     \
    A("why", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_why))                                       \
    A("invocations", FUNCTION_READ, NAMED, NONE, QUERY(ask_invocations))                           \
    A("invocation", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_invocation))                         \
    A("attempts", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_attempts))                             \
    A("dead", FUNCTION_READ, NAMED, NONE, QUERY(ask_dead))                                         \
    A("sandboxes", FUNCTION_READ, NAMED, NONE, QUERY(ask_sandboxes))                               \
    A("schedules", FUNCTION_READ, NAMED, NONE, QUERY(ask_schedules))                               \
    A("secrets", FUNCTION_READ, NAMED, NONE, QUERY(ask_secrets))                                   \
    A("secret_status", FUNCTION_READ, NAMED, NONE, QUERY(ask_secret_status))                       \
    A("domains", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_domains))                               \
    A("images", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_images))                                 \
    A("image", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_image))                                   \
    A("image_space", UPLOAD, NAMED, NONE, QUERY(ask_image_space))                                  \
    A("saved", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_saved))                                   \
    A("pythons", SOME, SOMEWHERE, NONE, QUERY(ask_pythons))                                        \
    A("offers", SOME, SOMEWHERE, NONE, QUERY(ask_offers))                                          \
    A("nodes", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_nodes))                                      \
    A("node", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_node))                                        \
    A("gateways", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_gateways))                                \
    A("single_points", CLUSTER_READ, CLUSTER, NONE, SERVER(single_points_query))                   \
    A("drain", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_drain))                                      \
    A("pools", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_pools))                                      \
    A("pool", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_pool))                                        \
    A("pool_pairs", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_pool_pairs))                            \
    A("machines", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_machines))                                \
    A("pool_orders", NODE_CHANGE, CLUSTER, NONE, CORE(pool_orders_query))                          \
    A("exercises", SOME, SOMEWHERE, NONE, QUERY(ask_exercises))                                    \
    A("vulns", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_vulns))                                   \
    A("vuln", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_vuln))                                     \
    A("vuln_status", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_vuln_status))                       \
    A("inventories", FUNCTION_READ, SOMEWHERE, NONE, QUERY(ask_inventories))                       \
    A("inventory", NODE_CHANGE, CLUSTER, NONE, QUERY(ask_inventory))                               \
    A("gpus", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_gpus))                                        \
    A("isolation", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_isolation))                              \
    A("isolation_checks", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_isolation_checks))                \
    A("retention", CLUSTER_READ, CLUSTER, NONE, SERVER(surveys_query))                             \
    A("retention_verify", CLUSTER_READ, CLUSTER, NOTED, SERVER(surveys_verify))                    \
    A("alerts", CLUSTER_READ, CLUSTER, NONE, CORE(alerts_query))                                   \
    A("webhooks", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_webhooks))                                \
    A("tenants", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_tenants))                                  \
    A("settings", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_settings))                                \
    A("daemons", CLUSTER_READ, CLUSTER, NONE, SERVER(daemons_query))                               \
    A("keys", CLUSTER_READ, CLUSTER, NONE, SERVER(seals_query))                                    \
    A("encryption", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_encryption))                            \
    A("backups", CLUSTER_READ, CLUSTER, NONE, SERVER(backups_query))                               \
    A("backup_schedule", CLUSTER_READ, CLUSTER, NONE, SERVER(backup_settings_query))               \
    A("tokens", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_tokens))                                    \
    A("revoked", CLUSTER_READ, CLUSTER, NONE, QUERY(ask_revoked))                                  \
    A("certificates", ACCESS_READ, CLUSTER, NONE, QUERY(ask_certificates))                         \
    A("whoami", ANYBODY, CLUSTER, NONE, QUERY(ask_whoami))                                         \
    A("permissions", SOME, SOMEWHERE, NONE, QUERY(ask_permissions))                                \
    A("namespaces", SOME, SOMEWHERE, NONE, QUERY(ask_namespaces))                                  \
    A("namespace", SOME, SOMEWHERE, NONE, QUERY(ask_namespaces))                                   \
    A("namespace_usage", SOME, SOMEWHERE, NONE, QUERY(ask_namespace_usage))                        \
    A("roles", SOME, SOMEWHERE, NONE, QUERY(ask_roles))                                            \
    A("bindings", SOME, SOMEWHERE, NONE, QUERY(ask_bindings))                                      \
    A("access_who", SOME, SOMEWHERE, NONE, QUERY(ask_access_who))                                  \
    A("access_review", ACCESS_READ, SCOPE, NONE, QUERY(ask_access_review))                         \
    A("audit", AUDITS, SCOPE, READ, SERVER(audit_owners_query))                                    \
    A("access_can", SOME, SOMEWHERE, NONE, QUERY(ask_access_can))                                  \
    A("access_adopt", ACCESS_READ, CLUSTER, NONE, QUERY(ask_access_adopt))                         \
    A("access_unchecked", ACCESS_READ, CLUSTER, NONE, QUERY(ask_access_unchecked))                 \
    A("sso", ACCESS_READ, CLUSTER, NONE, QUERY(ask_sso))                                           \
    A("sso_groups", ACCESS_READ, CLUSTER, NONE, QUERY(ask_sso_groups))                             \
    A("sso_users", ACCESS_READ, CLUSTER, NONE, QUERY(ask_sso_users))                               \
    A("users", ACCESS_READ, CLUSTER, NONE, QUERY(ask_users))                                       \
    A("api_tokens", ACCESS_READ, SOMEWHERE, NONE, QUERY(ask_api_tokens))

#define ACTIONS(A)                                                                                 \
    A("application.delete", FUNCTION_DEPLOY, NAMED, APPLIED, CORE(application_deletion_begin))     \
    A("function.delete", FUNCTION_DEPLOY, NAMED, APPLIED, COMMAND(make_function_delete))           \
    A("function.rollback", FUNCTION_DEPLOY, ROLLBACK, APPLIED, COMMAND(make_function_rollback))    \
    A("function.scale", FUNCTION_DEPLOY, SCALE, APPLIED, COMMAND(make_function_scale))             \
    A("function.restart", FUNCTION_DEPLOY, NAMED, APPLIED, COMMAND(make_function_restart))         \
    A("lease.renew", FUNCTION_DEPLOY, NAMESPACE, NONE, CORE(deploy_leases_renew))                  \
    A("lease.end", FUNCTION_DEPLOY, NAMESPACE, APPLIED, CORE(deploy_leases_end))                   \
    A("schedule.run", FUNCTION_DEPLOY, NAMED, NOTED, CORE(schedules_run))                          \
    A("builder.prepare", FUNCTION_DEPLOY, BUILDER, APPLIED, SERVER(builder_functions_prepare))     \
    A("release.promote", FUNCTION_DEPLOY, PROMOTE, APPLIED, COMMAND(make_release_promote))         \
    A("release.abort", FUNCTION_DEPLOY, NAMED, APPLIED, COMMAND(make_release_abort))               \
    A("snapshot.delete", FUNCTION_DEPLOY, NAMED, NOTED, CORE(snapshot_orders_delete))              \
    A("snapshot.verify", FUNCTION_DEPLOY, NAMED, NOTED, CORE(snapshot_orders_verify))              \
    A("snapshot.renew", FUNCTION_DEPLOY, NAMED, NOTED, CORE(snapshot_orders_renew))                \
    A("cache.delete", FUNCTION_DEPLOY, NAMESPACE, NOTED, CORE(node_volumes_delete))                \
    A("invocation.cancel", INVOCATION_CHANGE, OWN, APPLIED, CORE(admin_cancel))                    \
    A("sandbox.url", INVOCATION_CHANGE, OWN, NONE, CORE(sandbox_links_create))                     \
    A("sandbox.tunnels", INVOCATION_CHANGE, OWN, NONE, CORE(sandbox_links_list_tunnels))           \
    A("sandbox.tag", INVOCATION_CHANGE, OWN, COUNTED, CORE(admin_sandbox_tag))                     \
    A("sandbox.renew", INVOCATION_CHANGE, OWN, COUNTED, CORE(admin_sandbox_renew))                 \
    A("dead.redrive", INVOCATION_CHANGE, REDRIVE, APPLIED, CORE(admin_redrive))                    \
    A("invocation.release", INVOCATION_CHANGE, OWN, APPLIED, CORE(admin_release))                  \
    A("dead.purge", INVOCATION_CHANGE, INVOCATION, APPLIED, CORE(admin_purge))                     \
    A("secret.find", SECRET_WRITE, NAMED, COUNTED, CORE(application_secrets_find))                 \
    A("secret.delete", SECRET_WRITE, NAMED, APPLIED, COMMAND(make_secret_delete))                  \
    A("domain.add", SETTING_CHANGE, DOMAIN, APPLIED, CHECKED(domain_check_add, make_domain_add))   \
    A("domain.remove", SETTING_CHANGE, CLUSTER, APPLIED, COMMAND(make_domain_remove))              \
    A("image.delete", IMAGE_CHANGE, IMAGE, APPLIED, COMMAND(make_image_delete))                    \
    A("image.drop", FUNCTION_DEPLOY, NAMED, APPLIED, COMMAND(make_image_drop))                     \
    A("image.gc", IMAGE_CHANGE, CLUSTER, APPLIED, COMMAND(make_image_gc))                          \
    A("saved.delete", INVOCATION_SPAWN, SOMEWHERE, APPLIED, COMMAND(make_saved_delete))            \
    A("node.cordon", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_node_cordon))                     \
    A("node.uncordon", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_node_uncordon))                 \
    A("node.drain", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_node_drain))                       \
    A("node.label", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_node_label))                       \
    A("node.remove", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_node_remove))                     \
    A("gateway.remove", MEMBER_CHANGE, CLUSTER, APPLIED, COMMAND(make_gateway_remove))             \
    A("pool.set", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_pool_set))                           \
    A("pool.delete", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_pool_delete))                     \
    A("pool.pause", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_pool_pause))                       \
    A("pool.resume", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_pool_resume))                     \
    A("pool.report", NODE_CHANGE, CLUSTER, NONE, CORE(pool_orders_report))                         \
    A("exercise.check", EXERCISES, EXERCISE, NONE, SERVER(drills_request))                         \
    A("exercise.begin", EXERCISES, EXERCISE, APPLIED, COMMAND(make_exercise_begin))                \
    A("exercise.renew", EXERCISES, EXERCISE, NONE, COMMAND(make_exercise_renew))                   \
    A("exercise.step", EXERCISES, EXERCISE, APPLIED, SERVER(drills_request))                       \
    A("exercise.status", EXERCISES, EXERCISE, NONE, SERVER(drills_request))                        \
    A("exercise.release", EXERCISES, EXERCISE, APPLIED, COMMAND(make_exercise_release))            \
    A("exercise.refuse", EXERCISES, EXERCISE, APPLIED, COMMAND(make_exercise_refuse))              \
    A("exercise.schedule", EXERCISES, EXERCISE, APPLIED, COMMAND(make_exercise_schedule))          \
    A("exercise.end", EXERCISES, EXERCISE, APPLIED, COMMAND(make_exercise_end))                    \
    A("exercise.forget", EXERCISES, EXERCISE, APPLIED, COMMAND(make_exercise_forget))              \
    A("exercise.stop", EXERCISES, SOMEWHERE, APPLIED, LOCAL(drills_stop))                          \
    A("isolation.run", NODE_CHANGE, CLUSTER, NOTED, CORE(admin_isolation_run))                     \
    A("vuln.scan", NODE_CHANGE, CLUSTER, APPLIED, COMMAND(make_vuln_scan))                         \
    A("vuln.rate", SETTING_CHANGE, CLUSTER, APPLIED, COMMAND(make_vuln_rate))                      \
    A("vuln.except", SETTING_CHANGE, CLUSTER, APPLIED, COMMAND(make_vuln_except))                  \
    A("alert.take", NODE_CHANGE, CLUSTER, NOTED, CORE(alerts_take))                                \
    A("webhook.set", SETTING_CHANGE, CLUSTER, APPLIED,                                             \
      CHECKED(webhooks_check_set, make_webhook_set))                                               \
    A("webhook.remove", SETTING_CHANGE, CLUSTER, APPLIED, COMMAND(make_webhook_remove))            \
    A("webhook.test", SETTING_CHANGE, CLUSTER, NOTED, SERVER(webhooks_test))                       \
    A("evidence.begin", AUDIT_READ, CLUSTER, NOTED, CORE(evidence_begin))                          \
    A("evidence.export", AUDIT_READ, CLUSTER, NOTED, CORE(evidence_export))                        \
    A("setting.set", SETTING_CHANGE, SETTING, APPLIED, COMMAND(make_setting_set))                  \
    A("cluster.add", MEMBER_JOIN, CLUSTER, NOTED, SERVER(members_add))                             \
    A("cluster.promote", MEMBER_CHANGE, CLUSTER, NOTED, SERVER(members_promote))                   \
    A("cluster.remove", MEMBER_CHANGE, CLUSTER, NOTED, SERVER(members_remove))                     \
    A("cluster.transfer", MEMBER_CHANGE, CLUSTER, NOTED, SERVER(members_transfer))                 \
    A("cluster.finalize", MEMBER_CHANGE, CLUSTER, APPLIED, CORE(upgrade_finalize))                 \
    A("key.rotate", KEY_CHANGE, CLUSTER, APPLIED, SERVER(seals_rotate))                            \
    A("key.reencrypt", KEY_CHANGE, CLUSTER, APPLIED, SERVER(seals_reencrypt))                      \
    A("key.rewrap", KEY_CHANGE, CLUSTER, APPLIED, SERVER(seals_rewrap))                            \
    A("backup.schedule", BACKUP_READ, RETENTION, APPLIED, SERVER(backup_settings_set))             \
    A("backup.unschedule", BACKUP_READ, RETENTION, APPLIED, SERVER(backup_settings_end))           \
    A("token.create", MEMBER_JOIN, JOINER, APPLIED, SERVER(token_create))                          \
    A("pool.token", MEMBER_JOIN, JOINER, APPLIED, SERVER(pool_token_create))                       \
    A("ca.revoke", ACCESS_CHANGE, CLUSTER, APPLIED, CHECKED(names_check_revoke, make_ca_revoke))   \
    A("namespace.create", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_namespace_create))         \
    A("namespace.set", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_namespace_set))              \
    A("namespace.delete", ACCESS_CHANGE, CLUSTER, APPLIED, CORE(namespace_deletions_begin))        \
    A("role.put", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_role_put))                         \
    A("role.delete", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_role_delete))                   \
    A("access.grant", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_access_grant))                \
    A("access.end", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_access_end))                    \
    A("access.keep", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_access_keep))                  \
    A("access.mode", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_access_mode))                   \
    A("access.emergency", SOME, SOMEWHERE, APPLIED, COMMAND(make_access_emergency))                \
    A("user.emergency", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_user_emergency))             \
    A("user.suspend", ACCESS_CHANGE, CLUSTER, APPLIED,                                             \
      CHECKED(names_check_user, make_user_suspend))                                                \
    A("user.remove", ACCESS_CHANGE, CLUSTER, APPLIED, CHECKED(names_check_user, make_user_remove)) \
    A("sso.set", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_sso_set))                           \
    A("sso.unset", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_sso_unset))                       \
    A("sso.link", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_sso_link))                         \
    A("sso.unlink", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_sso_unlink))                     \
    A("sso.logout", ANYBODY, CLUSTER, APPLIED, COMMAND(make_sso_logout))                           \
    A("personal_token.create", SOME, SOMEWHERE, APPLIED, COMMAND(make_personal_token_create))      \
    A("personal_token.end", ANYBODY, CLUSTER, APPLIED, COMMAND(make_personal_token_end))           \
    A("user.resume", ACCESS_CHANGE, CLUSTER, APPLIED, COMMAND(make_user_resume))                   \
    A("api_token.create", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_api_token_create))        \
    A("api_token.rotate", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_api_token_rotate))        \
    A("invitation.accept", ANYBODY, CLUSTER, APPLIED, COMMAND(make_invitation_accept))             \
    A("api_token.end", ACCESS_GRANT, SOMEWHERE, APPLIED, COMMAND(make_api_token_end))

struct core;
struct server;
struct session;
struct table;

/* The input of a COMMAND handler. Everything stays valid until the command is proposed. */
struct action {
    struct core *core;
    struct core_time now;
    const struct admin *admin;
    struct arena *arena;
    struct errmsg *msg;
};

/* lint: allow struct-typedef: the type of a function */
typedef struct status query_handler(const struct core *c, const struct query *q, struct table *t,
                                    struct errmsg *msg);
/* lint: allow struct-typedef: the type of a function */
typedef struct status command_handler(const struct action *a, struct command *out);
typedef void core_handler(struct core *c, struct core_time now, uint64_t peer,
                          const struct message *m);
typedef void server_handler(struct server *s, struct session *from, const struct message *m);

#define DECLARE_QUERY(fn) query_handler fn;
#define DECLARE_COMMAND(fn) command_handler fn;
#define DECLARE_CORE(fn) core_handler fn;
#define DECLARE_SERVER(fn) server_handler fn;
#define DECLARE_LOCAL(fn) server_handler fn;
#define DECLARE_CHECKED(check, fn) DECLARE_LOCAL(check) DECLARE_COMMAND(fn)
#define DECLARE_HANDLER(name, permission, object, audit, handler) DECLARE_##handler
QUERIES(DECLARE_HANDLER)
ACTIONS(DECLARE_HANDLER)

enum access_object {
    OBJECT_CLUSTER,
    OBJECT_SOMEWHERE,
    OBJECT_NAMED,
    OBJECT_SCOPE,
    OBJECT_SPEC,
    OBJECT_IMAGE,
    OBJECT_BUILDER,
    OBJECT_NAMESPACE,
    OBJECT_DOMAIN,
    OBJECT_ROLLBACK,
    OBJECT_PROMOTE,
    OBJECT_SCALE,
    OBJECT_INVOCATION,
    OBJECT_OWN,
    OBJECT_REDRIVE,
    OBJECT_LOGS,
    OBJECT_SCRAPE,
    OBJECT_JOINER,
    OBJECT_SETTING,
    OBJECT_RETENTION,
    OBJECT_EXERCISE
};
enum access_audit { AUDITED_NONE, AUDITED_APPLIED, AUDITED_NOTED, AUDITED_COUNTED, AUDITED_READ };

struct access_row {
    const char *name;
    uint32_t rights; /* one of them is needed */
    enum access_object object;
    enum access_audit audit;
};

/* The row of a user's message, or of its query or action; NULL: there is none. */
const struct access_row *access_row_of(const struct message *m);
/* Run a QUERY handler (query/query.c) and a COMMAND handler (admin.c), and answer the peer. */
void query_run(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
               query_handler *ask);
void admin_run(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
               command_handler *make);

#endif
