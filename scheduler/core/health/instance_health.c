#include "scheduler/core/health/instance_health.h"

#include "common/manifest/web.h"
#include "common/runner/probe_result.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/restore_health.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    AVOID_US = 1000000,
    AVOID_DOUBLINGS_MAX = 6,
    BACKOFF_US_MIN = 30000000,
    BACKOFF_STARTS = 10, /* so that restarts take a tenth of the time at most */
    BACKOFF_DOUBLINGS_MAX = 7,
    HUNG_US_MIN = 5000000,
    HUNG_MEANS = 10,        /* A call that has run so many times the mean is taken to hang. */
    IDLE_SLACK_US = 100000, /* The leader hears of a call's beginning a moment late. */
    /* A runner repeats its report before this time is over, so a lost recovery lapses. */
    PROBE_LAPSE_US = (PROBE_INTERVALS_MAX + 3) * PROBE_INTERVAL_MS * 1000,
    ALERT_US = 240000000,
    CAUSE_BYTES = 128,
};

static uint64_t doubled(uint64_t us, uint32_t times, uint32_t times_max)
{
    return us << (times < times_max ? times : times_max);
}

/* After the revision's last counted replacement. */
static uint64_t backoff_us(const struct instance *i)
{
    const uint32_t count = i->side->health.replacements;
    const uint64_t starts_us = (uint64_t)i->function->times.start_us * BACKOFF_STARTS;
    return count == 0 ? 0
                      : doubled(starts_us > BACKOFF_US_MIN ? starts_us : BACKOFF_US_MIN, count - 1,
                                BACKOFF_DOUBLINGS_MAX);
}

static bool is_watched(const struct instance *i)
{
    return i->side->revision != nullptr && spec_health_lasts(&i->side->revision->spec);
}

static void sign_describe(const struct revision_state *s, uint32_t probe, char out[CAUSE_BYTES])
{
    const char *path = s->revision != nullptr ? s->revision->spec.web_ready : "web.ready";
    if (probe == 0) {
        (void)snprintf(out, CAUSE_BYTES, "its responses keep timing out without a byte of body");
    } else if (probe == PROBE_UNANSWERED) {
        (void)snprintf(out, CAUSE_BYTES, "GET %.64s keeps getting no response", path);
    } else {
        (void)snprintf(out, CAUSE_BYTES, "GET %.64s keeps getting status %u", path, probe);
    }
}

static bool has_sign(const struct instance_health *h)
{
    return h->probe != 0 || (h->stalls && h->failures >= HEALTH_FAILURES_MAX);
}

/* A release judges the failures of its invocations itself. */
static bool is_to_blame(const struct instance *i)
{
    const struct instance_health *h = &i->health;
    const bool keeps_failing =
        h->failures >= HEALTH_FAILURES_MAX && i->function->canary == nullptr &&
        (h->stalls || h->has_succeeded || i->side->health.succeeded_us > h->first_us);
    return (keeps_failing || h->probe != 0) && i->counted == INSTANCE_READY &&
           !instance_is_leaving(i);
}

/* Whether all instances of the revision fail their probes, and a replacement has yet to show that
 * a new one would pass. Further replacements would only take capacity, and end sessions. */
static bool awaits_trial(struct core_time now, const struct instance *i)
{
    bool tried = now.mono_us < i->side->backoff_until_us;
    for (const struct instance *k = i->function->instances; k != nullptr; k = k->next) {
        if (k->side == i->side && k->counted == INSTANCE_READY && k->health.probe == 0 &&
            !instance_is_leaving(k)) {
            return false;
        }
        tried = tried || (k->side == i->side && (k->counted == INSTANCE_STARTING ||
                                                 k->leaving.ordered == LEAVE_UNHEALTHY));
    }
    return tried;
}

static void replace(struct core *c, struct core_time now, struct instance *i)
{
    struct revision_health *r = &i->side->health;
    if (i->created_us >= r->replaced_us || i->health.was_ordered) {
        const uint64_t quiet_us = now.mono_us - r->replaced_us;
        if (quiet_us < backoff_us(i)) {
            return;
        }
        r->replacements = quiet_us > 4 * backoff_us(i) ? 1 : r->replacements + 1;
        r->replaced_us = now.mono_us;
    }
    char cause[CAUSE_BYTES];
    if (has_sign(&i->health)) {
        sign_describe(i->side, i->health.probe, cause);
    } else {
        (void)snprintf(cause, sizeof cause, "%u invocations in a row failed there",
                       i->health.failures);
    }
    decisions_of(c, now, ABOUT(.function = i->function->name), "an instance on %s is replaced: %s",
                 i->node->name, cause);
    c->stats.instances_unhealthy++;
    i->health.was_ordered = true;
    i->health.last_us = now.mono_us;
    leaving_order(c, i, LEAVE_UNHEALTHY, true);
    rollout_update(c, now, i->function);
}

