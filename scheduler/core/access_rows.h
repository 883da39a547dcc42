/* The access table: a row for each message, question and action of a user. The gate (gate.h)
 * judges by it, and it is the one place that knows their names: receivers know a question or an
 * action by the constant that its row makes, and roles.c lets users send the messages of these
 * rows. What has no row has no constant.
 *
 *     A(CONSTANT, name, permission, object, audit)
 *
 * permission: one of scheduler/state/access.h; UPLOAD: any that brings code or images; SOME: any at
 *     all, or to be an emergency user; ANYBODY: none.
 * object, where the permission is needed:
 *     CLUSTER      in the cluster
 *     SOMEWHERE    in any scope. The receiver lists only what gate_sees, or the command is judged
 *                  when it is applied
 *     NAMED        at the function or secret that the request names; without a name as SOMEWHERE
 *     SPEC         at the function of a deploy
 *     INVOCATION   at the function of the stored invocation
 *     OWN          the same; for who spawned it, invocation.spawn is enough
 *     LOGS         at the function, or at that of the instance
 *     JOINER       in the cluster; the role that is to join chooses the permission
 *     SETTING      in the cluster; how long data and records are kept takes access.change, too
 * audit:
 *     APPLIED      from its command, when that is applied
 *     NOTED        a record when it is let in, since no command tells of it
 *     COUNTED      counted by user and object
 *     READ         a record, committed before the first byte; COUNTED for what is one's own
 *     NONE         names and states; only refusals are counted */
#ifndef SCHEDULER_CORE_ACCESS_ROWS_H
#define SCHEDULER_CORE_ACCESS_ROWS_H

#include "proto/message.h"

/* Beside query and admin, which have the tables below. */
#define USER_MESSAGES(A)                                                                           \
    A(CALL, "call", FUNCTION_CALL, NAMED, COUNTED)                                                 \
    A(CALL_CANCEL, "call_cancel", ANYBODY, CLUSTER, NONE)                                          \
    A(SPAWN, "spawn", INVOCATION_SPAWN, NAMED, APPLIED)                                            \
    A(OUTCOME_QUERY, "outcome_query", PAYLOAD_READ, OWN, READ)                                     \
    A(CHUNK_QUERY, "chunk_query", UPLOAD, SOMEWHERE, NONE)                                         \
    A(CHUNK_PUT, "chunk_put", UPLOAD, SOMEWHERE, NONE)                                             \
    A(DEPLOY, "deploy", FUNCTION_DEPLOY, SPEC, APPLIED)                                            \
    A(SECRET_PUT, "secret_put", SECRET_WRITE, NAMED, APPLIED)                                      \
    A(IMAGE_PUT, "image_put", IMAGE_CHANGE, CLUSTER, APPLIED)                                      \
    A(LOGS, "logs", LOG_READ, LOGS, READ)                                                          \
    A(METRICS_QUERY, "metrics_query", METRICS_READ, CLUSTER, NONE)                                 \
    A(RENEW, "renew", ANYBODY, CLUSTER, NONE)                                                      \
    A(PAYLOAD_PUT, "payload_put", BACKUP_RESTORE, CLUSTER, NONE)                                   \
    A(BACKUP_GET, "backup_get", BACKUP_READ, CLUSTER, READ)                                        \
    A(AUDIT_GET, "audit_get", AUDIT_READ, CLUSTER, READ)                                           \
    A(BACKUP_DATA, "backup_data", BACKUP_RESTORE, CLUSTER, APPLIED)

