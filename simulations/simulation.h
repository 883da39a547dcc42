/* A whole cluster in one process: the real scheduler core over the real replica, the real agent
 * core and the real codec, under a virtual clock and a simulated network, with simulated disks and
 * instances. Everything is drawn from one seed: the same seed gives the same trace. Checkers watch
 * while faults are injected; afterwards everything heals and must converge.
 *
 * Thread: one. */
#ifndef SIMULATIONS_SIMULATION_H
#define SIMULATIONS_SIMULATION_H

#include "common/status.h"

#include <stdint.h>
#include <stdio.h>

enum { SIMULATION_FAILURE_BYTES_MAX = 512 };

/* Deliberate mistakes in the simulator's own layer between the parts: a checker is trusted once it
 * has been seen to find one. */
#define SIMULATION_BUGS(X)                                                                         \
    X(NONE, "none", "nothing")                                                                     \
    X(SKIP_APPLY, "skip-apply", "one replica does not apply one command")                          \
    X(APPLY_TWICE, "apply-twice", "one replica applies one command twice")                         \
    X(ZOMBIE, "zombie", "instances that the agent believes gone live on")                          \
    X(DOUBLE_MESSAGE, "double-message", "every tenth message reaches the scheduler's core twice")  \
    X(STALE_TERM, "stale-term", "every leader claims the same term")                               \
    X(DROP_RESULT, "drop-result", "every fiftieth result vanishes between agent and scheduler")    \
    X(NO_ADOPT, "no-adopt", "a restarted agent does not adopt what it finds")                      \
    X(FALSE_OUTPUT, "false-output", "every fiftieth result carries another call's output")         \
    X(SHORT_STREAM, "short-stream", "every fiftieth stream succeeds without its last item")        \
    X(CUT_CALLS, "cut-calls", "a former leader gives its running calls up")                        \
    X(HASTY_STOP, "hasty-stop", "a scheduler stops without waiting for its calls")                 \
    X(HASTY_EXIT, "hasty-exit", "an agent exits without telling the leader")                       \
    X(RESTART_LOST, "restart-lost", "a restart reaches another function")                          \
    X(DOUBLE_ACCEPT, "double-accept", "an invocation's last success counts, not its first")        \
    X(ACK_EARLY, "ack-early", "a spawn is acknowledged before it is committed")                    \
    X(EXPIRE_EARLY, "expire-early", "what expires is found by a clock that is a day ahead")        \
    X(SNAPSHOT_KEY, "snapshot-key", "snapshots forget idempotency keys")                           \
    X(SNAPSHOT_JOB, "snapshot-job", "snapshots miss the last durable invocation")                  \
    X(ATTEMPT_RESET, "attempt-reset", "every retry is attempt 1")                                  \
    X(ANY_ATTEMPT, "any-attempt", "a result of an older attempt is taken for the current one's")   \
    X(OLD_LEADER, "old-leader", "agents obey leaders of older terms")                              \
    X(CANCEL_LOST, "cancel-lost", "every third cancel is acknowledged and forgotten")              \
    X(STALE_READ, "stale-read", "any scheduler answers what came of an invocation")                \
    X(SPAWN_TWICE, "spawn-twice", "every twentieth spawn without a key is proposed twice")         \
    X(NO_KEY, "no-key", "idempotency keys are lost on the way into the log")                       \
    X(NO_DELAY, "no-delay", "delays are lost on the way into the log")                             \
    X(NO_LIMIT, "no-limit", "limits of concurrency are lost on the way into the log")              \
    X(EARLY_VERSION, "early-version", "a leader takes all schedulers for as new as itself")        \
    X(STRANGERS, "strangers", "schedulers hear only founders and whom their state names")          \
    X(LOST_WAITS, "lost-waits", "an invocation whose input is lost waits for it")                  \
    X(LOST_EARLY, "lost-early", "a payload counts as lost while a scheduler that has it is down")  \
    X(HASTY_REMOVAL, "hasty-removal", "a scheduler is removed whatever the others have")           \
    X(OVERLOOKED, "overlooked", "payloads that are named before a store is complete are ignored")  \
    X(OUTPUT_FAILS, "output-fails", "an attempt whose output must wait has failed")                \
    X(BACKUP_LETS_GO, "backup-lets-go", "payloads are deleted that a backup still reads")          \
    X(OLD_BACKUP, "old-backup", "the scheduler that is the furthest behind makes the backup")      \
    X(AUDIT_EARLY, "audit-early", "a read is answered once its record is proposed")                \
    X(AUDIT_BATCH, "audit-batch", "only the first of a command's records is kept")                 \
    X(KEEP_LOG, "keep-log", "snapshots do not follow retention.payloads")                          \
    X(KEEP_RESULTS, "keep-results", "agents do not hear of retention.payloads")                    \
    X(READY_LIE, "ready-lie", "revisions that cannot start say that they are ready")               \
    X(WEIGHT_LOST, "weight-lost", "the steps of each release enter the log as nearly 100%")        \
    X(PROMOTE_EARLY, "promote-early", "the first step of a release is proposed as its end")        \
    X(OLD_MOVER, "old-mover", "a former leader's move is proposed again on the present state")     \
    X(BACK_LOST, "back-lost", "the rollback of every third release is acknowledged and dropped")   \
    X(LOCK_OUT, "lock-out", "the ends of rights are judged at the gate alone")                     \
    X(GIVE_ANY, "give-any", "grants are judged as if a root had made them")                        \
    X(LARGE_NODE, "large-node", "the leader takes each node for twice its size")                   \
    X(LONG_LEASE, "long-lease", "agents take leases for three times their length")                 \
    X(ANY_LEASE, "any-lease", "agents take the answer that an attempt is given up for a lease")    \
    X(FORGET_HOLD, "forget-hold", "a restarted agent takes held instances for ordinary ones")      \
    X(NO_GPUS, "no-gpus", "GPUs are lost on the way to the leader")                                \
    X(GPU_MILD, "gpu-mild", "the leader takes a failed GPU for a degraded one")                    \
    X(LONG_GRACE, "long-grace", "every function gets a stream_grace of ten minutes")               \
    X(NO_AFFINITY, "no-affinity", "anti-affinities are lost on the way into the log")              \
    X(NO_SPREAD, "no-spread", "placement.spread is lost on the way into the log")                  \
    X(SHORT_REPORT, "short-report", "the last leader overlooks one instance of each node")         \
    X(DRAIN_LOST, "drain-lost", "a drain reaches the leader as a cordon")                          \
    X(LOW_CHILD, "low-child", "children enter the log with the default priority")                  \
    X(LONE_RELEASE, "lone-release", "each function of a manifest gets a release of its own")       \
    X(LARGE_REQUEST, "large-request", "the leader takes each instance for twice its size")         \
    X(SMALL_REQUEST, "small-request", "the leader takes each instance for half its size")          \
    X(OTHER_WEIGHT, "other-weight",                                                                \
      "each namespace gets the weight 2 in place of 1, and 1 otherwise")                           \
    X(KILL_CALLS, "kill-calls", "an order to stop reaches another instance, as a kill")            \
    X(RECLAIM_EARLY, "reclaim-early", "placement.reclaim_after is always a second")                \
    X(LOW_PRIORITY, "low-priority", "the leader gives large functions the lowest priority")        \
    X(FORGET_STARTS, "forget-starts", "the leader forgets how long starts take")                   \
    X(WEIGHTS_FLAP, "weights-flap", "the leader's weights change every few seconds")               \
    X(FALSE_MIN, "false-min", "the leader adds 3 to scaling.min")                                  \
    X(NO_QUOTA, "no-quota", "quotas are lost on the way into the log")                             \
    X(LOST_HOLDING, "lost-holding", "a new leader overlooks one instance of each node")            \
    X(LOW_MAX, "low-max", "the leader gives backlogs of one namespace a scaling.max of 1")         \
    X(SHORT_LIST, "short-list", "a provider's list loses the machines that have no record")        \
    X(NO_DRAIN, "no-drain", "a machine is removed in place of being drained")                      \
    X(HIGH_MAX, "high-max", "the leader adds 2 to a pool's max")                                   \
    X(SHORT_LIFE, "short-life", "every pool gets a max_age of 25 minutes")                         \
    X(WHY_MEMORY, "why-memory", "skep why says that each full node lacks memory")                  \
    X(WHY_GUESS, "why-guess", "skep why says that each awaited attempt has a second left")

