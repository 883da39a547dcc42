#include "scheduler/core/model/exercise_states.h"

#include "scheduler/core/base/core_internal.h"

#include <stdio.h>

struct run_stop {
    struct id128 run;
    char by[2 * NAME_BYTES_MAX];
    UT_hash_handle hh;
};

struct exercise_runs *exercise_runs_of(struct core *c)
{
    if (c->runs == nullptr) {
        c->runs = mem_must(mem_zalloc(1, sizeof *c->runs));
    }
    return c->runs;
}

void exercise_stops_prune(struct core *c, bool all)
{
    struct run_stop *s, *next;
    HASH_ITER(hh, c->runs->stops, s, next) {
        const struct state_exercise *e = exercise_of_run(&c->catalog, s->run);
        if (all || e == nullptr || e->verdict != EXERCISE_RUNNING) {
            HASH_DEL(c->runs->stops, s);
            mem_free(s);
        }
    }
}

const char *exercise_runs_stopper(const struct core *c, struct id128 run)
{
    const struct run_stop *s = nullptr;
    if (c->runs != nullptr) {
        HASH_FIND(hh, c->runs->stops, &run, sizeof run, s);
    }
    return s == nullptr ? nullptr : s->by;
}

bool exercise_runs_goes_on(const struct core *c, const struct state_exercise *e)
{
    return e->verdict == EXERCISE_RUNNING && exercise_runs_stopper(c, e->run) == nullptr;
}

void exercise_stop_note(struct core *c, const struct state_exercise *e, const char *by)
{
    struct exercise_runs *r = exercise_runs_of(c);
    struct run_stop *s = mem_must(mem_zalloc(1, sizeof *s));
    s->run = e->run;
    (void)snprintf(s->by, sizeof s->by, "%s", by);
    HASH_ADD(hh, r->stops, run, sizeof s->run, s);
}
