/* The names and bounds of exercises that the CLI, schedulers and agents share. */
#ifndef PROTO_DRILL_H
#define PROTO_DRILL_H

enum { EXERCISE_RUN_PREFIX = 'x' };

/* The faults that the leader causes itself. Daemons get all others in a `drill`. */
#define FAULT_NODE_DRAIN "node.drain"
#define FAULT_CALLS_FAIL "calls.fail"
#define FAULT_CALLS_SLOW "calls.slow"

/* A gateway as a target, before its name. */
#define TARGET_GATEWAY "gateway/"

/* What a run judges is this, or "function NAME", or a text that begins with "check ". */
#define EXERCISE_PLATFORM "the platform"
#define EXERCISE_FUNCTION "function "
#define EXERCISE_PLATFORM_ONLY "passed (platform only)"

enum {
    EXERCISE_TARGETS_MAX = 1024,
    EXERCISE_LEASE_MS = 4000,           /* after the last renewal, or the end of the last fault */
    EXERCISE_RENEW_MS = 1000,           /* how often the CLI renews the lease */
    EXERCISE_SUBJECTS_MAX = 1024,       /* that the end of a run names as passed, or as failed */
    EXERCISE_RELEASE_MS = 3000,         /* how long schedulers repeat the end of a held fault */
    DRILL_HOLD_MS_MAX = 5 * 60 * 1000,  /* of the time for which a fault is planned */
    DRILL_HELD_MS_MAX = 30 * 60 * 1000, /* of a fault that is held until functions recover */
    DRILL_ARGS_MAX = 32,
    DRILL_FAULT_BYTES = 32, /* of a fault's name, with its NUL */
};

/* In drill_state.state. */
enum drill_phase {
    DRILL_UNKNOWN = 0, /* the daemon knows no such step */
    DRILL_ABLE = 1,    /* it would obey the order that was checked */
    DRILL_REFUSED = 2,
    DRILL_ACTIVE = 3,
    DRILL_ENDED = 4,
};

#endif
