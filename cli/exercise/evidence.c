#include "cli/exercise/evidence.h"

#include "cli/exercise/targets.h"
#include "common/mem.h"

#include <inttypes.h>
#include <string.h>

enum {
    /* A busy scheduler may miss one question, and a new leader briefly calls every node lost. */
    CERTAIN_VIEWS = 2,
    LAG_ENTRIES_MIN = 4,
    LAG_VIEWS_MIN = 3,
    MEDIAN_SHARE = SHARE_WHOLE / 10 * 6, /* of slowed calls, from which the median must rise */
};

/* In how many views a target was in each state. */
struct sighting {
    uint32_t silent, disconnected, lagging, away, lost, draining;
};

/* The schedulers and nodes that the leader has no connection to. */
static size_t peers_away(const struct view *v)
{
    size_t away = 0;
    for (size_t i = 0; i < v->schedulers_count; i++) {
        away += !v->schedulers[i].connected;
    }
    for (size_t i = 0; i < v->nodes_count; i++) {
        away += v->nodes[i].state >= VIEW_AWAY;
    }
    return away;
}

void evidence_init(struct evidence *e, struct exercise_trial *t, size_t step,
                   const struct view *before)
{
    *e = (struct evidence){.trial = t,
                           .step = &t->steps[step],
                           .leader = before->leader,
                           .term = before->term,
                           .commit = before->commit,
                           .peers_away = peers_away(before),
                           .since_us = trial_now_us(t)};
    size_t left = 0, voters = 0;
    for (size_t i = 0; i < before->schedulers_count; i++) {
        const struct view_scheduler *s = &before->schedulers[i];
        voters += s->voter;
        left += s->voter && !step_has_target(e->step, TARGET_SCHEDULER, s->name.text);
    }
    e->takes_quorum = left <= voters / 2;
    e->step->spares_quorum = !e->takes_quorum;
    e->sightings =
        mem_must(arena_zalloc(&t->arena, e->step->targets_count + 1, sizeof *e->sightings));
}

/* Half of the log entries that the leader commits within the fault's delay. */
static uint64_t lag_expected(const struct evidence *e, const struct view *v, uint64_t now_us)
{
    const uint64_t entries = v->commit > e->commit ? v->commit - e->commit : 0;
    const uint64_t lag = entries * e->step->step->delay_ms * 1000 / (now_us - e->since_us + 1) / 2;
    return lag > LAG_ENTRIES_MIN ? lag : LAG_ENTRIES_MIN;
}

void evidence_observe(struct evidence *e, const struct view *v, uint64_t now_us)
{
    const bool led = v->leader.text[0] != '\0';
    if (led && v->term > e->term && e->new_term == 0) {
        e->new_leader = v->leader;
        e->new_term = v->term;
    }
    e->views++;
    e->leaderless += !led;
    e->lost_peers = e->lost_peers || (led && peers_away(v) > e->peers_away);
    for (size_t i = 0; i < e->step->targets_count; i++) {
        const char *target = e->step->targets[i], *name = target_strip(target, TARGET_SCHEDULER);
        const struct view_scheduler *s = view_scheduler_find(v, name);
        const struct view_node *n = view_node_find(v, target_strip(target, TARGET_AGENT));
        const struct view_gateway *g = view_gateway_find(v, target_strip(target, TARGET_GATEWAY));
        struct sighting *seen = &e->sightings[i];
        seen->silent += name != nullptr && (s == nullptr || !s->answered);
        if (s != nullptr && led) {
            seen->disconnected += !s->connected;
            seen->lagging += s->applied + lag_expected(e, v, now_us) <= v->commit;
        }
        seen->away += g != nullptr && !g->is_ready;
        if (n != nullptr) {
            seen->away += n->state >= VIEW_AWAY;
            seen->lost += n->state == VIEW_LOST;
            seen->draining += n->state == VIEW_DRAINING;
        }
    }
}

static bool was_leader(const struct evidence *e, size_t target)
{
    const char *name = target_strip(e->step->targets[target], TARGET_SCHEDULER);
    return name != nullptr && strcmp(name, e->leader.text) == 0;
}

