#include "cli/exercise/trial.h"

#include "cli/common/cli.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/mem.h"
#include "proto/drill.h"

#include <openssl/rand.h>
#include <stdarg.h>
#include <string.h>

enum {
    TEXT_BYTES = 1024,
    START_US = 100000, /* a daemon confirms an order shortly before it starts the fault */
};

void trial_init(struct exercise_trial *t, const struct exercise *e)
{
    *t = (struct exercise_trial){.exercise = e,
                                 .cluster = "",
                                 .by = "",
                                 .why = "",
                                 .began_unix_ms = clock_unix_ms(clock_real()),
                                 .began_monotonic_us = clock_now_us(clock_real()),
                                 .steps_count = e->steps_count};
    uint64_t random[2];
    CHECK(RAND_bytes((unsigned char *)random, sizeof random) == 1);
    id_format(id_make(t->began_unix_ms, random[0], random[1]), EXERCISE_RUN_PREFIX, t->id);
    for (size_t i = 0; i < e->steps_count; i++) {
        t->steps[i] = (struct trial_step){.step = &e->steps[i], .evidence = ""};
    }
}

void trial_close(struct exercise_trial *t)
{
    mem_free(t->subjects);
    mem_free(t->instances);
    mem_free(t->daemons);
    HASH_CLEAR(hh, t->sandboxes);
    arena_close(&t->arena);
}

uint64_t trial_now_us(const struct exercise_trial *t)
{
    return clock_now_us(clock_real()) - t->began_monotonic_us;
}

struct span trial_step_span(const struct trial_step *s, uint64_t now_us)
{
    const uint64_t from_us = s->begun_us + START_US;
    const uint64_t to_us = s->until_us < now_us ? s->until_us : now_us;
    return (struct span){from_us, to_us > from_us ? to_us : from_us};
}

bool trial_step_lasts(const struct trial_step *s, uint64_t now_us)
{
    return now_us < s->until_us;
}

bool trial_callees_have(const struct trial_callees *callees, const char *function)
{
    for (size_t i = 0; i < callees->count; i++) {
        if (strcmp(callees->names[i], function) == 0) {
            return true;
        }
    }
    return false;
}

__attribute__((format(printf, 2, 0))) static const char *text_of(struct exercise_trial *t,
                                                                 const char *format, va_list args)
{
    char text[TEXT_BYTES];
    (void)vsnprintf(text, sizeof text, format, args);
    return mem_must(arena_text(&t->arena, text, strlen(text)));
}

const char *trial_text(struct exercise_trial *t, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const char *text = text_of(t, format, args);
    va_end(args);
    return text;
}

void trial_event(struct exercise_trial *t, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const struct trial_event event = {.at_us = trial_now_us(t), .text = text_of(t, format, args)};
    va_end(args);
    if (t->events_count < TRIAL_EVENTS_MAX) {
        t->events[t->events_count++] = event;
    }
    if (!t->quiet) {
        (void)fprintf(stderr, "%7.2fs  ", (double)event.at_us / 1e6);
        output_text(stderr, event.text);
        (void)fputc('\n', stderr);
    }
}

void trial_note(struct exercise_trial *t, const char *format, ...)
{
    if (t->notes_count == TRIAL_NOTES_MAX) {
        return;
    }
    va_list args;
    va_start(args, format);
    t->notes[t->notes_count++] = text_of(t, format, args);
    va_end(args);
}

void trial_guard(struct exercise_trial *t, const char *name, const char *limit, const char *value,
                 bool ok)
{
    CHECK(t->guards_count < TRIAL_GUARDS_MAX);
    t->guards[t->guards_count++] = (struct trial_guard){.name = trial_text(t, "%s", name),
                                                        .limit = trial_text(t, "%s", limit),
                                                        .value = trial_text(t, "%s", value),
                                                        .ok = ok};
}

void trial_measured(struct exercise_trial *t, enum criterion c, uint64_t value)
{
    t->values[c] = (struct bound){.set = true, .value = value};
}

void trial_decide(struct exercise_trial *t, enum verdict v, const char *format, ...)
{
    if (t->verdict != VERDICT_NONE) {
        return;
    }
    va_list args;
    va_start(args, format);
    t->verdict = v;
    t->why = text_of(t, format, args);
    va_end(args);
}

const char *verdict_name(enum verdict v)
{
    static const char *const names[] = {
        [VERDICT_NONE] = "",           [VERDICT_PASSED] = "passed",
        [VERDICT_FAILED] = "failed",   [VERDICT_NOT_MEASURED] = "not measured",
        [VERDICT_ABORTED] = "aborted", [VERDICT_REFUSED] = "refused"};
    return names[v];
}
