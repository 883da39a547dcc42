#include "cli/exercise/workload.h"

#include "common/hash.h"
#include "common/mem.h"
#include "common/readable.h"
#include "proto/drill.h"

#include <inttypes.h>
#include <string.h>

enum { NAMED_MAX = 3 };

/* ---- One subject ---- */

static bool is_late(const struct subject *s)
{
    return s->limit.set && s->outage.us > s->limit.value * 1000;
}

static bool may_never_fail(const struct subject *s)
{
    return !s->limit.set && (s->kind == SUBJECT_CHECK || s->is_strict);
}

/* What a pass lacks; NULL: nothing. */
static const char *proof_lacks(const struct subject *s)
{
    if (s->hit == 0) {
        return s->spared != nullptr ? s->spared : "no fault hit it";
    }
    if (s->doubt != nullptr) {
        return s->doubt;
    }
    if (s->is_blind) {
        return "no leader saw it while the fault lasted";
    }
    if ((s->hit & ~s->served) != 0) {
        return s->was_down ? "the fault ended before it served again"
                           : "it served nothing while the fault lasted";
    }
    if (!s->outage.over) {
        return "it was not seen to recover";
    }
    if (s->lacks_steps) {
        return "not every fault of the run took effect";
    }
    if (!s->limit.set) {
        return may_never_fail(s) ? nullptr : "the exercise has no rto";
    }
    return s->outage.us + s->unseen_us > s->limit.value * 1000 ? "it was unseen for too long"
                                                               : nullptr;
}

enum verdict subject_verdict(const struct subject *s)
{
    if (s->retries != VERDICT_NONE) {
        return s->retries;
    }
    if ((s->kind == SUBJECT_GATEWAY || s->kind == SUBJECT_URL) && !s->limit.set && !s->is_strict) {
        return VERDICT_NONE;
    }
    if (s->excuse != nullptr) {
        return VERDICT_NOT_MEASURED;
    }
    if (is_late(s) || (may_never_fail(s) && s->failed > 0) || s->fails_too_often) {
        return VERDICT_FAILED;
    }
    return proof_lacks(s) == nullptr ? VERDICT_PASSED : VERDICT_NOT_MEASURED;
}

const char *subject_doubt(const struct subject *s)
{
    return subject_verdict(s) != VERDICT_NOT_MEASURED ? nullptr
           : s->retries != VERDICT_NONE               ? "its retries were not proven"
           : s->excuse != nullptr                     ? s->excuse
                                                      : proof_lacks(s);
}

/* Without an outage, the next success follows within one interval. */
void subject_measure(struct subject *s, const struct exercise_trial *t,
                     const struct samples *samples, uint64_t interval_us)
{
    const struct measure_counts n = samples_count(samples, t->during_us, UINT64_MAX);
    const struct span all = {t->during_us, UINT64_MAX};
    s->ok = n.ok;
    s->failed = n.failed;
    s->outage = samples_outage(samples, nullptr, (struct outage_scope){all, {0, UINT64_MAX}});
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *step = &t->steps[i];
        const struct service at_end =
            samples_service(samples, trial_step_span(step, trial_now_us(t)));
        s->served |= at_end.serves ? STEP_BIT(i) : 0;
        s->was_down = s->was_down || at_end.down_us > interval_us;
        if (step->step->fault != STEP_PROCESS_KILL && at_end.down_us > s->outage.us) {
            s->outage.us = at_end.down_us;
        }
    }
    s->outage.us -= s->outage.us < interval_us ? s->outage.us : interval_us;
}

bool subject_may_recover(const struct samples *samples, struct span span, struct bound limit,
                         uint64_t interval_us)
{
    const struct service now = samples_service(samples, span);
    return limit.set && !now.serves && now.down_us <= limit.value * 1000 + interval_us;
}

static bool names_function(const struct subject *check)
{
    return check->callees != nullptr && check->callees->count > 0 && !check->callees->are_assumed;
}