#define QUESTIONS(A)                                                                               \
    A(CLUSTER, "cluster", SOME, SOMEWHERE, NONE)                                                   \
    A(TIMEOUT, "timeout", SOME, NAMED, NONE)                                                       \
    A(FUNCTIONS, "functions", FUNCTION_READ, NAMED, NONE)                                          \
    A(FUNCTION, "function", FUNCTION_READ, NAMED, NONE)                                            \
    A(HISTORY, "history", FUNCTION_READ, NAMED, NONE)                                              \
    A(RECENT, "recent", FUNCTION_READ, NAMED, NONE)                                                \
    A(RECENT_FUNCTIONS, "recent_functions", FUNCTION_READ, NAMED, NONE)                            \
    A(INSTANCES, "instances", FUNCTION_READ, NAMED, NONE)                                          \
    A(SNAPSHOTS, "snapshots", FUNCTION_READ, NAMED, NONE)                                          \
    A(SNAPSHOT, "snapshot", FUNCTION_READ, NAMED, NONE)                                            \
    A(SNAPSHOT_WHY, "snapshot_why", FUNCTION_READ, NAMED, NONE)                                    \
    A(WHY, "why", FUNCTION_READ, SOMEWHERE, NONE)                                                  \
    A(INVOCATIONS, "invocations", FUNCTION_READ, NAMED, NONE)                                      \
    A(INVOCATION, "invocation", FUNCTION_READ, SOMEWHERE, NONE)                                    \
    A(DEAD, "dead", FUNCTION_READ, NAMED, NONE)                                                    \
    A(SCHEDULES, "schedules", FUNCTION_READ, NAMED, NONE)                                          \
    A(SECRETS, "secrets", FUNCTION_READ, NAMED, NONE)                                              \
    A(SECRET_STATUS, "secret_status", FUNCTION_READ, NAMED, NONE)                                  \
    A(IMAGES, "images", FUNCTION_READ, SOMEWHERE, NONE)                                            \
    A(IMAGE, "image", FUNCTION_READ, SOMEWHERE, NONE)                                              \
    A(NODES, "nodes", CLUSTER_READ, CLUSTER, NONE)                                                 \
    A(NODE, "node", CLUSTER_READ, CLUSTER, NONE)                                                   \
    A(DRAIN, "drain", CLUSTER_READ, CLUSTER, NONE)                                                 \
    A(GPUS, "gpus", CLUSTER_READ, CLUSTER, NONE)                                                   \
    A(ISOLATION, "isolation", CLUSTER_READ, CLUSTER, NONE)                                         \
    A(ISOLATION_CHECKS, "isolation_checks", CLUSTER_READ, CLUSTER, NONE)                           \
    A(RETENTION, "retention", CLUSTER_READ, CLUSTER, NONE)                                         \
    A(RETENTION_VERIFY, "retention_verify", CLUSTER_READ, CLUSTER, NOTED)                          \
    A(ALERTS, "alerts", CLUSTER_READ, CLUSTER, NONE)                                               \
    A(TENANTS, "tenants", CLUSTER_READ, CLUSTER, NONE)                                             \
    A(SETTINGS, "settings", CLUSTER_READ, CLUSTER, NONE)                                           \
    A(KEYS, "keys", CLUSTER_READ, CLUSTER, NONE)                                                   \
    A(BACKUPS, "backups", CLUSTER_READ, CLUSTER, NONE)                                             \
    A(TOKENS, "tokens", CLUSTER_READ, CLUSTER, NONE)                                               \
    A(REVOKED, "revoked", CLUSTER_READ, CLUSTER, NONE)                                             \
    A(WHOAMI, "whoami", ANYBODY, CLUSTER, NONE)                                                    \
    A(NAMESPACES, "namespaces", SOME, SOMEWHERE, NONE)                                             \
    A(NAMESPACE, "namespace", SOME, SOMEWHERE, NONE)                                               \
    A(ROLES, "roles", SOME, SOMEWHERE, NONE)                                                       \
    A(BINDINGS, "bindings", SOME, SOMEWHERE, NONE)                                                 \
    A(ACCESS_WHO, "access_who", SOME, SOMEWHERE, NONE)                                             \
    A(ACCESS_CAN, "access_can", SOME, SOMEWHERE, NONE)                                             \
    A(ACCESS_ADOPT, "access_adopt", ACCESS_READ, CLUSTER, NONE)                                    \
    A(USERS, "users", ACCESS_READ, CLUSTER, NONE)                                                  \
    A(API_TOKENS, "api_tokens", ACCESS_READ, SOMEWHERE, NONE)

