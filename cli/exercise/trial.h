/* One run of an exercise, as the CLI records it: targets, guards, steps, timeline, measured values
 * and verdict. The reports are written from this record.
 *
 * Times that end in _us are those of trial_now_us: microseconds since the run began.
 *
 * Thread: the conductor's. Any thread may call trial_now_us. */
#ifndef CLI_EXERCISE_TRIAL_H
#define CLI_EXERCISE_TRIAL_H

#include "cli/exercise/exercise_file.h"
#include "cli/exercise/samples.h"
#include "common/hash.h"

enum { TRIAL_GUARDS_MAX = 16, TRIAL_EVENTS_MAX = 512, TRIAL_NOTES_MAX = 32, TRIAL_CALLEES_MAX = 8 };

enum verdict {
    VERDICT_NONE,
    VERDICT_PASSED,
    VERDICT_FAILED,
    VERDICT_NOT_MEASURED,
    VERDICT_ABORTED,
    VERDICT_REFUSED, /* by a guard: no run began */
};

struct trial_guard {
    const char *name, *limit, *value;
    bool ok;
};

struct trial_step {
    const struct exercise_step *step;
    const char **targets; /* "scheduler/NAME", "agent/NAME", "gateway/NAME" or "function/NAME" */
    size_t targets_count;
    bool ordered; /* false: the run ended before this step */
    /* The order was sent; the targets had confirmed it; the fault or the wait was over. */
    uint64_t ordered_us, begun_us, ended_us;
    uint64_t most_ms;     /* how long the fault is held at most; 0: only as long as the file says */
    uint64_t until_us;    /* the fault certainly lasts until then. A kill never ends. */
    bool spares_quorum;   /* a quorum of the voters is not among the targets */
    bool took_effect;     /* as the CLI observed it, whatever the targets confirmed */
    const char *evidence; /* what was observed, or what is missing */
};

struct trial_event {
    uint64_t at_us;
    const char *text;
};

/* An instance, for the choice of nodes. */
struct trial_instance {
    const char *function, *node;
    bool is_checked;  /* a check names its function */
    bool has_traffic; /* its function has had some in the last minute */
};

/* A connected daemon, for the choice of hosts: hosts.h. */
struct trial_daemon {
    const char *target, *machine, *host;
};

/* What only one host has, and no fault takes away, since it is no daemon. */
struct trial_holding {
    const char *host, *what, *remedy;
    bool is_data; /* the shared volumes or the backups */
    struct trial_holding *next;
};

enum url_kind {
    URL_OF_GATEWAY, /* its own, which earlier deploys and invitations may have printed */
    URL_OF_INVITATIONS,
    URL_OF_FUNCTION,
    URL_OF_PROBE,
    URL_OF_CLIENTS, /* no URL: Skep's clients try all gateways */
};

/* A URL that users have: urls.h. The lists are as in common/pki/host_list.h. */
struct trial_url {
    enum url_kind kind;
    const char *url, *owner;
    const char *authority, *addresses; /* HOST:PORT, and the host's addresses */
    const char *gateways;              /* that it leads to; "": any, as through a proxy */
    const char *neighbors;             /* the gateways that have the address of that proxy */
    struct trial_url *next;
};

#define GROWTH_ADVICE "see \"From one machine to three\" in the manual"

/* A sandbox that was seen with an instance: sandboxes.h. */
struct trial_sandbox {
    const char *id, *function, *owner, *node;
    bool is_excepted; /* --except lets it end, or a check has opened it */
    bool is_planned;  /* the plan says that a step can end it */
    bool is_hit;      /* by a fault that can end it */
    bool is_open;
    bool is_listed;  /* in the last answer */
    bool had_notice; /* that it may lose its capacity */
    const char *end; /* how it ended; NULL: it is open, or no fault has a part in its end */
    UT_hash_handle hh;
};

