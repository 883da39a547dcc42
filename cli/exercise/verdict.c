#include "cli/exercise/verdict.h"

#include "cli/exercise/sandboxes.h"
#include "cli/exercise/workload.h"

static bool is_about_work(enum criterion c)
{
    return c == CRITERION_LOST || c == CRITERION_TWICE;
}

struct bound verdict_limit(const struct exercise_trial *t, enum criterion c)
{
    const struct exercise *e = t->exercise;
    /* Without rto and checks, only the load through a gateway shows that anything was served. */
    const bool has_other_proof = e->criteria[CRITERION_RTO].set || e->checks_count > 0;
    if (t->without_gateway && has_other_proof && (c == CRITERION_CUT || c == CRITERION_LEAKED)) {
        return (struct bound){.set = false};
    }
    bool implied = is_about_work(c) && e->procedure == PROCEDURE_STEPS && t->values[c].set;
    return e->criteria[c].set ? e->criteria[c] : (struct bound){.set = implied};
}

enum verdict verdict_of_criterion(const struct exercise_trial *t, enum criterion c)
{
    const struct bound limit = verdict_limit(t, c), value = t->values[c];
    return !limit.set                  ? VERDICT_NONE
           : !value.set                ? VERDICT_NOT_MEASURED
           : value.value > limit.value ? VERDICT_FAILED
                                       : VERDICT_PASSED;
}

/* Names the subjects and criteria with that verdict; "" if there is none. */
static const char *criteria_with(struct exercise_trial *t, enum verdict v)
{
    const char *text = v == VERDICT_PASSED   ? ""
                       : v == VERDICT_FAILED ? workload_failed(t)
                                             : workload_missing(t);
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        if (verdict_of_criterion(t, c) != v) {
            continue;
        }
        char value[AMOUNT_TEXT_BYTES], limit[AMOUNT_TEXT_BYTES];
        amount_format(criterion_amount(c), t->values[c].value, value);
        amount_format(criterion_amount(c), verdict_limit(t, c).value, limit);
        text = trial_text(t, "%s%s%s %s", text, text[0] != '\0' ? "; " : "", criterion_name(c),
                          t->values[c].set ? trial_text(t, "is %s, the limit is %s", value, limit)
                                           : "has no value");
    }
    return text;
}

static void steps_judge(struct exercise_trial *t)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        if (!s->ordered) {
            trial_decide(t, VERDICT_NOT_MEASURED, "step %zu was not reached", i + 1);
        } else if (s->step->fault != STEP_WAIT && !s->took_effect) {
            trial_decide(t, VERDICT_NOT_MEASURED, "step %zu (%s) was not seen to take effect%s%s",
                         i + 1, step_fault_name(s->step->fault), s->evidence[0] != '\0' ? ": " : "",
                         s->evidence);
        }
    }
}

static void reason_add(struct exercise_trial *t, const char *text)
{
    t->why = trial_text(t, "%s%s%s", t->why, t->why[0] != '\0' ? "; " : "", text);
}

void verdict_judge(struct exercise_trial *t)
{
    workload_apply(t);
    const char *failed = criteria_with(t, VERDICT_FAILED);
    const char *missing = criteria_with(t, VERDICT_NOT_MEASURED);
    if (verdict_of_criterion(t, CRITERION_LOST) != VERDICT_FAILED &&
        verdict_of_criterion(t, CRITERION_TWICE) != VERDICT_FAILED && t->sandboxes_destroyed == 0) {
        steps_judge(t);
    } else if (t->verdict == VERDICT_NOT_MEASURED) {
        /* Lost work is a result, whatever else the run could not measure. */
        trial_note(t, "Also, %s.", t->why);
        t->verdict = VERDICT_NONE;
    }
    if (failed[0] != '\0' || t->sandboxes_destroyed > 0) {
        trial_decide(t, VERDICT_FAILED, "%s", failed);
    } else if (missing[0] != '\0') {
        trial_decide(t, VERDICT_NOT_MEASURED, "%s", missing);
    } else if (criteria_with(t, VERDICT_PASSED)[0] == '\0') {
        trial_decide(t, VERDICT_NOT_MEASURED, "the exercise has no criterion");
    } else {
        const char *unproven = workload_unproven(t);
        trial_decide(t, VERDICT_PASSED, "%s%s", unproven[0] != '\0' ? "no result for " : "",
                     unproven);
    }
    if (t->caveat != nullptr && t->caveat[0] != '\0') {
        reason_add(t, t->caveat);
    }
    if (t->sandboxes_ended > 0) {
        reason_add(t, trial_text(t, "%s ended", sandboxes_count_text(t, t->sandboxes_ended)));
    }
}

enum verdict verdict_of_platform(const struct exercise_trial *t)
{
    if (t->verdict != VERDICT_FAILED) {
        return t->verdict == VERDICT_PASSED ? VERDICT_PASSED : VERDICT_NOT_MEASURED;
    }
    bool is_explained = false, has_own = t->sandboxes_destroyed > 0;
    for (size_t i = 0; i < t->subjects_count; i++) {
        const bool failed = subject_verdict(&t->subjects[i]) == VERDICT_FAILED;
        *(t->subjects[i].kind == SUBJECT_GATEWAY ? &has_own : &is_explained) |= failed;
    }
    /* The user's functions and checks have a part in these two criteria. */
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        has_own = has_own || (c != CRITERION_RTO && c != CRITERION_DEAD &&
                              verdict_of_criterion(t, c) == VERDICT_FAILED);
    }
    return has_own || !is_explained ? VERDICT_FAILED : VERDICT_NOT_MEASURED;
}
