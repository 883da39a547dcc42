#include "scheduler/core/query/job_search.h"

#include "common/short_id.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/query/query_internal.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

enum { VERDICTS = 1021 };

struct search {
    const struct core *core;
    const struct job_search *wanted;
    uint8_t state; /* enum invocation_state; 0: any */
    struct short_id id;
    struct job_search_verdict {
        const struct job_function *function;
        bool wanted;
    } verdicts[VERDICTS]; /* a cache, since the gate is slow for millions of invocations */
    const struct job **found;
    size_t count, max;
};

/* ---- Matching ---- */

/* False: no invocation has a state of that name. */
static bool state_parse(const char *name, uint8_t *out)
{
    static const struct {
        const char *name;
        uint8_t state;
    } rows[] = {{"", 0},
                {"queued", INVOCATION_QUEUED},
                {"delayed", INVOCATION_QUEUED},
                {"running", INVOCATION_QUEUED},
                {"ending", INVOCATION_QUEUED},
                {"done", INVOCATION_DONE},
                {"dead", INVOCATION_DEAD},
                {"canceled", INVOCATION_CANCELED}};
    for (size_t i = 0; i < countof(rows); i++) {
        if (strcmp(name, rows[i].name) == 0) {
            *out = rows[i].state;
            return true;
        }
    }
    return false;
}

static bool wants_function(struct search *s, const struct job_function *f)
{
    struct job_search_verdict *v = &s->verdicts[(uintptr_t)f % VERDICTS];
    if (v->function != f) {
        v->function = f;
        v->wanted = query_selects(
            s->core, &(struct query){.name = s->wanted->function, .space = s->wanted->space},
            f->name);
    }
    return v->wanted;
}

static bool matches(struct search *s, const struct job *j)
{
    return (s->state == 0 || j->state == s->state) && !j->marker &&
           short_id_matches(&s->id, j->id) && wants_function(s, j->function) &&
           (s->state != INVOCATION_QUEUED || strcmp(s->wanted->state, query_job_state(j)) == 0);
}

/* ---- In the table ---- */

/* Returns where the search goes on; NULL: it is complete. */
static const struct job *table_walk(struct search *s, const struct job *j, size_t steps)
{
    for (; j != nullptr && s->count < s->max && steps > 0; steps--) {
        if (matches(s, j)) {
            s->found[s->count++] = j;
        }
        j = s->wanted->newest ? j->hh.prev : j->hh.next;
    }
    return s->count < s->max ? j : nullptr;
}

/* ---- In the lists ---- */

struct candidates {
    size_t count;
    const struct job *jobs[JOB_SEARCH_STEPS_MAX];
};

/* False: there are too many. */
static bool candidate_add(struct candidates *k, const struct job *j)
{
    if (k->count == JOB_SEARCH_STEPS_MAX) {
        return false;
    }
    k->jobs[k->count++] = j;
    return true;
}

static bool candidates_of_function(const struct search *s, const struct job_function *f,
                                   struct candidates *k)
{
    for (int list = 0; list < JOB_LISTS; list++) {
        const struct job *j = f->lists[list];
        for (; j != nullptr && (s->state == 0 || j->state == s->state); j = j->list_next) {
            if (!candidate_add(k, j)) {
                return false;
            }
        }
    }
    return true;
}

static bool candidates_find(struct search *s, struct candidates *k)
{
    if (strcmp(s->wanted->state, "running") == 0) {
        for (const struct attempt *a = s->core->attempts; a != nullptr; a = a->hh.next) {
            if (a->job != nullptr && !candidate_add(k, a->job)) {
                return false;
            }
        }
        return true;
    }
    for (const struct job_function *f = s->core->catalog.jobs.functions; f != nullptr;
         f = jobs_function_next(f)) {
        if (f->jobs > 0 && wants_function(s, f) && !candidates_of_function(s, f, k)) {
            return false;
        }
    }
    return true;
}

static int compare_candidates(const void *a, const void *b)
{
    return jobs_compare_spawns(*(const struct job *const *)a, *(const struct job *const *)b);
}

/* Completes the search from `first` on. False: too many invocations may match. */
static bool lists_search(struct search *s, const struct job *first)
{
    struct candidates *k = mem_must(mem_alloc(sizeof *k));
    k->count = 0;
    bool few = candidates_find(s, k), newest = s->wanted->newest;
    k->count = few ? k->count : 0;
    qsort((void *)k->jobs, k->count, sizeof k->jobs[0], compare_candidates);
    for (size_t i = 0; i < k->count && s->count < s->max; i++) {
        const struct job *j = k->jobs[newest ? k->count - 1 - i : i];
        int order = jobs_compare_spawns(j, first);
        if ((newest ? order <= 0 : order >= 0) && matches(s, j)) {
            s->found[s->count++] = j;
        }
    }
    mem_free(k);
    return few;
}

size_t job_search(const struct core *c, const struct job_search *wanted, const struct job *first,
                  const struct job **out, size_t max)
{
    struct search s = {.core = c, .wanted = wanted, .found = out, .max = max};
    if (!state_parse(wanted->state, &s.state) ||
        !short_id_parse(wanted->prefix, INVOCATION_PREFIX, &s.id)) {
        return 0;
    }
    const struct job *rest = table_walk(&s, first, JOB_SEARCH_STEPS_MAX);
    if (rest != nullptr && !lists_search(&s, rest)) {
        (void)table_walk(&s, rest, SIZE_MAX);
    }
    return s.count;
}
