/* Whether a new revision starts, and the way back where it does not. */
#ifndef SCHEDULER_CORE_HEALTH_TRIALS_H
#define SCHEDULER_CORE_HEALTH_TRIALS_H

#include "scheduler/core/base/parts.h"

enum { TRIAL_FAILURES_MAX = 3, TRIAL_NODES_MAX = 3 };

/* Whether the current revision starts. */
struct trial {
    struct digest latest, replaced; /* the current revision, and the one before; zero: unknown */
    uint64_t started_ms; /* when the newest instance of it that became ready was started */
    /* the nodes on which its starts failed since an instance was ready */
    struct name nodes[TRIAL_NODES_MAX];
    uint32_t nodes_count;
    bool elsewhere;    /* those are too few to judge it, and another node can take the next start */
    bool own;          /* the last failure was the revision's own fault */
    uint32_t failures; /* its starts that failed by its own fault, since it became current */
    bool undoing;      /* the way back is on its way into the log */
    bool stays;        /* the way back was refused for good */
    /* the last revision whose start failed, how often in a row, and the last one's words */
    struct digest failed;
    uint32_t failed_count;
    bool unplaced; /* instead, no node took its trial instance, and the words say why */
    struct id128 failed_instance;
    char words[REASON_BYTES_MAX];
    uint64_t words_ms; /* the cluster's time of that failure */
};

/* Called for each function when this scheduler begins to lead, or has restored a backup. */
void trial_begin(struct core *c, struct function_state *f);
/* The function was deployed, rolled back or deleted. */
void trial_changed(struct core *c, struct function_state *f);
/* The instance is ready, and its revision serves. */
void trial_ready(struct core *c, const struct instance *i);
/* A start of the current revision failed on that node, which is avoided already. UNAVAILABLE: for a
 * reason that is not known. */
void trial_failed(struct core *c, struct core_time now, struct function_state *f, const char *node,
                  enum status_code code, const char *message);
/* No node takes the trial instance of the current revision. */
void trial_unplaced(struct core *c, struct core_time now, struct function_state *f,
                    const char *why);
/* Whether a node has accepted a start of the current revision. */
bool trial_is_under_way(struct core_time now, const struct function_state *f);
/* Whether so many starts of the current revision have failed in a row that it counts as broken. */
bool trial_is_lost(const struct function_state *f);
/* Whether those who waited for that start may go on waiting, for another try or for the revision
 * before. */
bool trial_goes_on(const struct core *c, const struct function_state *f);
/* Goes back to the revision that served before, where that is due. Ends a failed trial start. */
void trial_tick(struct core *c, struct core_time now, struct function_state *f);
/* What became of the start of the current revision, for people and `skep deploy`. */
enum trial_state { TRIAL_IDLE, TRIAL_STARTING, TRIAL_WAITING, TRIAL_READY, TRIAL_FAILED };
/* Why no instance has started lately; empty: nothing has kept one from it. */
void trial_obstacle(const struct core *c, const struct function_state *f, char *out,
                    size_t out_size);
/* An instance whose start waits for a fetch, or an old one that serves during a prefetch; NULL:
 * the function's next instance waits for neither. */
const struct instance *trial_fetching(struct core_time now, const struct function_state *f);
/* The other ports of a starting server, while the current revision has no ready instance; or NULL.
 * They last until the next event. */
const struct listeners *trial_listeners(const struct function_state *f);
/* Describes that fetch. False: there is none. */
bool trial_fetch_explain(struct core_time now, const struct function_state *f, char *out,
                         size_t out_size);
/* Returns "start_failed" or "no_fit", with the reason in `out`, if the function has no instance and
 * will get none without a change. Otherwise both are empty. reads_words: as gate_reads_words. */
const char *trial_stall(const struct core *c, const struct function_state *f, bool reads_words,
                        char *out, size_t out_size);
struct trial_withheld {
    char why[128], command[128];
};
/* Whether the current revision fails to start and only a user may roll it back. Fills `out`
 * then. */
bool trial_withheld(const struct core *c, const struct function_state *f,
                    struct trial_withheld *out);
/* Why the last start failed, as far as who asks may read it. */
const char *trial_words(const struct core *c, const struct function_state *f);
enum trial_state trial_state(const struct core *c, struct core_time now,
                             const struct function_state *f);
/* Whether starts of the current revision keep failing, even if earlier instances of it serve. */
bool trial_fails(const struct core *c, struct core_time now, const struct function_state *f);
/* Writes "the current revision does not start", and which secrets changed since it last did. */
void trial_verdict(const struct core *c, const struct function_state *f,
                   char out[REASON_BYTES_MAX]);
/* Whether the current revision is not known to have started, and a rollback has a target. */
bool trial_suggests_rollback(const struct core *c, const struct function_state *f);

#endif
