/* When each schedule last fired: see jobs.h. */
#include "scheduler/state/jobs/jobs_internal.h"

#include <stdio.h>
#include <string.h>

static void schedule_key(char out[2 * NAME_BYTES_MAX + 2], const char *function,
                         const char *schedule)
{
    (void)snprintf(out, 2 * NAME_BYTES_MAX + 2, "%s/%s", function, schedule);
}

void jobs_fired(struct job_table *t, const char *function, const char *schedule, uint64_t at_ms)
{
    char key[2 * NAME_BYTES_MAX + 2];
    schedule_key(key, function, schedule);
    struct job_schedule *s;
    HASH_FIND_STR(t->schedules, key, s);
    if (s == nullptr) {
        s = mem_must(mem_zalloc(1, sizeof *s));
        memcpy(s->key, key, sizeof s->key);
        HASH_ADD_STR(t->schedules, key, s);
    }
    s->fired_ms = at_ms;
}

uint64_t jobs_last_fired(const struct job_table *t, const char *function, const char *schedule)
{
    char key[2 * NAME_BYTES_MAX + 2];
    schedule_key(key, function, schedule);
    const struct job_schedule *s;
    HASH_FIND_STR(t->schedules, key, s);
    return s == nullptr ? 0 : s->fired_ms;
}

static bool names_schedule(const struct function_spec *spec, const char *name)
{
    for (size_t i = 0; spec != nullptr && i < spec->schedules_count; i++) {
        if (strcmp(spec->schedules[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

void jobs_schedules_keep(struct job_table *t, const char *function,
                         const struct function_spec *spec)
{
    size_t size = strlen(function);
    struct job_schedule *s, *next;
    HASH_ITER(hh, t->schedules, s, next) {
        /* The schedule a/b/c is of the function a/b, not of a. */
        bool own = strncmp(s->key, function, size) == 0 && strrchr(s->key, '/') == s->key + size;
        if (own && !names_schedule(spec, s->key + size + 1)) {
            HASH_DEL(t->schedules, s);
            mem_free(s);
        }
    }
}
