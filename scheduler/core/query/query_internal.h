/* What the query handlers share. Their prototypes come from the table in access_rows.h. Nothing
 * outside scheduler/core includes this. */
#ifndef SCHEDULER_CORE_QUERY_QUERY_INTERNAL_H
#define SCHEDULER_CORE_QUERY_QUERY_INTERNAL_H

#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/core_internal.h"

/* Finds a function. NOT_FOUND with a message. */
struct status find_function(const struct core *c, const char *name,
                            const struct catalog_function **out, struct errmsg *msg);

/* For lists of functions, or of what belongs to them. NOT_FOUND for an unknown q->name or q->space,
 * unless the asker must not learn that. */
struct status query_selection_check(const struct core *c, const struct query *q,
                                    struct errmsg *msg);
/* Whether the function is in q->space, if that is set. */
bool query_space_has(const struct query *q, const char *function);
/* Whether the query asks for the function, and the asker may see it. */
bool query_selects(const struct core *c, const struct query *q, const char *function);
/* An ID or a digest of zeros is "". */
void put_id_or_none(struct table *t, const char *key, struct id128 id, char prefix);
void put_digest_or_none(struct table *t, const char *key, const struct digest *d);
/* The one invocation that has the ID, or whose ID begins so. NOT_FOUND, INVALID. */
struct status find_job(const struct core *c, const char *name, const struct job **out,
                       struct errmsg *msg);

static inline bool query_has(const char *field)
{
    return field != nullptr && field[0] != '\0';
}

/* How many rows of a list of the newest events are wanted. */
static inline size_t query_limit(const struct query *q)
{
    return q->limit == 0 ? 200 : q->limit < 1000 ? q->limit : 1000;
}

/* A rate in billionths a second: in thousandths, to the nearest one, and as "7/h" or "none". */
void put_rate(struct table *t, uint64_t rate_nano);
/* "running", "queued", "dead" and so on. */
const char *query_job_state(const struct job *j);

/* The text of a row of `why`; what does not fit is cut off. */
struct line {
    char text[2048];
    size_t used;
};
void line_say(struct line *l, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Adds a row with the cause and the fix if no cell starts on the node or, with `gpus`, if it
 * withholds a GPU. n may be NULL. Returns whether it has added a row. */
bool why_unusable(const struct node *n, bool gpus, const char *subject, struct table *t);
/* Begins a row of `why` that has the field kind. */
void line_row(struct table *t, const char *subject, const char *kind, const struct line *l);

/* query_allocation.c: rows of `why` for a function that waits for capacity; none for another, or
 * for NULL. */
void why_allocation(const struct core *c, const struct function_state *f, const char *subject,
                    struct table *t);
/* query_placement.c: rows of `why` for a function whose next instance fits nowhere; none for
 * another, or for NULL. */
void why_no_place(const struct core *c, const struct function_state *f, const char *subject,
                  struct table *t);
/* query_pool_why.c: rows of `why` for the subject pool/NAME; none for another. */
void why_pool(const struct core *c, const char *subject, struct table *t);
bool why_names_pool(const char *subject);
/* Adds a row for what each pool can do for f's next instance. */
void why_pools_for(const struct core *c, const struct function_state *f, const char *subject,
                   struct table *t);
/* query_limits.c: rows of `why` for the limits that hold back f's work, or only the invocation that
 * subject names; none for NULL. */
void why_limits(const struct core *c, const struct function_state *f, const char *subject,
                struct table *t);
/* Adds a row if nodes have refused or quarantined the snapshot of that function. */
void why_no_snapshot(const struct core *c, const char *function, struct table *t);
/* Adds snapshot_state and snapshot_why of the node that is furthest with the snapshot. */
void put_snapshot_state(const struct core *c, struct table *t, const struct catalog_revision *r);

/* query_volumes.c: the fields of `skep node show`, and the change that would let a node pass the
 * check of directories or of its disk. */
void put_node_volumes(struct table *t, const struct node *n);
/* query_sandboxes.c: the notice of the instance's hold, if it has one. i may be NULL. */
void put_hold_ending(const struct core *c, struct table *t, const struct instance *i);
void why_directories(const struct core *c, struct line *l, const struct node *n,
                     const struct function_spec *spec, bool down);
void why_disk(struct line *l, const struct node *n, bool share);

/* query_nodes.c: the version of Python that most nodes have, or "". Borrowed from a node. */
const char *nodes_usual_python(const struct core *c);

/* query_web.c: the field url of a web function, which is empty without a URL; and rows of `why` for
 * a missing URL and for hosts that are not served. */
void put_url(const struct core *c, struct table *t, const struct function_spec *spec, bool whole);
/* The field gateway: the URL of skep-web's API, or empty. */
void put_gateway(const struct core *c, struct table *t);
void why_web(const struct core *c, const char *function, struct table *t);

/* query_functions.c: begins the function's row of the query `functions`. */
void function_row_begin(const struct core *c, struct table *t, const struct catalog_function *f);
/* query_functions.c: the fields of a row of the query `history`. */
void put_revision(const struct core *c, struct table *t, const struct catalog_function *f,
                  const struct catalog_revision *r);
/* query_functions.c: the field internal, only for Skep's own functions. */
void put_internal(const struct core *c, struct table *t, const char *function);
/* query_functions.c: the alert calls_fail, for those who may not read alerts. f may be NULL. */
void put_calls_fail(const struct core *c, struct table *t, const struct function_state *f);

/* query_failures.c: the first line of the last error of the function's current revision; "" if none
 * is kept, or the asker may not read it. It lies in the table's arena. */
const char *failure_quote(const struct core *c, struct table *t, const char *function);

/* query_changes.c: who deployed the revision, and who last rolled back to it. */
void put_revision_authors(struct table *t, const struct catalog_function *f,
                          const struct catalog_revision *r);

/* query_releases.c: the fields of `function` during a release, and the row of `why` for a release
 * that is open or was rolled back. */
void put_canary(struct table *t, const struct catalog_function *k);
/* The other functions of the manifest from which it was last deployed, if there are any. */
void put_application(const struct core *c, struct table *t, const struct catalog_function *k);
void why_release(const struct core *c, const char *function, struct table *t);

/* query_scale.c */
void put_scale_bounds(const struct core *c, struct table *t, const struct catalog_function *f);
void why_scale_overrides(const struct core *c, const char *function, const char *subject,
                         struct table *t);

/* query_family.c: the parent and the children of an invocation. */
void family_put(const struct core *c, struct table *t, const struct job *j);
void why_family(const struct core *c, const char *name, struct table *t);

/* query_alerts.c */
/* The field health: the worst that is true of the function now. f may be NULL. */
void put_health(const struct core *c, struct table *t, const struct function_state *f);
/* The value of that field. A lower rank is worse. */
struct function_health {
    const char *name;
    unsigned rank;
};
struct function_health function_health(const struct core *c, struct core_time now,
                                       const struct function_state *f);
/* Fills the answer to the query "alerts" with what the last pass found. */
struct status alerts_list(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg);
/* Adds rows of `why` for the alerts of that object, as the last pass found them. */
void alerts_explain(const struct core *c, const char *object, struct table *t);

#define NODE_NO_EGRESS_TEXT "egress needs a root agent with nft, and without network.egress: off"

#endif
