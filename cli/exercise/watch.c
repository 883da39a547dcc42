#include "cli/exercise/watch.h"

#include "cli/common/cli.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/user_traffic.h"
#include "common/mem.h"

#include <inttypes.h>
#include <string.h>

enum {
    ASK_MS = 1000,
    COUNTERS_US = 2000000,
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

static void leader_judge(struct watch *w)
{
    const struct view *v = &w->view;
    const struct bound *limit = &w->trial->exercise->abort.leaders;
    w->term = w->term == 0 ? w->plan->term : w->term;
    if (v->leader.text[0] == '\0' || v->term <= w->term) {
        return;
    }
    w->term = v->term;
    trial_event(w->trial, "%s leads in term %" PRIu64, v->leader.text, v->term);
    if (++w->leaders > limit->value && limit->set) {
        trial_decide(w->trial, VERDICT_ABORTED,
                     "abort.leaders: %" PRIu64 " leader changes, above %" PRIu64, w->leaders,
                     limit->value);
    }
}

static void schedulers_judge(struct watch *w, uint64_t now_us)
{
    const char *away = NULL;
    for (size_t i = 0; i < w->plan->schedulers_count && w->view.schedulers_count > 0; i++) {
        const struct view_scheduler *before = &w->plan->schedulers[i];
        const struct view_scheduler *s = view_scheduler_find(&w->view, before->name.text);
        if (before->answered && s != NULL && !s->answered &&
            !trial_has_target(w->trial, TARGET_SCHEDULER, s->name.text)) {
            away = s->name.text;
        }
    }
    if (has_lasted(&w->scheduler_away_us, away != NULL, now_us, AWAY_US)) {
        trial_decide(w->trial, VERDICT_ABORTED, "scheduler %s is not a target and does not answer",
                     away);
    }
    bool all_targets = true;
    for (size_t i = 0; i < w->plan->schedulers_count; i++) {
        all_targets &=
            trial_has_target(w->trial, TARGET_SCHEDULER, w->plan->schedulers[i].name.text);
    }
    const bool unreachable = w->view.health == HEALTH_UNKNOWN && !all_targets;
    if (has_lasted(&w->unreachable_us, unreachable, now_us, UNREACHABLE_US)) {
        trial_decide(w->trial, VERDICT_NOT_MEASURED, "no scheduler answers this machine");
    }
}

static void nodes_judge(struct watch *w, uint64_t now_us)
{
    const struct bound *limit = &w->trial->exercise->abort.nodes_lost;
    size_t away = 0, lost = 0;
    const char *example = "";
    for (size_t i = 0; i < w->view.nodes_count; i++) {
        const struct view_node *n = &w->view.nodes[i],
                               *before = view_node_find(w->plan, n->name.text);
        if (before == NULL || before->state != VIEW_READY || n->state == VIEW_READY) {
            continue;
        }
        away++;
        if (n->state == VIEW_LOST && !trial_has_target(w->trial, TARGET_AGENT, n->name.text)) {
            lost++;
            example = n->name.text;
        }
    }
    if (away != w->nodes_away) {
        trial_event(w->trial, "nodes out of service: %zu", away);
        w->nodes_away = away;
    }
    if (has_lasted(&w->nodes_lost_us, limit->set && lost > limit->value, now_us, AWAY_US)) {
        trial_decide(w->trial, VERDICT_ABORTED,
                     "abort.nodes_lost: %zu lost besides the targets, such as %s", lost, example);
    }
}

void watch_judge(struct watch *w, uint64_t now_us)
{
    leader_judge(w);
    schedulers_judge(w, now_us);
    if (w->view.nodes_known) {
        nodes_judge(w, now_us);
    }
}

/* No fault raises these alerts, and each needs an operator more than the exercise does. */
static bool is_serious(const struct record *alert)
{
    static const char *const kinds[] = {"isolation_breach", "foreign_scheduler", "foreign_node",
                                        "node_cloned"};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (record_is(alert, "kind", kinds[i])) {
            return true;
        }
    }
    return false;
}

static void alert_take(void *data, const struct record *row)
{
    struct watch *w = data;
    const char *id = record_value(row, "alert");
    if (!is_serious(row)) {
        return;
    }
    if (!w->alerts_known) {
        (void)mem_must(status_is_ok(buffer_append(&w->alerts, id, strlen(id) + 1)) ? w : NULL);
        return;
    }
    for (size_t at = 0; at < w->alerts.size; at += strlen((char *)w->alerts.data + at) + 1) {
        if (strcmp((char *)w->alerts.data + at, id) == 0) {
            return;
        }
    }
    trial_decide(w->trial, VERDICT_ABORTED, "the alert %s was raised", id);
}

static void counters_read(struct watch *w)
{
    const struct bound *limit = &w->trial->exercise->abort.user_errors;
    uint64_t share = 0;
    if (limit->set &&
        status_is_ok(
            user_errors_read(w->channel, trial_function(w->trial), ASK_MS, &share, NULL)) &&
        share > limit->value) {
        char text[AMOUNT_TEXT_BYTES];
        amount_format(AMOUNT_SHARE, share, text);
        trial_decide(w->trial, VERDICT_ABORTED, "abort.user_errors: %s of users' calls fail", text);
    }
    if (w->plan->nodes_known &&
        status_is_ok(channel_rows(w->channel, (struct query){.what = "alerts", .name = ""}, ASK_MS,
                                  alert_take, w, NULL))) {
        w->alerts_known = true;
    }
}

void watch_poll(struct watch *w)
{
    (void)view_read(&w->view, w->channel, ASK_MS, w->plan->nodes_known, NULL);
    const uint64_t now_us = trial_now_us(w->trial);
    watch_judge(w, now_us);
    if (w->view.leader.text[0] != '\0' && now_us >= w->counters_us) {
        w->counters_us = now_us + COUNTERS_US;
        counters_read(w);
    }
}

bool watch_is_healthy(const struct watch *w)
{
    const struct view *v = &w->view, *plan = w->plan;
    bool healthy = v->leader.text[0] != '\0' && v->nodes_known == plan->nodes_known &&
                   (v->health == HEALTH_GOOD || plan->health != HEALTH_GOOD);
    for (size_t i = 0; healthy && i < plan->schedulers_count; i++) {
        const struct view_scheduler *before = &plan->schedulers[i];
        const struct view_scheduler *s = view_scheduler_find(v, before->name.text);
        healthy =
            s == NULL || !before->answered || !before->connected || (s->answered && s->connected);
    }
    for (size_t i = 0; healthy && i < v->nodes_count; i++) {
        const struct view_node *n = &v->nodes[i], *before = view_node_find(plan, n->name.text);
        /* An operator or a pool may drain other nodes meanwhile. */
        healthy = before == NULL || before->state >= VIEW_AWAY || n->state <= before->state ||
                  (n->state < VIEW_AWAY && !trial_has_target(w->trial, TARGET_AGENT, n->name.text));
    }
    return healthy;
}

void watch_close(struct watch *w)
{
    view_close(&w->view);
    buffer_close(&w->alerts);
}
