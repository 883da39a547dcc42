#include "scheduler/core/health/failing_calls.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/state/isolation_policy.h"

#include <stdio.h>

enum {
    RECENT_MAX = 64,
    FAILURES_MIN = 3,     /* fewer are no pattern */
    SUCCESSES_MIN = 5,    /* in a row, to end the alert */
    RECOVERED_ONE_IN = 3, /* calls may fail when the alert ends: fewer than raise it */
    /* A busy function fails some calls in a row by chance, but not for so long. */
    STREAK_US = 10000000,
    MINUTE_US = 60000000,
    MINUTE_ONE_IN = 20, /* calls that fail are too many in a minute */
    MINUTES_MIN = 2,    /* of those in a row; a single burst of failures passes by itself */
    BLAME_FACTOR = 4,   /* by which a revision must fail more often than the one before */
    DAY_MS = 24 * 3600 * 1000,
    SHOWN = 12, /* digits of a revision in texts */
};

/* ---- Counting ---- */

static uint32_t recent_failures(const struct failing_calls *k)
{
    return (uint32_t)__builtin_popcountll(k->recent);
}

static bool most_failed(const struct failing_calls *k)
{
    return recent_failures(k) >= FAILURES_MIN && 2 * recent_failures(k) > k->recent_count;
}

/* How many of the newest results are set. */
static uint32_t streak(uint64_t bits)
{
    return bits == UINT64_MAX ? RECENT_MAX : (uint32_t)__builtin_ctzll(~bits);
}

/* A revision that fails most calls also has some successes in a row, by chance. So the newest
 * successes must outnumber the earlier ones. */
static bool has_recovered(const struct failing_calls *k)
{
    const uint32_t successes = k->recent_count - recent_failures(k);
    const uint32_t newest = streak(~k->recent);
    return (newest >= SUCCESSES_MIN && 2 * newest > successes) ||
           RECOVERED_ONE_IN * recent_failures(k) <= k->recent_count;
}

static struct failing_minutes minutes_at(struct core_time now, struct failing_minutes m)
{
    const uint64_t age_us = now.mono_us - m.since_us;
    if (age_us < MINUTE_US) {
        return m;
    }
    if (age_us >= 2 * (uint64_t)MINUTE_US || m.failed < FAILURES_MIN ||
        MINUTE_ONE_IN * (uint64_t)m.failed < m.count) {
        return (struct failing_minutes){};
    }
    return (struct failing_minutes){.since_us = m.since_us + MINUTE_US,
                                    .last_count = m.count,
                                    .last_failed = m.failed,
                                    .ended = m.ended + 1};
}

static void minutes_note(struct core_time now, struct failing_minutes *m, bool failed)
{
    *m = minutes_at(now, *m);
    if (m->ended == 0 && m->failed == 0) {
        *m = (struct failing_minutes){.since_us = now.mono_us};
    }
    m->count++;
    m->failed += failed;
}

static void result_note(struct core_time now, struct failing_calls *k, bool failed,
                        enum status_code code)
{
    k->recent = k->recent << 1 | failed;
    k->recent_count += k->recent_count < RECENT_MAX;
    minutes_note(now, &k->minutes, failed);
    if (failed) {
        k->failed_us = now.mono_us;
        k->failed_code = code;
        k->raised = k->raised || most_failed(k);
        return;
    }
    k->succeeded_us = now.mono_us;
    if (k->raised && has_recovered(k)) {
        k->raised = false;
        /* Many successes in a row end an outage. Otherwise a share of the calls still fails. */
        k->minutes = streak(~k->recent) >= SUCCESSES_MIN ? (struct failing_minutes){} : k->minutes;
        k->recent = 0;
        k->recent_count = SUCCESSES_MIN;
    }
}

void failing_calls_note(struct core_time now, const struct attempt *a, const struct instance *i,
                        enum status_code code)
{
    struct failing_calls *k = &i->function->failing;
    const bool failed = attempt_has_failed(a, code);
    /* The retries of one bad input are not several failures. */
    const bool repeated = a->job != nullptr && a->job->failures + a->job->crashes > 0;
    if (!instance_is_current(i) || i->forced || (failed ? repeated : code != STATUS_OK)) {
        return;
    }
    k->current.count++;
    k->current.failed += failed;
    result_note(now, k, failed, code);
}