static void judge(struct core *c, struct core_time now, struct instance *i)
{
    struct revision_health *r = &i->side->health;
    instance_refile(c, i);
    if (has_sign(&i->health)) {
        r->unhealthy.seen_us = now.mono_us;
        r->unhealthy.instance = i->id;
        r->unhealthy.probe = i->health.probe;
        (void)snprintf(r->unhealthy.node.text, sizeof r->unhealthy.node.text, "%s", i->node->name);
    }
    if (is_to_blame(i) && !awaits_trial(now, i)) {
        replace(c, now, i);
    }
}

/* stalls: the failure is an HTTP request that has timed out before a byte of its response's
 * body. */
static void failure_note(struct core *c, struct core_time now, struct instance *i, bool stalls)
{
    struct instance_health *h = &i->health;
    if (i->function->hold != HOLD_NONE) {
        return; /* No other instance could take its calls. */
    }
    h->first_us = h->failures == 0 ? now.mono_us : h->first_us;
    h->last_us = now.mono_us;
    if (h->probe == 0) {
        h->avoided_until_us = now.mono_us + doubled(AVOID_US, h->failures, AVOID_DOUBLINGS_MAX);
    }
    h->failures += h->failures < UINT32_MAX;
    h->stalls = stalls && is_watched(i);
    restore_health_note_failure(c, now, i);
    judge(c, now, i);
}

/* Above scaling.max, the replacement would displace the instance and its sessions after all. */
static void acquit(struct core *c, struct core_time now, struct instance *i)
{
    const struct function_state *f = i->function;
    leaving_revoke(c, i);
    for (struct instance *k = f->instances; k != nullptr; k = k->next) {
        if (k->counted == INSTANCE_STARTING && k->side == i->side &&
            revision_state_staying(i->side) > f->bounds.max) {
            instance_retire(c, now, k, "the instance that it was to replace has recovered");
        }
    }
}

/* For an instance that has just lost its failures, or its failed probe. */
static void recovery_note(struct core *c, struct core_time now, struct instance *i)
{
    struct revision_health *r = &i->side->health;
    if (i->health.probe != 0 || i->health.failures >= HEALTH_FAILURES_MAX) {
        return;
    }
    i->health.avoided_until_us = 0;
    instance_refile(c, i);
    if (id_compare(r->unhealthy.instance, i->id) == 0 && !i->leaving.closed) {
        r->unhealthy.seen_us = 0;
    }
    if (i->leaving.ordered == LEAVE_UNHEALTHY) {
        acquit(c, now, i);
    }
}

/* With scaling.ignore_errors, an error is the input's. A timeout or a crash is no such error. */
static bool is_ignored(const struct instance *i, enum status_code code)
{
    const bool is_error = code == STATUS_FAILED || code == STATUS_OK;
    return is_error && i->side->revision != nullptr && i->side->revision->spec.ignore_errors;
}

void instance_health_note(struct core *c, struct core_time now, const struct attempt *a,
                          enum status_code code, bool final)
{
    struct instance *i = a->instance;
    if (attempt_has_failed(a, code)) {
        /* The members of a batch fail together, and a retry says nothing new about its input. */
        const bool repeated = (i->batches && a->sent_us < i->health.last_us) ||
                              (a->job != nullptr && id_compare(a->id, i->health.last_job) == 0);
        if (final || repeated || i->forced) {
            return;
        }
        i->health.last_job = a->id;
        if (is_ignored(i, code)) {
            i->health.last_us = now.mono_us;
            restore_health_note_failure(c, now, i); /* A memory snapshot may still be at fault. */
        } else {
            failure_note(c, now, i, code == STATUS_TIMEOUT && a->stream.kind == ITEM_KIND_HTTP);
        }
    } else if (code == STATUS_OK) {
        struct revision_health *r = &i->side->health;
        const uint64_t ran_us = now.mono_us - a->sent_us + 1;
        r->usual_us = r->usual_us == 0 ? ran_us : (7 * r->usual_us + ran_us) / 8;
        r->succeeded_us = now.mono_us;
        i->health.has_succeeded = true;
        restore_health_note_success(c, now, i, a->sent_us);
        if (i->health.failures > 0) {
            i->health.failures = 0;
            i->health.last_job = (struct id128){};
            i->health.last_us = i->health.probe != 0 ? i->health.last_us : 0;
            recovery_note(c, now, i);
        }
    }
}

void instance_health_note_head(struct core *c, struct core_time now, struct attempt *a)
{
    a->head_only = a->head_only && is_watched(a->instance) && !attempt_has_failed(a, STATUS_OK);
    if (!a->head_only) {
        instance_health_note(c, now, a, STATUS_OK, false);
    }
}

