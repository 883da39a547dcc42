#include "cli/exercise/observer.h"

#include "cli/common/cli.h"
#include "cli/exercise/hosts.h"
#include "cli/exercise/sandboxes.h"
#include "cli/exercise/targets.h"
#include "common/mem.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum {
    ASK_MS = 1000,
    COUNTERS_US = 1000000,
    /* Longer than an election, after which nodes and followers reconnect. */
    AWAY_US = 5000000,
    UNREACHABLE_US = 15000000,
};

/* Whether the condition has held without a break for so long. */
static bool has_lasted(uint64_t *since_us, bool holds, uint64_t now_us, uint64_t for_us)
{
    *since_us = !holds ? 0 : *since_us != 0 ? *since_us : now_us + 1;
    return holds && now_us + 1 - *since_us >= for_us;
}

static void leader_judge(struct observer *o)
{
    const struct view *v = &o->view;
    const struct bound *limit = &o->trial->exercise->abort.leaders;
    o->term = o->term == 0 ? o->plan->term : o->term;
    if (v->leader.text[0] == '\0' || v->term <= o->term) {
        return;
    }
    o->term = v->term;
    trial_event(o->trial, "%s leads in term %" PRIu64, v->leader.text, v->term);
    if (++o->leaders > limit->value && limit->set) {
        trial_decide(o->trial, VERDICT_ABORTED,
                     "abort.leaders: %" PRIu64 " leader changes, above %" PRIu64, o->leaders,
                     limit->value);
    }
}

static void schedulers_judge(struct observer *o, uint64_t now_us)
{
    const char *away = nullptr;
    for (size_t i = 0; i < o->plan->schedulers_count && o->view.schedulers_count > 0; i++) {
        const struct view_scheduler *before = &o->plan->schedulers[i];
        const struct view_scheduler *s = view_scheduler_find(&o->view, before->name.text);
        if (before->answered && s != nullptr && !s->answered &&
            !trial_has_target(o->trial, TARGET_SCHEDULER, s->name.text)) {
            away = s->name.text;
        }
    }
    if (has_lasted(&o->scheduler_away_us, away != nullptr, now_us, AWAY_US)) {
        trial_decide(o->trial, VERDICT_ABORTED, "scheduler %s is not a target and does not answer",
                     away);
    }
    bool all_targets = true;
    for (size_t i = 0; i < o->plan->schedulers_count; i++) {
        all_targets &=
            trial_has_target(o->trial, TARGET_SCHEDULER, o->plan->schedulers[i].name.text);
    }
    const bool unreachable = o->view.health == HEALTH_UNKNOWN && !all_targets;
    if (has_lasted(&o->unreachable_us, unreachable, now_us, UNREACHABLE_US)) {
        trial_decide(o->trial, VERDICT_NOT_MEASURED, "no scheduler answers this machine");
    }
}

static void nodes_judge(struct observer *o, uint64_t now_us)
{
    const struct bound *limit = &o->trial->exercise->abort.nodes_lost;
    size_t away = 0, lost = 0;
    const char *example = "";
    for (size_t i = 0; i < o->view.nodes_count; i++) {
        const struct view_node *n = &o->view.nodes[i],
                               *before = view_node_find(o->plan, n->name.text);
        if (before == nullptr || before->state != VIEW_READY || n->state == VIEW_READY) {
            continue;
        }
        away++;
        if (n->state >= VIEW_AWAY && !trial_has_target(o->trial, TARGET_AGENT, n->name.text)) {
            lost++;
            example = n->name.text;
        }
    }
    if (away != o->nodes_away) {
        trial_event(o->trial, "nodes out of service: %zu", away);
        o->nodes_away = away;
    }
    if (has_lasted(&o->nodes_lost_us, limit->set && lost > limit->value, now_us, AWAY_US)) {
        trial_decide(o->trial, VERDICT_ABORTED,
                     "abort.nodes_lost: %zu lost besides the targets, such as %s", lost, example);
    }
}

void observer_judge(struct observer *o, uint64_t now_us)
{
    leader_judge(o);
    schedulers_judge(o, now_us);
    if (o->view.nodes_known) {
        nodes_judge(o, now_us);
    }
}

/* No fault raises these alerts, and each needs an operator more than the exercise does. */
static bool is_serious(const struct record *alert)
{
    static const char *const kinds[] = {"isolation_breach", "foreign_scheduler", "foreign_node",
                                        "node_cloned"};
    for (size_t i = 0; i < countof(kinds); i++) {
        if (record_is(alert, "kind", kinds[i])) {
            return true;
        }
    }
    return false;
}

static void alert_take(void *data, const struct record *row)
{
    struct observer *o = data;
    const char *id = record_value(row, "alert");
    if (!is_serious(row)) {
        return;
    }
    if (!o->alerts_known) {
        (void)mem_must(status_is_ok(buffer_append(&o->alerts, id, strlen(id) + 1)) ? o : nullptr);
        return;
    }
    for (size_t at = 0; at < o->alerts.size; at += strlen((char *)o->alerts.data + at) + 1) {
        if (strcmp((char *)o->alerts.data + at, id) == 0) {
            return;
        }
    }
    trial_decide(o->trial, VERDICT_ABORTED, "the alert %s was raised", id);
}

