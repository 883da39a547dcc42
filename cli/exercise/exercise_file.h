/* An exercise file, parsed and checked. docs/reference/exercise-files.md describes the keys.
 *
 * Thread: the owner's. */
#ifndef CLI_EXERCISE_EXERCISE_FILE_H
#define CLI_EXERCISE_EXERCISE_FILE_H

#include "common/arena.h"
#include "common/buffer.h"
#include "common/ids.h"

enum {
    EXERCISE_STEPS_MAX = 32,
    EXERCISE_NAMES_MAX = 64, /* in one selector */
    EXERCISE_CHECKS_MAX = 16,
    SHARE_WHOLE = 1000000, /* shares are millionths */
};

/* What an exercise does: its steps, or the built-in procedure that the key `procedure` names. */
enum procedure {
    PROCEDURE_STEPS,
    PROCEDURE_RESTORE_BACKUP,
    PROCEDURE_MAJORITY_LOST,
    PROCEDURE_NODE_STOLEN,
};

/* An optional bound of the file. */
struct bound {
    bool set;
    uint64_t value;
};

enum amount { AMOUNT_COUNT, AMOUNT_MS, AMOUNT_SHARE };

/* Each criterion is an upper bound: its constant, its key, its unit. */
#define CRITERIA(X)                                                                                \
    X(RTO, "rto", AMOUNT_MS)                                                                       \
    X(RPO, "rpo", AMOUNT_MS)                                                                       \
    X(LOST, "lost", AMOUNT_COUNT)                                                                  \
    X(TWICE, "twice", AMOUNT_COUNT)                                                                \
    X(ERRORS, "errors", AMOUNT_SHARE)                                                              \
    X(CALL_ERRORS, "call_errors", AMOUNT_SHARE)                                                    \
    X(P99, "p99", AMOUNT_MS)                                                                       \
    X(HEALTHY, "healthy", AMOUNT_MS)                                                               \
    X(DEAD, "dead", AMOUNT_COUNT)                                                                  \
    X(CUT, "cut", AMOUNT_COUNT)                                                                    \
    X(LEAKED, "leaked", AMOUNT_COUNT)                                                              \
    X(REVOKED, "revoked", AMOUNT_MS)

enum criterion {
#define CRITERION_ROW(name, key, amount) CRITERION_##name,
    CRITERIA(CRITERION_ROW)
#undef CRITERION_ROW
        CRITERIA_COUNT
};

/* The targets of a step. The parts add up. */
struct selector {
    bool leader, follower, all_schedulers;
    const char *schedulers[EXERCISE_NAMES_MAX], *nodes[EXERCISE_NAMES_MAX];
    const char *gateways[EXERCISE_NAMES_MAX], *hosts[EXERCISE_NAMES_MAX];
    size_t schedulers_count, nodes_count, gateways_count, hosts_count;
    bool any_gateway, any_host; /* the one whose loss proves the most */
    uint64_t any_nodes;         /* so many nodes */
    uint64_t share_nodes;       /* this share of the nodes, rounded up */
    const char *label_key;      /* NULL: no label */
    const char *label_value;    /* NULL: the value that the function's node has */
    /* The target of calls.fail and calls.slow, where NULL is the probe function. In other steps,
     * the function whose nodes are chosen, and which must pass; may be NULL. */
    const char *function;
};

enum step_fault {
    STEP_WAIT, /* no fault: waits until the cluster is healthy */
    STEP_PROCESS_KILL,
    STEP_PROCESS_PAUSE,
    STEP_NET_CUT,
    STEP_NET_SLOW,
    STEP_NODE_LOST,
    STEP_ZONE_LOST,
    STEP_GATEWAY_LOST,
    STEP_HOST_LOST,
    STEP_NODE_DRAIN,
    STEP_DISK_FULL,
    STEP_DISK_SLOW,
    STEP_CALLS_FAIL,
    STEP_CALLS_SLOW,
    STEP_FAULTS_COUNT
};

struct exercise_step {
    enum step_fault fault;
    uint32_t line;
    struct selector on;
    uint64_t hold_ms; /* of a wait: how long at most */
    uint64_t delay_ms, share;
    const char *from; /* of net.cut and net.slow: a comma list; NULL: all daemons */
};

struct exercise_load {
    uint64_t spawns_milli, calls_milli; /* thousandths a second; both 0: no load */
    uint64_t web_milli;                 /* requests through a gateway, beside that load */
    uint64_t payload_bytes;
    uint64_t before_ms, after_ms;
};

struct exercise_check {
    const char *name;
    const char **argv; /* up to a NULL */
    bool in_shell;     /* argv is sh -c COMMAND */
    uint64_t every_ms, timeout_ms;
    struct bound rto; /* not set: the exercise's */
};

struct exercise {
    const char *path;  /* as messages name the file */
    struct bytes text; /* of the file */
    const char *name, *why;
    enum procedure procedure;
    uint64_t every_ms; /* 0: never overdue */
    struct exercise_load load;
    struct {
        bool healthy, majority;
        struct bound backup_ms, spare, user_errors;
    } guards;
    struct exercise_step steps[EXERCISE_STEPS_MAX];
    size_t steps_count;
    struct exercise_check checks[EXERCISE_CHECKS_MAX];
    size_t checks_count;
    const char *excepted[EXERCISE_NAMES_MAX]; /* functions that are not judged; sandbox IDs */
    size_t excepted_count;
    struct bound criteria[CRITERIA_COUNT];
    struct {
        struct bound user_errors, silent_ms, leaders, nodes_lost;
    } abort;
    struct arena arena; /* of the texts */
};

/* Fills an exercise that is all zeros. INVALID or LIMIT with "FILE:LINE: KEY: cause". Close the
 * exercise whatever the status. */
struct status exercise_parse(struct exercise *e, const char *path, struct bytes text,
                             struct errmsg *msg);
void exercise_close(struct exercise *e);

/* Whether the fault takes its targets out of service. */
bool step_removes(const struct exercise_step *s);
/* Whether the fault cuts its targets off from every daemon, and gateways from their clients. */
bool step_loses(const struct exercise_step *s);
bool step_hits_function(const struct exercise_step *s);
/* Whether a step selects a gateway or a host. */
bool exercise_selects_hosts(const struct exercise *e);
bool exercise_has_load(const struct exercise *e);
/* The function whose calls the steps hit, which the record names; NULL: none. */
const char *exercise_function(const struct exercise *e);
/* Whether a step aims at the function, or at its calls. */
bool exercise_names_function(const struct exercise *e, const char *function);
/* The longest time in which a function or a check may still be found to recover; 0: no limit. */
uint64_t exercise_recovery_ms(const struct exercise *e);
/* Of the phases and faults, with the longest waits. */
uint64_t exercise_length_ms(const struct exercise *e);
bool exercise_excepts(const struct exercise *e, const char *function);
/* Adds a check that runs the command in a shell. The texts are borrowed. LIMIT, INVALID. */
struct status exercise_check_add(struct exercise *e, const char *name, const char *command,
                                 struct errmsg *msg);
/* Whether only the load can measure the criterion. */
bool criterion_needs_load(enum criterion c);

/* The names that a file uses. */
const char *step_fault_name(enum step_fault fault);
const char *criterion_name(enum criterion c);
enum amount criterion_amount(enum criterion c);

enum { AMOUNT_TEXT_BYTES = 32 };
/* "3", "1s500ms", "0.25%". */
void amount_format(enum amount amount, uint64_t value, char out[AMOUNT_TEXT_BYTES]);
/* Reads "12.5%". */
struct status share_parse(const char *text, uint64_t *out, struct errmsg *msg);

#endif