void instance_health_note_body(struct core *c, struct core_time now, struct attempt *a)
{
    if (a->head_only) {
        a->head_only = false;
        instance_health_note(c, now, a, STATUS_OK, false);
    }
}

void instance_health_note_probe(struct core *c, struct core_time now, struct instance *i,
                                uint32_t result)
{
    if (result == 0 || i->counted != INSTANCE_READY || i->function->hold != HOLD_NONE) {
        return;
    }
    if (result != PROBE_RECOVERED) {
        i->health.probe = result;
        i->health.avoided_until_us = now.mono_us + PROBE_LAPSE_US;
        restore_health_note_broken(c, now, i);
        judge(c, now, i);
    } else if (i->health.probe != 0) {
        i->health.probe = 0;
        recovery_note(c, now, i);
    }
}

/* A model server keeps a request waiting behind those that it answers. */
static bool sends_a_body(const struct instance *i)
{
    const struct attempt *a = i->attempts;
    while (a != nullptr &&
           (!stream_has_begun(&a->stream) || a->head_only || a->stream.http_status == 101)) {
        a = a->next;
    }
    return a != nullptr;
}

/* An event stream may be quiet for long, so it counts only if web.idle has ended it. */
void instance_health_note_abandoned(struct core *c, struct core_time now, const struct attempt *a)
{
    struct instance *i = a->instance;
    const uint64_t ran_us = now.mono_us - (a->stream.body_us != 0 ? a->stream.body_us : a->sent_us);
    const uint64_t usual_us = i->side->health.usual_us;
    bool hangs = usual_us != 0 && ran_us >= HUNG_US_MIN && ran_us >= HUNG_MEANS * usual_us;
    if (a->head_only && a->stream.lasts) {
        hangs = is_watched(i) &&
                ran_us + IDLE_SLACK_US >= spec_web_idle_ms(&i->side->revision->spec) * 1000;
    } else if (stream_has_begun(&a->stream)) {
        hangs = hangs && a->head_only && !sends_a_body(i);
    }
    if (a->held == HELD_NOT && !stream_awaits_body(&a->stream) && hangs) {
        failure_note(c, now, i, a->head_only);
    }
}

bool instance_health_awaits_replacement(struct core_time now, const struct instance *i)
{
    const uint64_t start_ms = i->function->current->spec.startup_timeout_ms + START_GUARD_MS;
    return i->leaving.ordered == LEAVE_UNHEALTHY &&
           now.mono_us - i->health.last_us < start_ms * 1000 + i->stream_grace_us;
}

void instance_health_look(struct core *c, struct core_time now, struct instance *i)
{
    if (i->health.avoided_until_us != 0 && now.mono_us >= i->health.avoided_until_us) {
        i->health.avoided_until_us = 0;
        i->health.probe = 0;
        instance_refile(c, i);
    }
}

bool instance_health_explain(struct core_time now, const struct instance *i,
                             char out[REASON_BYTES_MAX])
{
    const uint64_t until_us = i->side->health.replaced_us + backoff_us(i);
    char cause[CAUSE_BYTES], wait[CAUSE_BYTES] = "so are all others, and one is replaced first";
    if (!is_to_blame(i) || (now.mono_us >= until_us && !awaits_trial(now, i))) {
        return false;
    }
    if (!awaits_trial(now, i)) {
        (void)snprintf(wait, sizeof wait,
                       "an earlier replacement did not help, so the next waits for %" PRIu64 " s",
                       (until_us - now.mono_us + 999999) / 1000000);
    }
    if (has_sign(&i->health)) {
        sign_describe(i->side, i->health.probe, cause);
        (void)snprintf(out, REASON_BYTES_MAX, "an instance on %s is unhealthy: %s; %s",
                       i->node->name, cause, wait);
    } else {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "%u invocations in a row failed in an instance on %s; %s",
                       i->health.failures, i->node->name, wait);
    }
    return true;
}

bool instance_health_alert(struct core_time now, const struct function_state *f,
                           char out[REASON_BYTES_MAX])
{
    for (const struct revision_state *s = f->sides; s != nullptr; s = s->next) {
        const uint64_t seen_us = s->health.unhealthy.seen_us;
        char cause[CAUSE_BYTES];
        if (seen_us != 0 && now.mono_us - seen_us < ALERT_US) {
            sign_describe(s, s->health.unhealthy.probe, cause);
            (void)snprintf(out, REASON_BYTES_MAX, "an instance on %s became unhealthy: %s",
                           s->health.unhealthy.node.text, cause);
            return true;
        }
    }
    return false;
}
