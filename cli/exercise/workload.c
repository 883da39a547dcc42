#include "cli/exercise/workload.h"

#include "common/mem.h"
#include "common/readable.h"

#include <inttypes.h>

enum { NAMED_MAX = 3 };

struct subject *workload_add(struct trial *t, enum subject_kind kind, const char *name)
{
    t->subjects = mem_must(
        mem_grow(t->subjects, t->subjects_count, &t->subjects_capacity, sizeof *t->subjects));
    t->subjects[t->subjects_count] = (struct subject){
        .kind = kind, .name = trial_text(t, "%s", name), .detail = "", .outage.over = true};
    return &t->subjects[t->subjects_count++];
}

/* Without an outage, the next success follows within one interval. */
void subject_measure(struct subject *s, const struct trial *t, const struct samples *samples,
                     uint64_t interval_us)
{
    const struct measure_counts n = samples_count(samples, t->during_us, UINT64_MAX);
    const struct span all = {t->during_us, UINT64_MAX};
    s->ok = n.ok;
    s->failed = n.failed;
    s->outage = samples_outage(samples, NULL, (struct outage_scope){all, {0, UINT64_MAX}});
    s->outage.us -= s->outage.us < interval_us ? s->outage.us : interval_us;
}

const char *workload_kind_name(enum subject_kind kind)
{
    static const char *const names[] = {
        [SUBJECT_CHECK] = "check", [SUBJECT_FUNCTION] = "function", [SUBJECT_GATEWAY] = "gateway"};
    return names[kind];
}

enum verdict subject_verdict(const struct subject *s)
{
    if (s->excuse != NULL || (!s->limit.set && s->kind != SUBJECT_CHECK && !s->is_strict)) {
        return VERDICT_NONE;
    }
    if (s->limit.set ? s->outage.us > s->limit.value * 1000 : s->failed > 0) {
        return VERDICT_FAILED;
    }
    return s->outage.over ? VERDICT_PASSED : VERDICT_NOT_MEASURED;
}

static const char *subject_text(struct trial *t, const struct subject *s, enum verdict v)
{
    char took[READABLE_BYTES], limit[AMOUNT_TEXT_BYTES];
    const char *who = trial_text(t, "the %s %s", workload_kind_name(s->kind), s->name);
    readable_duration(s->outage.us, took);
    amount_format(AMOUNT_MS, s->limit.value, limit);
    return v != VERDICT_FAILED ? trial_text(t, "%s was not seen to recover", who)
           : s->limit.set      ? trial_text(t, "%s was down for %s%s, the limit is %s", who,
                                       s->outage.over ? "" : "over ", took, limit)
                               : trial_text(t, "%s failed %" PRIu64 " of %" PRIu64 " times", who,
                                            s->failed, s->failed + s->ok);
}

const char *workload_with(struct trial *t, enum verdict v)
{
    const char *text = "";
    size_t count = 0;
    for (size_t i = 0; i < t->subjects_count; i++) {
        if (subject_verdict(&t->subjects[i]) == v && count++ < NAMED_MAX) {
            text = trial_text(t, "%s%s%s", text, count > 1 ? "; " : "",
                              subject_text(t, &t->subjects[i], v));
        }
    }
    return count > NAMED_MAX ? trial_text(t, "%s; and %zu more", text, count - NAMED_MAX) : text;
}

bool workload_is_platform_only(const struct trial *t)
{
    for (size_t i = 0; i < t->subjects_count; i++) {
        const struct subject *s = &t->subjects[i];
        if (s->kind != SUBJECT_GATEWAY && subject_verdict(s) != VERDICT_NONE) {
            return false;
        }
    }
    return t->verdict == VERDICT_PASSED && exercise_has_load(t->exercise);
}

void workload_apply(struct trial *t)
{
    const struct bound limit = t->exercise->criteria[CRITERION_RTO];
    struct bound *value = &t->values[CRITERION_RTO];
    for (size_t i = 0; i < t->subjects_count && t->steps_count > 0 && limit.set; i++) {
        const struct subject *s = &t->subjects[i];
        const uint64_t ms = (s->outage.us + 999) / 1000;
        if (s->excuse == NULL && !value->set && !exercise_has_load(t->exercise)) {
            trial_measured(t, CRITERION_RTO, 0); /* The subjects alone give the value. */
        }
        if (s->excuse == NULL && s->limit.set && s->limit.value == limit.value && value->set &&
            ms > value->value) {
            trial_measured(t, CRITERION_RTO, ms);
        }
    }
}
