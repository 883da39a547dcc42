/* Questions that have a file of their own: rows of the table in query.c. Nothing outside
 * scheduler/core includes this. */
#ifndef SCHEDULER_CORE_QUERY_QUERY_INTERNAL_H
#define SCHEDULER_CORE_QUERY_QUERY_INTERNAL_H

#include "scheduler/core/answer_table.h"
#include "scheduler/core/core_internal.h"

/* Finds a function. NOT_FOUND with a message. */
NODISCARD struct status find_function(const struct core *c, const char *name,
                                      const struct catalog_function **out, struct errmsg *msg);

/* query_access.c */
struct status ask_whoami(const struct core *c, const struct query *q, struct table *t,
                         struct errmsg *msg);
struct status ask_namespaces(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg);
struct status ask_roles(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg);
struct status ask_bindings(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg);
struct status ask_access_who(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg);
struct status ask_access_can(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg);
struct status ask_access_adopt(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg);
struct status ask_users(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg);
struct status ask_api_tokens(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg);

/* query_functions.c: all functions, one with its manifest, and its revisions. */
struct status ask_functions(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg);
struct status ask_function(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg);
struct status ask_history(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg);

/* query_nodes.c: all nodes or one; the last isolation rounds, and one node's single checks; GPUs;
 * what a drain waits for. */
struct status ask_nodes(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg);
struct status ask_node(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg);
struct status ask_isolation(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg);
struct status ask_isolation_checks(const struct core *c, const struct query *q, struct table *t,
                                   struct errmsg *msg);
struct status ask_gpus(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg);
struct status ask_drain(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg);

/* query_snapshots.c: memory snapshots on all nodes, of one function or (name "") of all; one
 * function's with the parts of their keys; and what an instance of its current revision would start
 * from, node by node. */
struct status ask_snapshots(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg);
struct status ask_snapshot(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg);
struct status ask_snapshot_why(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg);

/* query_secrets.c: all secrets, or the versions of one; which versions instances have. */
struct status ask_secrets(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg);
struct status ask_secret_status(const struct core *c, const struct query *q, struct table *t,
                                struct errmsg *msg);

/* query_jobs.c: durable invocations, of a function or all; the dead ones among them; one by its id
 * or the beginning of one. Schedules and tenants, by a name or all. */
struct status ask_invocations(const struct core *c, const struct query *q, struct table *t,
                              struct errmsg *msg);
struct status ask_dead(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg);
struct status ask_invocation(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg);
struct status ask_schedules(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg);
struct status ask_tenants(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg);
/* A rate in billionths a second: in thousandths, to the nearest one, and as "7/h" or "none". */
void put_rate(struct table *t, uint64_t rate_nano);
/* "running", "queued", "dead" and so on. */
const char *query_job_state(const struct job *j);

/* query_placement.c: rows of `why` for a function whose next instance fits nowhere; none for
 * another, or for NULL. */
void why_no_place(const struct core *c, const struct function_state *f, const char *subject,
                  struct table *t);

/* query_recent.c: the last 15 minutes step by step, of one function or of all; and added up, a row
 * for each function that was used in them or cannot start. */
struct status ask_recent(const struct core *c, const struct query *q, struct table *t,
                         struct errmsg *msg);
struct status ask_recent_functions(const struct core *c, const struct query *q, struct table *t,
                                   struct errmsg *msg);

/* query_why.c: the leader's decisions about a function, node, instance or invocation. */
struct status ask_why(const struct core *c, const struct query *q, struct table *t,
                      struct errmsg *msg);

#endif
