#include "cli/exercise/findings.h"

#include "common/readable.h"

#include <inttypes.h>
#include <string.h>

const char *phase_name(enum phase p)
{
    static const char *const names[PHASES] = {"before", "during", "after"};
    return names[p];
}

struct span findings_phase(const struct findings *f, const struct exercise_trial *t, enum phase p)
{
    uint64_t during_us = t->during_us != 0 ? t->during_us : f->to_us;
    uint64_t after_us = t->during_us != 0 && t->after_us != 0 ? t->after_us : f->to_us;
    const uint64_t edges[PHASES + 1] = {f->from_us, during_us, after_us, f->to_us};
    return (struct span){edges[p], edges[p + 1] > edges[p] ? edges[p + 1] : edges[p]};
}

void findings_gap(struct findings *f, struct gap gap)
{
    for (size_t i = 0; i < f->gaps_count; i++) {
        struct gap *g = &f->gaps[i];
        if (g->stalled == gap.stalled && g->to_us >= gap.from_us) {
            g->from_us = gap.from_us < g->from_us ? gap.from_us : g->from_us;
            g->to_us = gap.to_us > g->to_us ? gap.to_us : g->to_us;
            return;
        }
    }
    if (f->gaps_count == FINDINGS_GAPS_MAX) {
        f->overflowed = true;
    } else {
        f->gaps[f->gaps_count++] = gap;
    }
}

static bool is_fault(const struct trial_step *s)
{
    return s->ordered && s->step->fault != STEP_WAIT;
}

/* A fault is responsible for the time until the next fault, or until the cluster is healthy. */
static struct span fault_span(const struct findings *f, const struct exercise_trial *t, size_t step)
{
    struct span span = {t->steps[step].ordered_us, findings_phase(f, t, PHASE_DURING).to_us};
    for (size_t i = t->steps_count; i-- > step + 1;) {
        span.to_us = is_fault(&t->steps[i]) ? t->steps[i].ordered_us : span.to_us;
    }
    return span;
}

/* Whether the exercise itself stopped every scheduler at that time. */
static bool is_intended(const struct findings *f, const struct exercise_trial *t,
                        const struct gap *g)
{
    for (size_t i = 0; i < t->steps_count && !g->stalled; i++) {
        const struct trial_step *s = &t->steps[i];
        size_t schedulers = 0;
        for (size_t k = 0; k < s->targets_count; k++) {
            schedulers += strncmp(s->targets[k], "scheduler/", strlen("scheduler/")) == 0;
        }
        const struct span span = fault_span(f, t, i);
        bool stops = s->step->fault == STEP_PROCESS_KILL || s->step->fault == STEP_PROCESS_PAUSE;
        if (s->ordered && stops && schedulers >= f->schedulers && g->from_us >= span.from_us &&
            g->from_us < span.to_us) {
            return true;
        }
    }
    return false;
}

/* Why the client's times say nothing about the cluster; NULL: they do. */
static const char *blindness(const struct findings *f, struct exercise_trial *t)
{
    for (size_t i = 0; i < f->gaps_count; i++) {
        const struct gap *g = &f->gaps[i];
        if (t->during_us != 0 && g->to_us > t->during_us && !is_intended(f, t, g)) {
            char length[READABLE_BYTES];
            readable_duration(g->to_us - g->from_us, length);
            return trial_text(t, "the measuring client %s for %s, from %.1fs on",
                              g->stalled ? "was stalled" : "reached no scheduler", length,
                              (double)g->from_us / 1e6);
        }
    }
    return f->overflowed ? "the measuring client could not record the whole run" : nullptr;
}

static struct outage worse(struct outage a, struct outage b)
{
    return (struct outage){.us = a.us > b.us ? a.us : b.us, .over = a.over && b.over};
}

static struct outage outage_of_each(const struct findings *f, struct outage_scope scope)
{
    struct outage worst = {.over = f->spawns.count + f->calls.count > 0};
    const struct samples *kinds[] = {&f->spawns, &f->calls};
    for (size_t i = 0; i < 2; i++) {
        if (kinds[i]->count > 0) {
            worst = worse(worst, samples_outage(kinds[i], nullptr, scope));
        }
    }
    return worst;
}

/* Whether the fault is meant to fail one kind of request. */
static bool is_selective(const struct trial_step *s)
{
    enum step_fault fault = s->step->fault;
    return (fault == STEP_DISK_FULL && !s->spares_quorum) || fault == STEP_CALLS_FAIL ||
           fault == STEP_CALLS_SLOW;
}

/* A fault also hits requests that were sent shortly before. So an outage that spans several faults
 * belongs, as a whole, to the fault in whose time its middle is. */
