#include "scheduler/core/cluster/quotes.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/stats/activity.h"

#include <stdio.h>
#include <string.h>

/* A pass over all decisions or all functions takes a few seconds at most, which is within the
 * shortest sweep (common/retention.h). */
enum { SLICE_EVERY_US = 50000, SLICE_OBJECTS = 512 };

static bool has_quote(const char *text)
{
    return strstr(text, ": ") != nullptr;
}

/* An ID begins with the time at which it was made. */
static uint64_t instance_created_ms(const struct instance *i)
{
    return i->id.high >> 16;
}

static void function_expire(const struct core *c, struct core_time now, struct function_state *f)
{
    if (quote_has_expired(c, now, f->trial.words_ms)) {
        quote_erase(f->trial.words, sizeof f->trial.words);
    }
    if (f->release != nullptr && quote_has_expired(c, now, f->release->error_ms)) {
        quote_erase(f->release->error, sizeof f->release->error);
    }
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (f->current == nullptr || quote_has_expired(c, now, instance_created_ms(i))) {
            quote_erase(i->start.why, sizeof i->start.why);
        }
    }
}

void quotes_tick(struct core *c, struct core_time now)
{
    struct retention_watch *w = &c->retention;
    if (now.mono_us < w->quotes_due_us) {
        return;
    }
    w->quotes_due_us = now.mono_us + SLICE_EVERY_US;
    decisions_expire(c, now, SLICE_OBJECTS);
    struct function_state *f = function_state_find(c, w->quotes_next);
    f = f != nullptr ? f : c->functions;
    for (size_t seen = 0; f != nullptr && seen < SLICE_OBJECTS; f = f->hh.next) {
        for (struct function_state *g = f; g != nullptr; g = function_holds_next(g)) {
            function_expire(c, now, g);
        }
        seen += 1 + function_instances_all(f) / 4;
    }
    (void)snprintf(w->quotes_next, sizeof w->quotes_next, "%s", f != nullptr ? f->name : "");
}

void core_quotes(const struct core *c,
                 void (*fn)(void *data, const char *function, uint64_t quoted_ms), void *data)
{
    for (const struct decision *e = c->decisions.quoting; e != nullptr; e = e->quoting_next) {
        fn(data, e->function, e->quoted_ms);
    }
    for (const struct activity *a = c->activities->all; a != nullptr; a = a->hh.next) {
        for (const struct failure_entry *e = a->failures.entries; e != nullptr; e = e->next) {
            if (e->failure.message[0] != '\0') {
                fn(data, a->key.name.text, e->failure.time_ms);
            }
        }
    }
    for (const struct function_state *f = c->functions; f != nullptr; f = function_state_next(f)) {
        if (has_quote(f->trial.words)) {
            fn(data, f->name, f->trial.words_ms);
        }
        if (f->release != nullptr && has_quote(f->release->error)) {
            fn(data, f->name, f->release->error_ms);
        }
        for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
            if (has_quote(i->start.why)) {
                fn(data, f->name, instance_created_ms(i));
            }
        }
    }
}