/* The name of a --check is only its position, so its function or its command must identify it. */
static const char *check_key(struct exercise_trial *t, const struct subject *s)
{
    const char *key = trial_text(t, "check %s", s->name);
    if (!names_function(s) && strncmp(s->name, "check-", strlen("check-")) == 0) {
        key = trial_text(t, "%s (command %08" PRIx32 ")", key,
                         (uint32_t)hash_fnv1a(HASH_FNV1A, s->detail, strlen(s->detail)));
    }
    return s->callees != nullptr && s->callees->count > 0
               ? trial_text(t, "%s of %s", key, s->callees->names[0])
               : key;
}

const char *subject_key(struct exercise_trial *t, const struct subject *s)
{
    /* The remedy for a URL is often another URL, whose pass must end the failure. */
    if (s->kind == SUBJECT_URL) {
        return trial_text(t, "check of the URL for %s", s->users);
    }
    return s->kind == SUBJECT_GATEWAY    ? EXERCISE_PLATFORM
           : s->kind == SUBJECT_FUNCTION ? trial_text(t, EXERCISE_FUNCTION "%s", s->name)
                                         : check_key(t, s);
}

/* ---- The subjects of a run ---- */

struct subject *workload_add(struct exercise_trial *t, enum subject_kind kind, const char *name)
{
    t->subjects = mem_must(
        mem_grow(t->subjects, t->subjects_count, &t->subjects_capacity, sizeof *t->subjects));
    t->subjects[t->subjects_count] = (struct subject){
        .kind = kind, .name = trial_text(t, "%s", name), .detail = "", .outage.over = true};
    return &t->subjects[t->subjects_count++];
}

const char *workload_kind_name(enum subject_kind kind)
{
    static const char *const names[] = {[SUBJECT_CHECK] = "check",
                                        [SUBJECT_FUNCTION] = "function",
                                        [SUBJECT_GATEWAY] = "gateway",
                                        [SUBJECT_URL] = "url"};
    return names[kind];
}

static void rto_raise(struct exercise_trial *t, const struct subject *s)
{
    const struct bound limit = t->exercise->criteria[CRITERION_RTO];
    const struct bound *value = &t->values[CRITERION_RTO];
    const enum verdict v = subject_verdict(s);
    const uint64_t ms = (s->outage.us + 999) / 1000;
    if (!limit.set || s->excuse != nullptr || (v != VERDICT_PASSED && v != VERDICT_FAILED)) {
        return;
    }
    if (!value->set && !exercise_has_load(t->exercise)) {
        trial_measured(t, CRITERION_RTO, 0); /* The subjects alone give the value. */
    }
    if (s->limit.set && s->limit.value == limit.value && value->set && ms > value->value) {
        trial_measured(t, CRITERION_RTO, ms);
    }
}

void workload_apply(struct exercise_trial *t)
{
    uint32_t effective = 0;
    bool lacks_steps = false;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *step = &t->steps[i];
        effective |= step->took_effect ? STEP_BIT(i) : 0;
        lacks_steps = lacks_steps || (!step->took_effect && step->step->fault != STEP_WAIT);
    }
    for (size_t i = 0; i < t->subjects_count; i++) {
        t->subjects[i].hit &= effective;
        t->subjects[i].lacks_steps = lacks_steps;
        if (t->steps_count > 0) {
            rto_raise(t, &t->subjects[i]);
        }
    }
}

/* What the subjects of a run have proved. */
struct proved {
    bool check, function, named;                              /* such a subject has passed */
    const struct trial_callees *checked[EXERCISE_CHECKS_MAX]; /* what the passed checks name */
    size_t checked_count;
};

static bool is_checked(const struct proved *p, const struct subject *function)
{
    for (size_t i = 0; i < p->checked_count; i++) {
        if (trial_callees_have(p->checked[i], function->name)) {
            return true;
        }
    }
    return false;
}

static struct proved proved_by(const struct exercise_trial *t)
{
    struct proved p = {.check = false};
    for (size_t i = 0; i < t->subjects_count; i++) {
        const struct subject *s = &t->subjects[i];
        const bool passed = subject_verdict(s) == VERDICT_PASSED;
        p.check = p.check || (passed && s->kind == SUBJECT_CHECK);
        p.function = p.function || (passed && s->kind == SUBJECT_FUNCTION);
        p.named = p.named || (passed && (s->is_named || s->retries != VERDICT_NONE));
        if (passed && names_function(s)) {
            p.checked[p.checked_count++] = s->callees;
        }
    }
    return p;
}

