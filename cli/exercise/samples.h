/* What happened to each request of an exercise's load, and the figures that follow from that.
 * Times are those of trial_now_us.
 *
 * Thread: the owner's. */
#ifndef CLI_EXERCISE_SAMPLES_H
#define CLI_EXERCISE_SAMPLES_H

#include <stddef.h>
#include <stdint.h>

enum { SAMPLES_MAX = 2000000 };

struct sample {
    uint64_t planned_us;
    uint64_t sent_us;     /* of the attempt that succeeded */
    uint64_t answered_us; /* when the request succeeded or failed */
    uint64_t finished_us; /* when a spawn's result arrived; 0: it did not */
    bool succeeded;
    bool failed; /* with succeeded: the invocation is dead or canceled */
    bool limited, injected;
};

/* In the order of planned_us. */
struct samples {
    struct sample *items;
    size_t count, capacity;
};

struct measure_counts {
    uint64_t sent, ok, failed;
    uint64_t limited;  /* answered LIMIT, even if a retry succeeded */
    uint64_t injected; /* answered FAILED, or needed a second attempt */
    /* From the planned time to the acknowledgement, the result of a call, or the failure. */
    uint64_t p50_us, p99_us, max_us;
    uint64_t finished_max_us; /* from the planned time to a spawn's result */
};

/* False at SAMPLES_MAX. */
bool samples_add(struct samples *s, uint64_t planned_us);
void samples_close(struct samples *s);

/* Counts the requests that were planned in [from_us, to_us). */
struct measure_counts samples_count(const struct samples *s, uint64_t from_us, uint64_t to_us);

struct outage {
    uint64_t us;
    bool over; /* false: no success followed, and us is a lower bound */
};

struct span {
    uint64_t from_us, to_us;
};

/* Selects outages by when they begin and by where their middle is. */
struct outage_scope {
    struct span begin, middle;
};

/* The longest time from any moment of scope.begin to the first success that was sent after that
 * moment. So the figure does not depend on when exactly a fault began, and is too high by at most
 * the time between two requests. A success of either list counts; `other` may be NULL. */
struct outage samples_outage(const struct samples *s, const struct samples *other,
                             struct outage_scope scope);

struct service {
    bool serves;
    uint64_t down_us; /* otherwise since when, within the span */
};

/* Whether requests succeed at the end of the span: a request was sent and has succeeded within it,
 * and no later request has failed or hangs. What happens after the span does not count. */
struct service samples_service(const struct samples *s, struct span span);

#endif