/* What the views show of a target that was taken out of service; NULL: nothing. */
static const char *absence(const struct evidence *e, size_t target)
{
    const struct sighting *seen = &e->sightings[target];
    const enum step_fault fault = e->step->step->fault;
    if (fault == STEP_NODE_DRAIN) {
        return seen->draining > 0 ? "was draining" : nullptr;
    }
    if (target_strip(e->step->targets[target], TARGET_SCHEDULER) == nullptr) {
        const bool must_be_lost = step_loses(e->step->step);
        return seen->lost >= CERTAIN_VIEWS                        ? "was lost"
               : seen->away >= (must_be_lost ? CERTAIN_VIEWS : 1) ? "was disconnected"
                                                                  : nullptr;
    }
    if (was_leader(e, target) && e->new_term != 0) {
        return "lost its term";
    }
    if (was_leader(e, target) && e->step->step->from != nullptr && e->lost_peers) {
        return "lost its connections to peers";
    }
    if (e->takes_quorum && e->leaderless >= CERTAIN_VIEWS) {
        return "left the cluster without a leader";
    }
    if (fault == STEP_PROCESS_PAUSE && seen->silent >= CERTAIN_VIEWS) {
        return "did not answer";
    }
    return !was_leader(e, target) && seen->disconnected > 0 ? "was disconnected from the leader"
                                                            : nullptr;
}

/* The first target without a visible absence, or targets_count. */
static size_t first_present(const struct evidence *e)
{
    size_t i = 0;
    while (i < e->step->targets_count && absence(e, i) != nullptr) {
        i++;
    }
    return i;
}

bool evidence_is_complete(const struct evidence *e)
{
    return first_present(e) == e->step->targets_count;
}

static void conclude(const struct evidence *e, bool took_effect, const char *text)
{
    e->step->took_effect = took_effect;
    e->step->evidence = text;
}

static void absence_judge(const struct evidence *e)
{
    struct exercise_trial *t = e->trial;
    const size_t present = first_present(e), count = e->step->targets_count;
    if (present < count) {
        const char *target = e->step->targets[present];
        conclude(e, false,
                 was_leader(e, present)
                     ? trial_text(t, "%s still leads in term %" PRIu64, target, e->term)
                 : e->sightings[present].away > 0 ? trial_text(t, "%s was away too briefly", target)
                                                  : trial_text(t, "%s stayed in service", target));
        return;
    }
    const char *text = trial_text(t, "%s %s", e->step->targets[0], absence(e, 0));
    if (count > 1) {
        text = trial_text(t, "%s, and all %zu targets were seen out of service", text, count);
    }
    if (e->new_term != 0) {
        text = trial_text(t, "%s; %s leads in term %" PRIu64 ", after term %" PRIu64, text,
                          e->new_leader.text, e->new_term, e->term);
    }
    conclude(e, true, text);
}

static bool all_lagged(const struct evidence *e)
{
    for (size_t i = 0; i < e->step->targets_count; i++) {
        if (e->sightings[i].lagging < LAG_VIEWS_MIN || e->sightings[i].lagging <= e->views / 2) {
            return false;
        }
    }
    return true;
}

static void slowness_judge(const struct evidence *e, const struct traffic *traffic)
{
    const struct exercise_step *s = e->step->step;
    /* Only some calls reach a slow node. */
    const bool tail = s->fault == STEP_CALLS_SLOW
                          ? s->share < MEDIAN_SHARE
                          : target_strip(e->step->targets[0], TARGET_AGENT) != nullptr;
    const uint64_t before_us = tail ? traffic->before.p99_us : traffic->before.p50_us,
                   during_us = tail ? traffic->during.p99_us : traffic->during.p50_us;
    const bool rose = during_us >= before_us + s->delay_ms * 1000 / 2 &&
                      (before_us > 0 || s->fault == STEP_CALLS_SLOW);
    if (!rose && all_lagged(e)) {
        conclude(e, true,
                 trial_text(e->trial, "%s lagged behind the leader's log in %u of %u samples",
                            e->step->targets[0], e->sightings[0].lagging, e->views));
        return;
    }
    conclude(e, rose,
             trial_text(e->trial, "%s latency was %.1f ms before the fault and %.1f ms during it",
                        tail ? "p99" : "median", (double)before_us / 1000,
                        (double)during_us / 1000));
}

void evidence_judge(const struct evidence *e, const struct traffic *traffic)
{
    const struct exercise_step *s = e->step->step;
    if (step_removes(s)) {
        absence_judge(e);
    } else if (s->fault == STEP_DISK_FULL && e->new_term != 0 &&
               step_has_target(e->step, TARGET_SCHEDULER, e->leader.text)) {
        conclude(e, true,
                 trial_text(e->trial, "%s handed leadership over to %s", e->leader.text,
                            e->new_leader.text));
    } else if (s->fault == STEP_DISK_FULL) {
        conclude(
            e, traffic->limited > 0,
            trial_text(e->trial, "%" PRIu64 " spawns were answered with LIMIT", traffic->limited));
    } else if (s->fault == STEP_CALLS_FAIL) {
        conclude(e, traffic->failed > 0,
                 traffic->failed > 0
                     ? trial_text(e->trial, "%" PRIu64 " attempts failed", traffic->failed)
                     : "no attempt failed; the function needs traffic during the fault");
    } else {
        slowness_judge(e, traffic);
    }
}