#define ACTIONS(A)                                                                                 \
    A(FUNCTION_DELETE, "function.delete", FUNCTION_DEPLOY, NAMED, APPLIED)                         \
    A(FUNCTION_ROLLBACK, "function.rollback", FUNCTION_DEPLOY, NAMED, APPLIED)                     \
    A(SNAPSHOT_DELETE, "snapshot.delete", FUNCTION_DEPLOY, NAMED, NOTED)                           \
    A(SNAPSHOT_VERIFY, "snapshot.verify", FUNCTION_DEPLOY, NAMED, NOTED)                           \
    A(SNAPSHOT_RENEW, "snapshot.renew", FUNCTION_DEPLOY, NAMED, NOTED)                             \
    A(INVOCATION_CANCEL, "invocation.cancel", INVOCATION_CHANGE, OWN, APPLIED)                     \
    A(DEAD_REDRIVE, "dead.redrive", INVOCATION_CHANGE, INVOCATION, APPLIED)                        \
    A(DEAD_PURGE, "dead.purge", INVOCATION_CHANGE, INVOCATION, APPLIED)                            \
    A(SECRET_DELETE, "secret.delete", SECRET_WRITE, NAMED, APPLIED)                                \
    A(IMAGE_DELETE, "image.delete", IMAGE_CHANGE, CLUSTER, APPLIED)                                \
    A(IMAGE_GC, "image.gc", IMAGE_CHANGE, CLUSTER, APPLIED)                                        \
    A(NODE_CORDON, "node.cordon", NODE_CHANGE, CLUSTER, APPLIED)                                   \
    A(NODE_UNCORDON, "node.uncordon", NODE_CHANGE, CLUSTER, APPLIED)                               \
    A(NODE_DRAIN, "node.drain", NODE_CHANGE, CLUSTER, APPLIED)                                     \
    A(NODE_REMOVE, "node.remove", NODE_CHANGE, CLUSTER, APPLIED)                                   \
    A(ISOLATION_RUN, "isolation.run", NODE_CHANGE, CLUSTER, NOTED)                                 \
    A(ALERT_TAKE, "alert.take", NODE_CHANGE, CLUSTER, NOTED)                                       \
    A(SETTING_SET, "setting.set", SETTING_CHANGE, SETTING, APPLIED)                                \
    A(CLUSTER_ADD, "cluster.add", MEMBER_JOIN, CLUSTER, NOTED)                                     \
    A(CLUSTER_PROMOTE, "cluster.promote", MEMBER_CHANGE, CLUSTER, NOTED)                           \
    A(CLUSTER_REMOVE, "cluster.remove", MEMBER_CHANGE, CLUSTER, NOTED)                             \
    A(CLUSTER_TRANSFER, "cluster.transfer", MEMBER_CHANGE, CLUSTER, NOTED)                         \
    A(CLUSTER_FINALIZE, "cluster.finalize", MEMBER_CHANGE, CLUSTER, APPLIED)                       \
    A(KEY_ROTATE, "key.rotate", KEY_CHANGE, CLUSTER, APPLIED)                                      \
    A(KEY_REWRAP, "key.rewrap", KEY_CHANGE, CLUSTER, APPLIED)                                      \
    A(TOKEN_CREATE, "token.create", MEMBER_JOIN, JOINER, APPLIED)                                  \
    A(CA_REVOKE, "ca.revoke", ACCESS_CHANGE, CLUSTER, APPLIED)                                     \
    A(NAMESPACE_CREATE, "namespace.create", ACCESS_CHANGE, CLUSTER, APPLIED)                       \
    A(NAMESPACE_DELETE, "namespace.delete", ACCESS_CHANGE, CLUSTER, APPLIED)                       \
    A(ROLE_PUT, "role.put", ACCESS_CHANGE, CLUSTER, APPLIED)                                       \
    A(ROLE_DELETE, "role.delete", ACCESS_CHANGE, CLUSTER, APPLIED)                                 \
    A(ACCESS_GRANT, "access.grant", ACCESS_GRANT, SOMEWHERE, APPLIED)                              \
    A(ACCESS_END, "access.end", ACCESS_GRANT, SOMEWHERE, APPLIED)                                  \
    A(ACCESS_MODE, "access.mode", ACCESS_CHANGE, CLUSTER, APPLIED)                                 \
    A(ACCESS_EMERGENCY, "access.emergency", SOME, SOMEWHERE, APPLIED)                              \
    A(USER_EMERGENCY, "user.emergency", ACCESS_CHANGE, CLUSTER, APPLIED)                           \
    A(USER_SUSPEND, "user.suspend", ACCESS_CHANGE, CLUSTER, APPLIED)                               \
    A(USER_RESUME, "user.resume", ACCESS_CHANGE, CLUSTER, APPLIED)                                 \
    A(API_TOKEN_CREATE, "api_token.create", ACCESS_GRANT, SOMEWHERE, APPLIED)                      \
    A(API_TOKEN_END, "api_token.end", ACCESS_GRANT, SOMEWHERE, APPLIED)

enum question {
    QUESTION_NONE,
#define QUESTION_ENUM(upper, name, permission, object, audit) QUESTION_##upper,
    QUESTIONS(QUESTION_ENUM)
#undef QUESTION_ENUM
        QUESTION_COUNT_
};

enum action {
    ACTION_NONE,
#define ACTION_ENUM(upper, name, permission, object, audit) ACTION_##upper,
    ACTIONS(ACTION_ENUM)
#undef ACTION_ENUM
        ACTION_COUNT_
};

enum access_object {
    OBJECT_CLUSTER,
    OBJECT_SOMEWHERE,
    OBJECT_NAMED,
    OBJECT_SPEC,
    OBJECT_INVOCATION,
    OBJECT_OWN,
    OBJECT_LOGS,
    OBJECT_JOINER,
    OBJECT_SETTING
};
enum access_audit { AUDITED_NONE, AUDITED_APPLIED, AUDITED_NOTED, AUDITED_COUNTED, AUDITED_READ };

struct access_row {
    const char *name;
    uint32_t rights; /* one of them is needed */
    enum access_object object;
    enum access_audit audit;
};

/* The row of a user's message, or of its question or action; NULL: there is none. */
const struct access_row *access_row_of(const struct message *m);
/* NONE for a name without a row. */
enum question question_of(const struct query *q);
enum action action_of(const struct admin *a);

#endif
