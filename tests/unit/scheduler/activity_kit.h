/* What the tests of statistics, failed calls and attempts share. */
#ifndef TESTS_UNIT_SCHEDULER_ACTIVITY_KIT_H
#define TESTS_UNIT_SCHEDULER_ACTIVITY_KIT_H

#include "tests/unit/scheduler/gate_world.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdlib.h>

/* As world_setup_led, with instances that stay. */
static inline int setup_latest(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "f", 3);
    world_tick(w, 0);
    forget_lines(w);
    return 0;
}

/* Returns the number of rows; -1 for an error. */
static inline int query_as(struct world *w, uint64_t peer, struct query q)
{
    q.name = q.name == nullptr ? "" : q.name;
    (void)pass(w, peer, &(struct message){.type = MESSAGE_QUERY, .request = 7, .query = q});
    const char *answer = strstr(w->text, "records 7 OK rows=");
    return answer == nullptr ? -1 : (int)strtol(strchr(answer, '=') + 1, nullptr, 10);
}
#define ASK(w, ...) query_as(w, 1, (struct query){.what = __VA_ARGS__})

/* The row of the last answer that has so many rows behind it. */
static inline void expect_row(const struct world *w, unsigned behind, const char *text)
{
    const char *end = w->records + strlen(w->records), *row = end;
    for (unsigned k = 0; k <= behind; k++) {
        assert_true(row > w->records);
        for (end = row--; row > w->records && row[-1] != '\n'; row--) {
        }
    }
    if (memmem(row, (size_t)(end - row), text, strlen(text)) == nullptr) {
        fail_msg("\"%s\" is not in %.*s", text, (int)(end - row), row);
    }
}

/* A call of the function ends now, without having had an instance. */
static inline void end_call(struct world *w, const char *name, enum status_code code,
                            const char *message)
{
    const struct usage_end end = {.code = code, .since_us = w->now.mono_us - 4, .message = message};
    usage_ended(w->core, w->now, function_state_find(w->core, name), &end);
}

#endif