void failing_calls_note_lost(struct core_time now, struct function_state *f, enum status_code code)
{
    result_note(now, &f->failing, true, code);
}

static bool is_worse(const struct call_results *r, const struct call_results *before)
{
    const double share = r->count == 0 ? 0 : (double)r->failed / (double)r->count;
    return share > 0.5 && BLAME_FACTOR * (double)before->failed <= share * (double)before->count;
}

/* A fix that fails too is compared with the revision before the broken one. */
void failing_calls_changed(struct function_state *f)
{
    struct failing_calls *k = &f->failing;
    const bool blamed = !digest_is_zero(&k->before.revision) && is_worse(&k->current, &k->before);
    const struct call_results before = blamed ? k->before : k->current;
    *k = f->current == nullptr
             ? (struct failing_calls){}
             : (struct failing_calls){.current.revision = f->current->id, .before = before};
}

/* ---- Judging ---- */

static bool most_fail(struct core_time now, const struct failing_calls *k)
{
    const bool lasts =
        streak(k->recent) >= FAILURES_MIN && now.mono_us - k->succeeded_us >= STREAK_US;
    return (k->raised || lasts) && now.mono_us - k->failed_us < DAY_MS * UINT64_C(1000);
}

bool failing_calls_found(struct core_time now, const struct function_state *f)
{
    return most_fail(now, &f->failing) || minutes_at(now, f->failing.minutes).ended >= MINUTES_MIN;
}

/* A canary also stands behind the current revision, but has not been current. */
static bool came_back(const struct catalog_revision *current)
{
    const struct catalog_revision *r = current->next;
    while (r != nullptr && r->order == 0 && r->proof != PROOF_UNKNOWN) {
        r = r->next;
    }
    return r != nullptr;
}

/* NULL: the revision has worked, came back by a rollback, or fails hardly more than the one before.
 * If this scheduler did not see it become current, only the first day counts as its deploy. */
static const struct catalog_revision *rollback_target(const struct core *c,
                                                      const struct function_state *f)
{
    const struct failing_calls *k = &f->failing;
    const struct catalog_function *known = catalog_function_find(&c->catalog, f->name);
    const bool is_new =
        !digest_is_zero(&k->before.revision) || c->catalog.time_ms - f->current->time_ms < DAY_MS;
    if (came_back(f->current) || !is_new || !is_worse(&k->current, &k->before)) {
        return nullptr;
    }
    const struct catalog_revision *to = catalog_revision_find(known, &k->before.revision);
    if (to == nullptr || to == f->current || revision_is_rolled_back(f, to) ||
        !proof_may_have_served(revision_proof(f, to))) {
        to = revision_previous(f, known);
    }
    struct errmsg ignored;
    return to != nullptr && proof_may_have_served(revision_proof(f, to)) &&
                   status_is_ok(isolation_allow(&c->catalog, &to->spec, "", &ignored))
               ? to
               : nullptr;
}

bool failing_calls_explain(const struct core *c, struct core_time now,
                           const struct function_state *f, struct calls_verdict *out)
{
    if (!failing_calls_found(now, f)) {
        return false;
    }
    const struct failing_calls *k = &f->failing;
    char revision[DIGEST_STRING_BYTES], blame[64] = "";
    const struct failing_minutes m = minutes_at(now, k->minutes);
    const bool most = most_fail(now, k);
    out->failures = !most ? m.last_failed : k->raised ? recent_failures(k) : streak(k->recent);
    const uint32_t count = !most ? m.last_count : k->raised ? k->recent_count : out->failures;
    out->rollback = rollback_target(c, f);
    if (out->rollback == nullptr) {
        (void)snprintf(out->command, sizeof out->command, "skep logs %s", f->name);
    } else {
        digest_format(&f->current->id, revision);
        (void)snprintf(blame, sizeof blame, "; that began with revision %.*s", SHOWN, revision);
        digest_format(&out->rollback->id, revision);
        (void)snprintf(out->command, sizeof out->command,
                       "skep function rollback %s --revision %.*s", f->name, SHOWN, revision);
    }
    (void)snprintf(out->text, sizeof out->text, "%u of %s%u calls failed%s, the last with %s%s",
                   out->failures, most ? "its last " : "", count, most ? "" : " in a minute",
                   k->failed_code == STATUS_OK ? "an HTTP status of 500 or more"
                                               : status_name(k->failed_code),
                   blame);
    return true;
}