enum choice { THE_FAILED, THE_MISSING, THE_UNPROVEN };

/* Most functions of a large cluster are not on the lost node, or have little traffic. A run passes
 * without them, but not without what the user has asked about, or what was seen to be down. */
static bool is_needed(const struct subject *s, const struct proved *p)
{
    const bool is_judged = s->hit != 0 && s->excuse == nullptr;
    if (s->kind != SUBJECT_FUNCTION) {
        return is_judged || (s->kind == SUBJECT_CHECK && !p->check && !p->named);
    }
    if (is_judged && (s->was_down || !s->outage.over)) {
        return true;
    }
    /* A check stands in for the figures of a function that may well have served. If the user has
     * asked about that function, the check must name it. */
    const bool has_served = (s->hit & ~s->served) == 0 && (s->limit.set || s->is_named);
    if (is_judged && (s->is_blind || has_served)) {
        return s->is_named ? !is_checked(p, s) : !p->check;
    }
    return s->is_named;
}

static const char *failure_text(struct exercise_trial *t, const struct subject *s)
{
    char took[READABLE_BYTES], limit[AMOUNT_TEXT_BYTES];
    readable_duration(s->outage.us, took);
    amount_format(AMOUNT_MS, s->limit.value, limit);
    const bool is_open = !s->outage.over || s->was_down;
    return is_late(s) ? trial_text(t, " was down for %s%s, the limit is %s", is_open ? "over " : "",
                                   took, limit)
                      : trial_text(t, " failed %" PRIu64 " of %" PRIu64 " times", s->failed,
                                   s->failed + s->ok);
}

static const char *describe(struct exercise_trial *t, enum choice choice)
{
    const struct proved p = proved_by(t);
    const enum verdict wanted = choice == THE_FAILED ? VERDICT_FAILED : VERDICT_NOT_MEASURED;
    const char *text = "", *between = choice == THE_UNPROVEN ? ", " : "; ";
    size_t count = 0;
    for (size_t i = 0; i < t->subjects_count; i++) {
        const struct subject *s = &t->subjects[i];
        /* The criterion `dead` speaks for a function's retries. */
        if (subject_verdict(s) != wanted || s->retries != VERDICT_NONE ||
            (choice == THE_MISSING && !is_needed(s, &p)) ||
            (choice == THE_UNPROVEN && s->kind == SUBJECT_GATEWAY) || count++ >= NAMED_MAX) {
            continue;
        }
        const bool is_url = s->kind == SUBJECT_URL;
        text = trial_text(t, "%s%sthe %s %s%s", text, count > 1 ? between : "",
                          is_url ? "URL for" : workload_kind_name(s->kind),
                          is_url ? s->users : s->name,
                          choice == THE_FAILED    ? failure_text(t, s)
                          : choice == THE_MISSING ? trial_text(t, ": %s", subject_doubt(s))
                                                  : "");
    }
    return count > NAMED_MAX ? trial_text(t, "%s%sand %zu more", text, between, count - NAMED_MAX)
                             : text;
}

const char *workload_failed(struct exercise_trial *t)
{
    return describe(t, THE_FAILED);
}

/* A procedure has no fault that could hit a check. */
const char *workload_missing(struct exercise_trial *t)
{
    return t->steps_count > 0 ? describe(t, THE_MISSING) : "";
}

const char *workload_unproven(struct exercise_trial *t)
{
    return describe(t, THE_UNPROVEN);
}

bool workload_is_platform_only(const struct exercise_trial *t)
{
    const struct proved p = proved_by(t);
    bool has_proof = p.function;
    for (size_t i = 0; i < t->subjects_count && !has_proof; i++) {
        const struct subject *s = &t->subjects[i];
        has_proof = s->kind == SUBJECT_FUNCTION && s->ok + s->failed > 0 && is_checked(&p, s);
    }
    return t->verdict == VERDICT_PASSED && t->steps_count > 0 && !has_proof;
}

const char *workload_verdict_name(const struct exercise_trial *t)
{
    return workload_is_platform_only(t) ? EXERCISE_PLATFORM_ONLY : verdict_name(t->verdict);
}