/* The functions that a check's command names. */
struct trial_callees {
    const char *names[TRIAL_CALLEES_MAX];
    size_t count;
    uint32_t gateway_steps; /* that hit a gateway to which a URL in the command may lead */
    bool are_assumed;       /* the command names none, and these are the functions of the steps */
};

struct exercise_trial {
    const struct exercise *exercise;
    char id[ID_STRING_BYTES];
    const char *cluster, *by;
    uint64_t began_unix_ms, began_monotonic_us;
    const char **functions; /* that have instances on the targets */
    size_t functions_count;
    struct trial_instance *instances;
    size_t instances_count, instances_capacity;
    struct trial_daemon *daemons; /* only if a step selects a gateway or a host, like the URLs */
    size_t daemons_count, daemons_capacity;
    struct trial_holding *holdings;
    struct trial_url *urls;
    struct trial_sandbox *sandboxes; /* by ID */
    bool sandboxes_are_watched;      /* the plan could list them */
    bool sandboxes_are_stale;        /* the last read has failed */
    size_t sandboxes_ended;          /* those with an `end` */
    size_t sandboxes_destroyed;      /* of these, those that fail the run */
    struct trial_callees callees[EXERCISE_CHECKS_MAX];
    bool checks_ran; /* once, which has started the functions that they call */
    bool unattended; /* nobody watches the command, as under a timer */
    struct trial_guard guards[TRIAL_GUARDS_MAX];
    size_t guards_count;
    struct trial_step steps[EXERCISE_STEPS_MAX];
    size_t steps_count;
    /* "During" is from the first order until the cluster is healthy after the last step. */
    uint64_t during_us, after_us, ended_us;
    struct trial_event events[TRIAL_EVENTS_MAX];
    size_t events_count;
    const char *notes[TRIAL_NOTES_MAX]; /* further findings, and what the run does not prove */
    size_t notes_count;
    struct subject *subjects; /* workload.h */
    size_t subjects_count, subjects_capacity;
    bool without_gateway; /* load.web could not be sent, so its criteria do not apply */
    struct bound values[CRITERIA_COUNT]; /* not set: not measured */
    enum verdict verdict;
    const char *why;    /* of the verdict; "" when it needs no reason */
    const char *caveat; /* verdict_judge appends it to the reason; may be NULL */
    bool quiet;         /* events are not printed */
    struct arena arena;
};

/* Draws the run's ID and starts its clock. The exercise is borrowed until trial_close. */
void trial_init(struct exercise_trial *t, const struct exercise *e);
void trial_close(struct exercise_trial *t);
uint64_t trial_now_us(const struct exercise_trial *t);
/* The time in which the step's fault has certainly lasted, up to now_us. Empty for a wait. */
struct span trial_step_span(const struct trial_step *s, uint64_t now_us);
bool trial_step_lasts(const struct trial_step *s, uint64_t now_us);
bool trial_callees_have(const struct trial_callees *callees, const char *function);

#define TRIAL_FORMAT(at) __attribute__((format(printf, at, (at) + 1)))
/* A text that lives as long as the trial. */
const char *trial_text(struct exercise_trial *t, const char *format, ...) TRIAL_FORMAT(2);
/* Adds a line to the timeline, and prints it to standard error. */
void trial_event(struct exercise_trial *t, const char *format, ...) TRIAL_FORMAT(2);
void trial_note(struct exercise_trial *t, const char *format, ...) TRIAL_FORMAT(2);
/* Copies the texts. */
void trial_guard(struct exercise_trial *t, const char *name, const char *limit, const char *value,
                 bool ok);
void trial_measured(struct exercise_trial *t, enum criterion c, uint64_t value);
/* Sets the verdict and its reason, unless the trial has a verdict. */
void trial_decide(struct exercise_trial *t, enum verdict v, const char *format, ...)
    TRIAL_FORMAT(3);

/* "passed", "failed", "not measured", "aborted", "refused". */
const char *verdict_name(enum verdict v);

#endif