static struct outage_scope scope_of(const struct findings *f, const struct exercise_trial *t,
                                    size_t step)
{
    const struct span span = fault_span(f, t, step);
    struct outage_scope scope = {.begin = span, .middle = {span.from_us, UINT64_MAX}};
    for (size_t i = step; i-- > 0 && !is_selective(&t->steps[i]);) {
        scope.begin.from_us = is_fault(&t->steps[i]) ? t->steps[i].ordered_us : scope.begin.from_us;
    }
    for (size_t i = step + 1; i < t->steps_count && !is_selective(&t->steps[i]); i++) {
        scope.middle.to_us = is_fault(&t->steps[i]) ? span.to_us : scope.middle.to_us;
    }
    return scope;
}

/* The end of a fault is no recovery. Without a quorum, nothing else can accept the load again. */
static bool served_during(const struct findings *f, const struct trial_step *s)
{
    const struct span span = trial_step_span(s, f->to_us);
    return s->step->fault == STEP_PROCESS_KILL || !s->spares_quorum ||
           ((f->spawns.count == 0 || samples_service(&f->spawns, span).serves) &&
            (f->calls.count == 0 || samples_service(&f->calls, span).serves));
}

/* While a selective fault lasts, either kind of request must succeed; afterwards, both must. */
static struct outage recovery_of(const struct findings *f, const struct exercise_trial *t,
                                 size_t step)
{
    const struct trial_step *s = &t->steps[step];
    if (!is_selective(s)) {
        return worse(outage_of_each(f, scope_of(f, t, step)),
                     (struct outage){.over = served_during(f, s)});
    }
    struct outage_scope scope = {.begin = fault_span(f, t, step), .middle = {0, UINT64_MAX}};
    const struct outage either = samples_outage(&f->spawns, &f->calls, scope);
    if (s->ended_us == 0 || s->ended_us > scope.begin.to_us) {
        return either;
    }
    scope.begin.from_us = s->ended_us;
    return worse(either, outage_of_each(f, scope));
}

static uint64_t ms_of(uint64_t us)
{
    return (us + 999) / 1000;
}

static void recovery_apply(struct findings *f, struct exercise_trial *t)
{
    struct outage worst = {.over = true};
    bool any = false;
    for (size_t i = 0; i < t->steps_count; i++) {
        if (is_fault(&t->steps[i])) {
            f->recovery[i] = recovery_of(f, t, i);
            worst = worse(worst, f->recovery[i]);
            any = true;
        }
    }
    const struct bound limit = t->exercise->criteria[CRITERION_RTO];
    if (any && (worst.over || (limit.set && ms_of(worst.us) > limit.value))) {
        trial_measured(t, CRITERION_RTO, ms_of(worst.us));
    }
    if (!worst.over) {
        trial_note(t,
                   "The probe's requests did not succeed again while a fault lasted: the recovery "
                   "time is longer than what was observed.");
    }
}

/* Rounds up, so that a single error exceeds a limit of 0%. */
static void share_apply(struct exercise_trial *t, enum criterion c, uint64_t part, uint64_t whole)
{
    if (whole > 0) {
        trial_measured(t, c, (part * SHARE_WHOLE + whole - 1) / whole);
    }
}

static void requests_apply(const struct findings *f, struct exercise_trial *t)
{
    const struct measure_counts s = samples_count(&f->spawns, t->during_us, UINT64_MAX);
    const struct measure_counts c = samples_count(&f->calls, t->during_us, UINT64_MAX);
    share_apply(t, CRITERION_ERRORS, s.failed + c.failed, s.sent + c.sent);
    share_apply(t, CRITERION_CALL_ERRORS, c.failed, c.sent);
    if (s.sent + c.sent > 0) {
        trial_measured(t, CRITERION_P99, ms_of(s.p99_us > c.p99_us ? s.p99_us : c.p99_us));
    }
}

/* A loss that was seen counts even if the check is incomplete. A zero does not. */
static void recheck_apply(const struct recheck *r, struct exercise_trial *t)
{
    bool proves = r->complete && r->acknowledged > 0;
    if (proves || r->lost > 0) {
        trial_measured(t, CRITERION_LOST, r->lost);
    }
    if (proves || r->twice > 0) {
        trial_measured(t, CRITERION_TWICE, r->twice);
    }
    if (r->unchecked > 0) {
        trial_note(t,
                   "%" PRIu64 " of %" PRIu64 " acknowledged spawns could not be checked: they had "
                   "not finished, or the cluster did not answer.",
                   r->unchecked, r->acknowledged);
    }
}

void findings_apply(struct findings *f, struct exercise_trial *t)
{
    recheck_apply(&f->recheck, t);
    const char *blind = blindness(f, t);
    if (blind == nullptr && t->during_us != 0) {
        recovery_apply(f, t);
        requests_apply(f, t);
    }
    if (blind != nullptr) {
        trial_note(t, "Recovery time, errors and latency were not measured: %s.", blind);
        trial_decide(t, VERDICT_NOT_MEASURED, "%s", blind);
    } else if (f->spawns.count > 0 && !f->recheck.complete) {
        trial_decide(t, VERDICT_NOT_MEASURED, "not every acknowledged spawn could be checked");
    }
}

void findings_close(struct findings *f)
{
    samples_close(&f->spawns);
    samples_close(&f->calls);
    buffer_close(&f->journal);
}
