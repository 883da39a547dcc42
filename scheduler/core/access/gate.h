/* The gate: every message of a user is judged here before any receiver sees it (core_admit), by its
 * row of access_rows.h and the replicated rights of who asks.
 *
 *     the row -> the object, from what is stored -> the asker's rights there -> the audit log -> on
 *
 * A read of others' data waits for its audit record, and is judged once more. What is refused is
 * answered here. Outside of mode enforce people are let through and only counted; tokens and
 * suspensions hold in every mode. A follower never refuses, since its state may be behind: it names
 * the leader. What its own state allows it lets through, so exercise.stop needs no quorum. */
#ifndef SCHEDULER_CORE_ACCESS_GATE_H
#define SCHEDULER_CORE_ACCESS_GATE_H

#include "scheduler/core/base/parts.h"

struct peer;

/* All zeros is a valid one. */
struct gate {
    struct core_time now;     /* of the event that is being handled */
    const struct peer *asker; /* the user whose message is; NULL: none is */
    struct core *recorder;    /* records what a query, which cannot change the core, has shown */
    uint64_t rights_due_us;   /* open_work.h, like the next two */
    uint32_t cancels_pending;
    bool secret_is_new; /* since the last check */
    bool redacts;       /* the message is a query with `redacted` */
};

/* Whether people are refused what no binding allows. */
bool gate_enforces(const struct core *c);

/* Whether the user whose message is being handled has one of those rights there, or needs none.
 * True outside of a user's message. */
bool gate_may(const struct core *c, uint32_t rights, const struct access_scope *scope);
/* The same: whether he may learn of the function or secret of that name. */
bool gate_sees(const struct core *c, const char *name);
/* The same: whether he may read the commands, environment and images of that namespace or
 * function, given that he sees it. In a private namespace, only its members may. */
bool gate_reads_code(const struct core *c, const struct access_scope *scope);
/* The same for the metrics of the function's own server. */
bool gate_reads_server_metrics(const struct core *c, const char *function);
/* The same: whether that user may deploy some function of the namespace. */
bool gate_deploys_within(const struct core *c, const char *space);
/* Whether the peer may read the audit records of that namespace. */
bool gate_reads_audit(const struct core *c, uint64_t peer, const struct access_scope *space);
/* Whether the peer may deploy every function of that namespace. */
bool gate_deploys_namespace(const struct core *c, uint64_t peer, const char *space);
/* Whether the peer may read the whole audit log. */
bool gate_reads_whole_audit(const struct core *c, uint64_t peer);
/* Whether the peer has access.change. */
bool gate_changes_access(const struct core *c, uint64_t peer);
/* Whether the peer may learn how the invocation ended. What he may not is unknown to him. */
bool gate_reads_outcome(const struct core *c, uint64_t peer, const struct job *j);
/* Whether the user whose message is being handled may read its key and its error, in which its
 * input may show. */
bool gate_reads_error(const struct core *c, const struct job *j);
/* The same of a function's own words: errors and lines of its log that other texts quote. */
bool gate_reads_words(const struct core *c, const char *function);
/* The same for a peer that is answered later. */
bool gate_peer_reads_words(const struct core *c, uint64_t peer, const char *function);
/* Records that the user whose message is being handled gets an error text of the function. Returns
 * the text. */
const char *gate_error_shown(const struct core *c, const char *function, const char *text);
/* For who may not read those, ends the text at its first ": ", behind which they may stand. */
void gate_cut_words(const struct core *c, const char *function, char *text);
/* Whether the peer may give that dead letter's input to the function's current revision. */
bool gate_may_redrive(const struct core *c, const struct peer *p, const struct job *j);

/* DENIED if the peer could not begin a call of the function now. */
struct status gate_check_stream(const struct core *c, const struct peer *p, const char *function,
                                struct errmsg *msg);
/* Whether the user could still put a chunk now. */
bool gate_may_upload(struct core *c, struct core_time now, uint64_t peer);
/* DENIED if the peer could not call a hold of the function now. The instance may be zero. */
struct status gate_check_hold(const struct core *c, const struct peer *p, const struct job *hold,
                              struct id128 instance, struct errmsg *msg);

/* Goes on with a request that was held: judges it again, then hands it to core_env.admitted. */
void gate_resume(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* Answers in the type that the message's answers have. */
void gate_refuse(struct core *c, uint64_t peer, const struct message *m, enum status_code code,
                 const char *text);
/* If the peer's token has expired or was revoked, answers as a new request with it is answered, and
 * returns true. */
bool gate_refuse_ended_token(struct core *c, uint64_t peer, uint64_t request);
/* Answers INVALID to a request that has no row, or no handler in the core. */
void gate_refuse_unknown(struct core *c, uint64_t peer, const struct message *m);
void send_not_leader(struct core *c, uint64_t peer, const struct message *m);

/* Whether the message brings the payload for a slot, whose ask the audit log has counted. */
bool gate_is_claim(const struct core *c, const struct peer *p, const struct message *m);

#endif