enum simulation_bug {
#define SIMULATION_BUG_ENUM(upper, name, text) SIMULATION_BUG_##upper,
    SIMULATION_BUGS(SIMULATION_BUG_ENUM)
#undef SIMULATION_BUG_ENUM
        SIMULATION_BUG_COUNT_
};

/* NOT_FOUND with a message that lists the names. */
struct status simulation_bug_parse(const char *name, enum simulation_bug *out, struct errmsg *msg);
/* Prints a line for each feature, scenario, invariant and bug. */
void simulation_list(FILE *to);

bool simulation_known(const char *scenario);
/* Whether the scenario consists of features (feature.h). NULL does. */
bool simulation_has_features(const char *scenario);

struct simulation_options {
    uint64_t seed;
    const char *scenario;   /* NULL or "mix": the seed draws its features */
    uint64_t with, without; /* features to add and to remove; `with` wins */
    enum simulation_bug bug;
    FILE *trace; /* NULL: none */
};

struct simulation_result {
    uint64_t hash; /* of the trace; 0: scenario raft has none */
    uint64_t events;
    uint64_t virtual_ms;
    uint64_t calls, calls_ok; /* that clients made; that were answered OK */
    uint64_t spawned, done;   /* acknowledged spawns; those of them that succeeded */
    uint64_t commands;        /* acknowledged */
    uint64_t leaders;         /* terms that had one */
    /* deadlock errors in a healthy cluster; those of them whose tree was not simply too large */
    uint64_t deadlocks, tight_deadlocks;
    /* what the first failed check said; empty: all held */
    char failure[SIMULATION_FAILURE_BYTES_MAX];
};

/* The features of a run whose scenario has any. */
uint64_t simulation_features(const struct simulation_options *options);

/* Runs one scenario to its end or to the first failed check. FAILED: a check failed, see failure;
 * NOT_FOUND: no such scenario; INVALID: features of `with` exclude each other. A CHECK inside the
 * parts that fails ends the process. */
struct status simulation_run(const struct simulation_options *options,
                             struct simulation_result *out);

enum { SIMULATION_TIGHT_PERCENT_MAX = 2, SIMULATION_TIGHT_SEEDS_MIN = 200 };

/* Whether too many seeds of a range have had a deadlock error in a tight fit. The limit applies to
 * `--with nested,quotas --without faults`, once the range is long enough to give a rate. */
bool simulation_deadlocks_exceed(const struct simulation_options *options, uint64_t seeds,
                                 uint64_t tight_seeds);

#endif
