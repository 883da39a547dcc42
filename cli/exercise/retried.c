#include "cli/exercise/retried.h"

#include "cli/common/cli.h"

#include <stdcountof.h>

enum { PAGES_MAX = 20, PAGE_ROWS = 500 };

struct retried_walk {
    struct retried *retried;
    uint64_t attempts_min;
    size_t rows;
    char last[ID_STRING_BYTES + 8];
};

static void row_take(void *data, const struct record *row)
{
    struct retried_walk *w = data;
    struct retried *r = w->retried;
    const uint64_t ended_ms = record_number(row, "ended_ms");
    w->rows++;
    (void)snprintf(w->last, sizeof w->last, "%s", record_value(row, "invocation"));
    if (record_number(row, "created_ms") <= r->to_ms && (ended_ms == 0 || ended_ms >= r->from_ms) &&
        record_number(row, "attempts") >= w->attempts_min) {
        r->hit++;
        r->unfinished += ended_ms == 0;
    }
}

struct status retried_count(struct retried *r, struct leader_link *link, struct errmsg *msg)
{
    /* An invocation moves through the first three in a circle, so `delayed` is read twice. */
    static const struct {
        const char *state;
        uint64_t attempts_min;
        bool newest;
    } lists[] = {{"delayed", 1, false}, {"queued", 1, false}, {"running", 2, false},
                 {"delayed", 1, false}, {"done", 2, true},    {"dead", 1, true}};
    r->hit = r->unfinished = 0;
    for (size_t i = 0; i < countof(lists) && r->unfinished == 0; i++) {
        struct retried_walk w = {
            .retried = r, .attempts_min = lists[i].attempts_min, .rows = PAGE_ROWS};
        for (int page = 0; page < PAGES_MAX && w.rows == PAGE_ROWS && r->unfinished == 0; page++) {
            const struct query q = {.what = "invocations",
                                    .name = r->function,
                                    .state = lists[i].state,
                                    .after = w.last,
                                    .limit = PAGE_ROWS,
                                    .newest = lists[i].newest};
            w.rows = 0;
            TRY(leader_link_rows(link, q, CLIENT_REQUEST_MS, row_take, &w, msg));
        }
    }
    return status_ok();
}