static void counters_read(struct observer *o)
{
    user_functions_read(&o->functions, o->trial, o->link, o->view.term, ASK_MS);
    if (o->plan->nodes_known &&
        status_is_ok(leader_link_rows(o->link, (struct query){.what = "alerts", .name = ""}, ASK_MS,
                                      alert_take, o, nullptr))) {
        o->alerts_known = true;
    }
    /* Last, because a step's fault is ordered right after this. */
    if (o->trial->sandboxes_are_watched) {
        status_ignore(sandboxes_read(o->trial, o->link, ASK_MS, nullptr));
    }
}

void observer_poll(struct observer *o)
{
    status_ignore(view_read(&o->view, o->link, ASK_MS, o->plan->nodes_known, nullptr));
    const uint64_t now_us = trial_now_us(o->trial);
    observer_judge(o, now_us);
    if (o->view.leader.text[0] != '\0' && now_us >= o->counters_us) {
        o->counters_us = now_us + COUNTERS_US;
        counters_read(o);
    }
}

static bool is_in_service(const struct view_scheduler *s)
{
    return s != nullptr && s->answered && s->connected;
}

bool observer_is_healthy(const struct observer *o)
{
    const struct view *v = &o->view, *plan = o->plan;
    bool healthy = v->leader.text[0] != '\0' && v->nodes_known == plan->nodes_known &&
                   (v->health == HEALTH_GOOD || plan->health != HEALTH_GOOD);
    for (size_t i = 0; healthy && i < plan->schedulers_count; i++) {
        const struct view_scheduler *before = &plan->schedulers[i];
        const struct view_scheduler *s = view_scheduler_find(v, before->name.text);
        healthy = s == nullptr || !is_in_service(before) || is_in_service(s);
    }
    for (size_t i = 0; healthy && i < v->nodes_count; i++) {
        const struct view_node *n = &v->nodes[i], *before = view_node_find(plan, n->name.text);
        /* An operator or a pool may drain other nodes meanwhile. */
        healthy = before == nullptr || before->state >= VIEW_AWAY || n->state <= before->state ||
                  (n->state < VIEW_AWAY && !trial_has_target(o->trial, TARGET_AGENT, n->name.text));
    }
    for (size_t i = 0; healthy && i < v->gateways_count; i++) {
        healthy = v->gateways[i].is_ready ||
                  !trial_has_target(o->trial, TARGET_GATEWAY, v->gateways[i].name.text);
    }
    return healthy;
}

/* A target that is already out of service would look like the fault's effect. */
static const char *target_absent(const struct view *v, const struct trial_step *step)
{
    for (size_t i = 0; i < step->targets_count; i++) {
        const char *scheduler = target_strip(step->targets[i], TARGET_SCHEDULER),
                   *node = target_strip(step->targets[i], TARGET_AGENT);
        const char *gateway = target_strip(step->targets[i], TARGET_GATEWAY);
        const struct view_node *n = view_node_find(v, node);
        const struct view_gateway *g = view_gateway_find(v, gateway);
        if ((scheduler != nullptr && !is_in_service(view_scheduler_find(v, scheduler))) ||
            (node != nullptr && (n == nullptr || n->state >= VIEW_AWAY)) ||
            (gateway != nullptr && (g == nullptr || !g->is_ready))) {
            return step->targets[i];
        }
    }
    return nullptr;
}

const char *observer_obstacle(const struct observer *o, size_t step)
{
    struct exercise_trial *t = o->trial;
    const struct view *v = &o->view;
    const struct trial_step *s = &t->steps[step];
    if (v->leader.text[0] == '\0') {
        return v->why;
    }
    const char *absent = target_absent(v, s);
    if (absent != nullptr) {
        return trial_text(t, "%s is already out of service", absent);
    }
    size_t voters = 0, left = 0;
    for (const struct view_scheduler *each = v->schedulers;
         each < v->schedulers + v->schedulers_count; each++) {
        const bool out =
            step_removes(s->step) && step_has_target(s, TARGET_SCHEDULER, each->name.text);
        voters += each->voter;
        left += view_scheduler_counts(each) && !out;
    }
    if (t->exercise->guards.majority && left <= voters / 2) {
        return trial_text(t, "the guard schedulers_left now fails: %zu of %zu", left, voters);
    }
    if (hosts_step_takes_all_gateways(t, s, v)) {
        return "the guard redundant now fails: no other gateway is connected";
    }
    if (t->exercise->guards.healthy && t->during_us == 0 && !observer_is_healthy(o)) {
        return trial_text(t, "the guard healthy now fails: %s; nodes out of service: %zu", v->why,
                          o->nodes_away);
    }
    return sandboxes_obstacle(t, o->plan, step);
}

void observer_close(struct observer *o)
{
    view_close(&o->view);
    buffer_close(&o->alerts);
}
