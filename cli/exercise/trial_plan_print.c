/* A plan as text and as JSON. */
#include "cli/common/cli.h"
#include "cli/exercise/checks.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/trial_plan.h"

#include <jansson.h>

static const char *amount_text(struct exercise_trial *t, enum amount amount, uint64_t value)
{
    char text[AMOUNT_TEXT_BYTES];
    amount_format(amount, value, text);
    return trial_text(t, "%s", text);
}

const char *trial_plan_step_text(struct exercise_trial *t, const struct trial_step *s)
{
    const struct exercise_step *e = s->step;
    if (e->fault == STEP_WAIT) {
        return trial_text(t, "wait until healthy, at most %s",
                          amount_text(t, AMOUNT_MS, e->hold_ms));
    }
    const char *text = trial_text(
        t, "%s on %s", step_fault_name(e->fault),
        s->targets_count > 0 ? targets_text(t, s->targets, s->targets_count) : "nothing");
    if (e->on.leader != e->on.follower && s->targets_count == 1) {
        text = trial_text(t, "%s (%s)", text, e->on.leader ? "leader" : "follower");
    }
    if (e->from != nullptr) {
        text = trial_text(t, "%s from %s", text, e->from);
    }
    if (e->share > 0) {
        text = trial_text(t, "%s, %s of attempts,", text, amount_text(t, AMOUNT_SHARE, e->share));
    }
    if (e->delay_ms > 0) {
        text = trial_text(t, "%s by %s", text, amount_text(t, AMOUNT_MS, e->delay_ms));
    }
    if (e->hold_ms > 0) {
        text = trial_text(t, "%s for %s", text, amount_text(t, AMOUNT_MS, e->hold_ms));
    }
    return s->most_ms == 0 ? text
                           : trial_text(t, "%s, or until everything serves again, at most %s", text,
                                        amount_text(t, AMOUNT_MS, s->most_ms));
}

static void line_print(FILE *to, const char *heading, const char *text)
{
    (void)fprintf(to, "%-10s ", heading);
    output_text(to, text);
    (void)fputc('\n', to);
}

static void sandboxes_print(FILE *to, struct exercise_trial *t)
{
    for (const struct trial_sandbox *box = t->sandboxes; box != nullptr; box = box->hh.next) {
        if (box->is_planned) {
            line_print(to, "can end",
                       trial_text(t, "sandbox %s of %s on %s, opened by %s%s", box->id,
                                  box->function, box->node, box->owner,
                                  box->is_excepted ? " (--except)" : ""));
        }
    }
}

static void text_print(FILE *to, struct exercise_trial *t)
{
    const struct exercise *e = t->exercise;
    line_print(to, "exercise", trial_text(t, "%s on cluster %s", e->name, t->cluster));
    if (e->why[0] != '\0') {
        line_print(to, "why", e->why);
    }
    if (exercise_has_load(e)) {
        line_print(to, "load",
                   trial_text(t, "%g spawns/s and %g calls/s, from %s before until %s after",
                              (double)e->load.spawns_milli / 1000,
                              (double)e->load.calls_milli / 1000,
                              amount_text(t, AMOUNT_MS, e->load.before_ms),
                              amount_text(t, AMOUNT_MS, e->load.after_ms)));
    }
    if (e->load.web_milli > 0) {
        line_print(to, "gateway",
                   trial_text(t, "%g requests/s, an event stream and a WebSocket",
                              (double)e->load.web_milli / 1000));
    }
    for (const struct exercise_check *k = e->checks; k < e->checks + e->checks_count; k++) {
        line_print(to, "check",
                   trial_text(t, "%s, every %s: %s", k->name,
                              amount_text(t, AMOUNT_MS, k->every_ms), check_text(t, k)));
    }
    for (size_t i = 0; i < t->steps_count; i++) {
        line_print(to, trial_text(t, "step %zu", i + 1), trial_plan_step_text(t, &t->steps[i]));
    }
    if (t->functions_count > 0) {
        line_print(to, "functions", targets_text(t, t->functions, t->functions_count));
    }
    sandboxes_print(to, t);
    const char *criteria = "";
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        if (e->criteria[c].set) {
            criteria = trial_text(t, "%s%s%s %s", criteria, criteria[0] == '\0' ? "" : ", ",
                                  criterion_name(c),
                                  amount_text(t, criterion_amount(c), e->criteria[c].value));
        }
    }
    line_print(to, "criteria", criteria);
    for (const struct trial_guard *g = t->guards; g < t->guards + t->guards_count; g++) {
        line_print(to, g->ok ? "guard ok" : "guard FAIL",
                   trial_text(t, "%s (%s): %s", g->name, g->limit, g->value));
    }
}

/* A text that was cut within a character is not UTF-8, which jansson refuses. */
static json_t *text_json(const char *text)
{
    json_t *string = json_string(text);
    return string != nullptr ? string : json_string("?");
}

static json_t *texts_json(const char *const *texts, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++) {
        (void)json_array_append_new(list, text_json(texts[i]));
    }
    return list;
}

static json_t *sandboxes_json(const struct exercise_trial *t)
{
    json_t *list = json_array();
    for (const struct trial_sandbox *box = t->sandboxes; box != nullptr; box = box->hh.next) {
        if (box->is_planned) {
            (void)json_array_append_new(list,
                                        json_pack("{ss ss ss ss sb}", "id", box->id, "function",
                                                  box->function, "node", box->node, "owner",
                                                  box->owner, "excepted", box->is_excepted));
        }
    }
    return list;
}

static json_t *plan_json(struct exercise_trial *t)
{
    const struct exercise *e = t->exercise;
    json_t *steps = json_array(), *guards = json_array(), *checks = json_array();
    for (const struct exercise_check *k = e->checks; k < e->checks + e->checks_count; k++) {
        (void)json_array_append_new(
            checks, json_pack("{ss so}", "name", k->name, "command", text_json(check_text(t, k))));
    }
    for (const struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        (void)json_array_append_new(
            steps, json_pack("{ss so sI sI}", "fault", step_fault_name(s->step->fault), "targets",
                             texts_json(s->targets, s->targets_count), "hold_ms",
                             (json_int_t)s->step->hold_ms, "most_ms",
                             (json_int_t)(s->most_ms > 0 ? s->most_ms : s->step->hold_ms)));
    }
    for (const struct trial_guard *g = t->guards; g < t->guards + t->guards_count; g++) {
        (void)json_array_append_new(guards,
                                    json_pack("{ss ss so sb}", "name", g->name, "limit", g->limit,
                                              "value", text_json(g->value), "ok", g->ok));
    }
    return json_pack("{ss so ss so so so ss so so so}", "exercise", t->exercise->name, "file",
                     text_json(t->exercise->path), "cluster", t->cluster, "steps", steps,
                     "functions", texts_json(t->functions, t->functions_count), "guards", guards,
                     "verdict", verdict_name(t->verdict), "why", text_json(t->why), "checks",
                     checks, "sandboxes", sandboxes_json(t));
}

void trial_plan_print(FILE *to, bool json, struct exercise_trial *t)
{
    if (json) {
        (void)output_json(to, plan_json(t), JSON_INDENT(2));
    } else {
        text_print(to, t);
    }
}
