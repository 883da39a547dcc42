#include "cli/exercise/user_traffic.h"

#include "cli/exercise/measure.h"
#include "cli/exercise/targets.h"

enum {
    CALLS_MIN = 20,
    JITTER_MS = 1000, /* of an interval's start, between two answers */
};

struct traffic_sum {
    const struct exercise_trial *trial;
    const char *function;
    uint64_t calls, failures;
};

uint64_t user_errors_share(uint64_t failures, uint64_t calls)
{
    return failures * SHARE_WHOLE / (calls > CALLS_MIN ? calls : CALLS_MIN);
}

static void errors_add(void *data, const struct record *row)
{
    struct traffic_sum *sum = data;
    const char *name = record_value(row, "name");
    if (!probe_is(name) && !exercise_excepts(sum->trial->exercise, name) &&
        !trial_has_target(sum->trial, TARGET_FUNCTION, name)) {
        sum->calls += record_number(row, "lately_calls");
        sum->failures += record_number(row, "lately_failures");
    }
}

struct status user_errors_read(struct leader_link *link, const struct exercise_trial *t,
                               uint32_t timeout_ms, uint64_t *share, struct errmsg *msg)
{
    struct traffic_sum sum = {.trial = t};
    TRY(leader_link_rows(link, (struct query){.what = "recent_functions", .name = ""}, timeout_ms,
                         errors_add, &sum, msg));
    *share = user_errors_share(sum.failures, sum.calls);
    return status_ok();
}

static void dead_add(void *data, const struct record *row)
{
    struct traffic_sum *sum = data;
    if (sum->function == nullptr || record_is(row, "name", sum->function)) {
        sum->failures += record_number(row, "dead");
    }
}

struct status user_dead_read(struct leader_link *link, const char *function, uint64_t *count,
                             struct errmsg *msg)
{
    struct traffic_sum sum = {.function = function};
    TRY(leader_link_rows(link, (struct query){.what = "functions", .name = ""}, CLIENT_CONNECT_MS,
                         dead_add, &sum, msg));
    *count = sum.failures;
    return status_ok();
}

static struct latency latency_of(const struct record *row)
{
    return (struct latency){record_number(row, "p50_us"), record_number(row, "p99_us")};
}

/* The rows come oldest first. */
static void mark_move(void *data, const struct record *row)
{
    struct traffic_mark *mark = data;
    mark->time_ms = record_number(row, "time_ms");
    mark->failures = record_number(row, "failures");
    mark->latency = record_number(row, "p50_us") > 0 ? latency_of(row) : mark->latency;
}

struct traffic_mark user_traffic_mark(struct leader_link *link, const char *function)
{
    struct traffic_mark mark = {.time_ms = 0};
    struct status s = leader_link_rows(link, (struct query){.what = "recent", .name = function},
                                       CLIENT_CONNECT_MS, mark_move, &mark, nullptr);
    return status_is_ok(s) ? mark : (struct traffic_mark){.time_ms = UINT64_MAX};
}

struct since {
    uint64_t time_ms;
    struct traffic traffic;
};

static void since_add(void *data, const struct record *row)
{
    struct since *since = data;
    struct latency *worst = &since->traffic.during;
    if (record_number(row, "time_ms") + JITTER_MS >= since->time_ms) {
        const struct latency latency = latency_of(row);
        since->traffic.failed += record_number(row, "failures");
        worst->p50_us = latency.p50_us > worst->p50_us ? latency.p50_us : worst->p50_us;
        worst->p99_us = latency.p99_us > worst->p99_us ? latency.p99_us : worst->p99_us;
    }
}

struct traffic user_traffic_since(struct leader_link *link, const char *function,
                                  const struct traffic_mark *mark)
{
    struct since since = {.time_ms = mark->time_ms, .traffic = {.before = mark->latency}};
    if (!status_is_ok(leader_link_rows(link, (struct query){.what = "recent", .name = function},
                                       CLIENT_CONNECT_MS, since_add, &since, nullptr))) {
        return (struct traffic){.failed = 0};
    }
    since.traffic.failed -=
        since.traffic.failed < mark->failures ? since.traffic.failed : mark->failures;
    return since.traffic;
}
