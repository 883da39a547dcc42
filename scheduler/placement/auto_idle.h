/* The rule of scaling.idle: auto. It decides how long a function's idle instances stay, and when a
 * function without instances gets one in advance (a prewarm).
 *
 *     every instance      stays for the floor
 *     all but the last    then stay while the load's levels are held (load_levels.h)
 *     the last            then follows the plan for the recorded gaps (warm_plan.h)
 *
 * The times of schedules are known, so scheduled work records no gap and earns no floor. The floor
 * of restored instances ends where the plan drops them.
 *
 * Thread: the owner's. Times are of the owner's monotonic clock. */
#ifndef SCHEDULER_PLACEMENT_AUTO_IDLE_H
#define SCHEDULER_PLACEMENT_AUTO_IDLE_H

#include "scheduler/placement/load_levels.h"
#include "scheduler/placement/warm_plan.h"

constexpr uint64_t AUTO_IDLE_NEVER = UINT64_MAX;
enum {
    AUTO_IDLE_RESTORED_US_MIN = 1000000,
    AUTO_IDLE_UNKNOWN_US_MAX = 1200000000, /* of the last instance, until a gap is recorded */
    AUTO_IDLE_SCHEDULE_LATE_US = 3000000,  /* for so long an instance awaits a run that is due */
};

struct auto_idle_config {
    uint64_t floor_us;
    const char *warm;      /* scaling.warm; borrowed until the next configuration */
    uint64_t memory_bytes; /* of an instance, until one is measured */
    uint32_t instances_max;
    bool gpus, schedules;
};

struct auto_idle {
    struct auto_idle_config config;
    struct idle_gaps gaps;
    struct load_levels levels;
    uint64_t quiet_us; /* when unscheduled work last ended, or when this state began */
    bool invoked;      /* there has been unscheduled work */
    bool active;       /* there has been some since the load was last 0 */
    bool restored;     /* the last start was a restore */
    /* Moving estimates; 0: not measured. */
    uint64_t start_us, memory_bytes;
    uint64_t ready_us;      /* from the order of a start to its end; follows peaks at once */
    uint64_t waiters_milli; /* invocations that a start finds waiting for its slots */
    uint64_t prewarmed_until_us;
    struct load_levels_held held; /* as it was at held_at_us */
    uint64_t held_at_us;
};

enum auto_idle_reason {
    AUTO_IDLE_FLOOR,    /* the floor decides, and there is no plan */
    AUTO_IDLE_LEVELS,   /* the number of held levels decides */
    AUTO_IDLE_PLAN,     /* the recorded gaps decide */
    AUTO_IDLE_SCHEDULE, /* the next scheduled run decides */
};

struct auto_idle_start {
    uint64_t ready_us; /* from its order to its end */
    uint64_t start_us; /* the same without downloads and waiting for its turn */
    uint32_t waiters;  /* calls that the instance takes at once */
    bool restored;
};

struct auto_idle_view {
    uint64_t now_us;
    uint64_t schedule_us; /* of the next scheduled run, which may be overdue; or AUTO_IDLE_NEVER */
    uint64_t used_us;     /* when the idle instance was last used; 0: it is an unused prewarm */
    uint32_t instances;   /* ready and starting */
};

/* An instance is wanted from from_us until until_us. */
struct auto_idle_span {
    enum auto_idle_reason reason;
    uint64_t from_us, until_us;
};

void auto_idle_init(struct auto_idle *a, const struct auto_idle_config *config, uint64_t now_us);
void auto_idle_close(struct auto_idle *a);
/* Keeps what is known of the load. */
void auto_idle_configure(struct auto_idle *a, const struct auto_idle_config *config);

/* An invocation that no schedule made has arrived or begins to run. */
void auto_idle_note_invocation(struct auto_idle *a, uint64_t now_us);
/* needed: how many instances the running and queued invocations fill. */
void auto_idle_note_load(struct auto_idle *a, uint32_t needed, uint64_t now_us);
void auto_idle_note_start(struct auto_idle *a, const struct auto_idle_start *s);
void auto_idle_note_memory(struct auto_idle *a, uint64_t bytes);
/* The prewarm for that span was tried, and is not due again. */
void auto_idle_note_prewarm(struct auto_idle *a, struct auto_idle_span span);

/* An instance, with the measured start time and memory. */
struct warm_tier auto_idle_tier(const struct auto_idle *a);
/* Until when an idle instance stays before it is considered again. It stops if until_us is
 * now_us. */
struct auto_idle_span auto_idle_keep(struct auto_idle *a, const struct auto_idle_view *v);
/* When a function without instances next needs one. from_us is AUTO_IDLE_NEVER if it does not. */
struct auto_idle_span auto_idle_prewarm(const struct auto_idle *a, uint64_t now_us,
                                        uint64_t schedule_us);
/* When to order the start for that span. */
uint64_t auto_idle_order_us(const struct auto_idle *a, struct auto_idle_span span);

#endif
