/* skep exercise plan, run, stop and list. */
#include "cli/dev/dev_folder.h"
#include "cli/exercise/conductor.h"
#include "cli/exercise/exercise_source.h"
#include "cli/exercise/orders.h"
#include "cli/exercise/procedure.h"
#include "cli/exercise/report.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/trial_plan.h"
#include "common/mem.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int verdict_code(enum verdict v)
{
    static const int codes[] = {
        [VERDICT_NONE] = CLI_DONE,      [VERDICT_PASSED] = CLI_DONE,
        [VERDICT_FAILED] = CLI_FAILED,  [VERDICT_NOT_MEASURED] = CLI_UNKNOWN,
        [VERDICT_ABORTED] = CLI_FAILED, [VERDICT_REFUSED] = CLI_REFUSED};
    return codes[v];
}

static int refusal_print(const struct exercise_trial *t)
{
    (void)fflush(stdout);
    (void)fputs("skep: refused: ", stderr);
    output_text(stderr, t->why);
    (void)fputc('\n', stderr);
    return CLI_REFUSED;
}

/* The cluster's record and its alerts say why a run did not begin. */
static void refusal_record(struct exercise_stage *stage, const char *why)
{
    struct errmsg msg = {.text = ""};
    if (stage->link.client != nullptr &&
        !status_is_ok(orders_refuse(&stage->link, &stage->trial, why, &msg)) &&
        stage->trial.unattended) {
        (void)fprintf(stderr, "skep: the cluster did not record the refusal: %s\n", msg.text);
    }
}

static struct status stage_plan(struct exercise_stage *stage, struct errmsg *msg)
{
    TRY(trial_plan_make(&stage->trial, &stage->view, &stage->link, msg));
    if (stage->trial.exercise->procedure != PROCEDURE_STEPS) {
        procedure_plan(stage->cli, stage->client, &stage->trial);
    }
    trial_plan_judge(&stage->trial);
    return status_ok();
}

static int stage_connect(struct exercise_stage *stage)
{
    struct cli *cli = stage->cli;
    struct errmsg msg = {.text = ""};
    const struct context *context = nullptr;
    int code = CLI_DONE;
    stage->client = cli_connect(cli, &code);
    if (stage->client == nullptr) {
        return code;
    }
    struct status s = context_find(cli->contexts, cli->options.context, &context, &msg);
    s = status_is_ok(s) ? leader_link_open(&stage->link, context, &msg) : s;
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}

/* Loads the exercise, connects, and returns the exit code of `then`. */
static int staged(struct cli *cli, int (*then)(struct exercise_stage *stage))
{
    struct exercise *e = mem_must(mem_zalloc(1, sizeof *e));
    struct exercise_stage *stage = mem_must(mem_zalloc(1, sizeof *stage));
    struct errmsg msg = {.text = ""};
    struct status s = exercise_load(e, cli->args[0], &msg);
    s = status_is_ok(s) ? exercise_adjust(e, &cli->options, &msg) : s;
    int code = status_is_ok(s) ? CLI_DONE : cli_fail(status_of(STATUS_INVALID), msg.text);
    if (code == CLI_DONE) {
        stage->cli = cli;
        trial_init(&stage->trial, e);
        code = stage_connect(stage);
    }
    code = code == CLI_DONE ? then(stage) : code;
    trial_close(&stage->trial);
    view_close(&stage->view);
    leader_link_close(&stage->link);
    client_close(stage->client);
    mem_free(stage);
    exercise_close(e);
    mem_free(e);
    return code;
}

static int plan_show(struct exercise_stage *stage)
{
    trial_plan_print(stdout, stage->cli->json, &stage->trial);
    return stage->trial.verdict == VERDICT_REFUSED ? refusal_print(&stage->trial) : CLI_DONE;
}

static int plan_only(struct exercise_stage *stage)
{
    struct errmsg msg = {.text = ""};
    const struct status s = stage_plan(stage, &msg);
    return status_is_ok(s) ? plan_show(stage) : cli_fail(s, msg.text);
}

int verb_exercise_plan(struct cli *cli)
{
    return staged(cli, plan_only);
}

static const char *directory_choose(struct exercise_stage *stage)
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
    if (stage->cli->options.out != nullptr) {
        return stage->cli->options.out;
    }
    if (state != nullptr && state[0] == '/') {
        return trial_text(&stage->trial, "%s/skep/exercises", state);
    }
    return home != nullptr && home[0] == '/'
               ? trial_text(&stage->trial, "%s/.local/state/skep/exercises", home)
               : ".";
}

static bool is_confirmed(struct exercise_stage *stage)
{
    const struct exercise_trial *t = &stage->trial;
    if (strcmp(t->cluster, DEV_NAME) == 0) {
        return true;
    }
    if (stage->cli->options.yes == 0 && isatty(STDIN_FILENO) == 0) {
        (void)cli_usage("this runs %s on cluster %s: give --yes", t->exercise->name, t->cluster);
        return false;
    }
    return cli_confirm(stage->cli, "Run %s on cluster %s?", t->exercise->name, t->cluster);
}

static bool has_same_targets(const struct exercise_trial *t, const struct exercise_trial *other)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        for (size_t k = 0; k < s->targets_count; k++) {
            if (!step_has_target(&other->steps[i], "", s->targets[k])) {
                return false;
            }
        }
    }
    return true;
}

/* The checks have started the functions that they call, which may change the targets. */
static struct status plan_again(struct exercise_stage *stage, bool *is_same, struct errmsg *msg)
{
    struct exercise_trial *t = &stage->trial, *first = mem_must(mem_zalloc(1, sizeof *first));
    *first = *t;
    trial_init(t, first->exercise);
    t->unattended = first->unattended;
    t->checks_ran = true;
    const struct status s = stage_plan(stage, msg);
    trial_guard(t, "checks", "succeed", "succeed", true);
    *is_same = has_same_targets(t, first);
    trial_close(first);
    mem_free(first);
    return s;
}

/* A mistake on this machine replaces the last verdict only if nobody sees the error. */
static void mistake_record(struct exercise_stage *stage, const char *why)
{
    if (stage->trial.unattended) {
        refusal_record(stage, why);
    }
}

static int run_fail(struct exercise_stage *stage, struct status s, const struct errmsg *msg)
{
    mistake_record(stage, msg->text);
    return cli_fail(s, msg->text);
}

static int run_refuse(struct exercise_stage *stage, const char *why, bool was_shown)
{
    refusal_record(stage, why);
    return was_shown && !stage->cli->json ? refusal_print(&stage->trial) : plan_show(stage);
}

/* CLI_DONE: the guards hold, and the user has confirmed the targets. */
static int run_prepare(struct exercise_stage *stage)
{
    struct exercise_trial *t = &stage->trial;
    struct errmsg msg = {.text = ""};
    bool is_same = true;
    struct status s = stage_plan(stage, &msg);
    if (status_is_ok(s) && t->verdict == VERDICT_REFUSED) {
        return run_refuse(stage, t->why, false);
    }
    s = status_is_ok(s) ? report_prepare(directory_choose(stage), &msg) : s;
    if (!status_is_ok(s)) {
        return run_fail(stage, s, &msg);
    }
    trial_plan_print(stderr, false, t);
    if (!is_confirmed(stage)) {
        return CLI_USAGE;
    }
    conductor_check(stage);
    if (t->verdict == VERDICT_REFUSED) {
        /* A check's output may quote a function, which no alert may. */
        mistake_record(stage, "the guard checks (succeed) fails");
        return stage->cli->json ? plan_show(stage) : refusal_print(t);
    }
    if (t->exercise->checks_count > 0 && t->steps_count > 0) {
        s = plan_again(stage, &is_same, &msg);
    }
    if (!status_is_ok(s) || t->verdict == VERDICT_REFUSED) {
        return status_is_ok(s) ? run_refuse(stage, t->why, true) : run_fail(stage, s, &msg);
    }
    if (!is_same) {
        (void)fputs("skep: the targets have changed, now that the checks have run\n", stderr);
        trial_plan_print(stderr, false, t);
    }
    return is_same || is_confirmed(stage) ? CLI_DONE : CLI_USAGE;
}

static int plan_run(struct exercise_stage *stage)
{
    struct exercise_trial *t = &stage->trial;
    struct errmsg msg = {.text = ""};
    t->unattended = stage->cli->options.yes != 0 && isatty(STDIN_FILENO) == 0;
    const int code = run_prepare(stage);
    if (code != CLI_DONE) {
        return code;
    }
    if (stage->cli->options.scale != nullptr) {
        trial_note(t, "The file's durations were multiplied by %s.", stage->cli->options.scale);
    }
    const struct status s = conductor_run(stage, directory_choose(stage), &msg);
    if (t->verdict == VERDICT_REFUSED) {
        return run_refuse(stage, t->why, true);
    }
    if (status_is_ok(s)) {
        return verdict_code(t->verdict);
    }
    return t->ended_us == 0 ? run_fail(stage, s, &msg) : cli_fail(s, msg.text);
}

int verb_exercise_run(struct cli *cli)
{
    return staged(cli, plan_run);
}

int verb_exercise_stop(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct errmsg msg = {.text = ""};
    size_t taken, asked;
    struct status s = orders_stop(c, "", &taken, &asked, &msg);
    client_close(c);
    cli->connected = false; /* Renewing the user's certificate would wait for a leader. */
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    char taken_text[24], asked_text[24];
    (void)snprintf(taken_text, sizeof taken_text, "%zu", taken);
    (void)snprintf(asked_text, sizeof asked_text, "%zu", asked);
    struct pair fields[] = {{.key = "message", .value = msg.text},
                            {.key = "schedulers", .value = asked_text, .value_kind = 1},
                            {.key = "accepted", .value = taken_text, .value_kind = 1}};
    return output_done(cli, fields, countof(fields),
                       "%s (%zu of %zu schedulers accepted the request)", msg.text, taken, asked);
}

/* Adds the installed exercises that have no record. */
static int list_print(struct cli *cli, struct cli_answer *answer)
{
    struct records *r = &answer->records;
    const struct records recorded = *r;
    const char **names = exercise_names(&answer->arena);
    size_t count = 0;
    while (names[count] != nullptr) {
        count++;
    }
    r->rows = mem_must(arena_zalloc(&answer->arena, r->rows_count + count + 1, sizeof *r->rows));
    for (size_t i = 0; i < recorded.rows_count; i++) {
        r->rows[i] = recorded.rows[i];
    }
    for (size_t i = 0; i < count; i++) {
        bool known = false;
        for (size_t k = 0; k < recorded.rows_count; k++) {
            known = known || record_is(&recorded.rows[k], "name", names[i]);
        }
        if (!known) {
            const struct pair fields[] = {{.key = "name", .value = names[i]},
                                          {.key = "state", .value = "never run"},
                                          {.key = "verdict", .value = "never run"}};
            void *kept = mem_must(arena_alloc(&answer->arena, sizeof fields));
            r->rows[r->rows_count++] = (struct record){
                .fields = memcpy(kept, fields, sizeof fields), .fields_count = countof(fields)};
        }
    }
    const struct cli_listing *l = &cli->request->listing;
    struct errmsg msg = {.text = ""};
    records_sort_first(r);
    struct status s = records_sort(r, l->columns, cli->options.sort, &msg);
    return status_is_ok(s) ? output_list(cli->json, r, l->columns, l->none) : cli_fail(s, msg.text);
}

/* Only a run for a function belongs to a namespace. */
static int namespace_list_print(struct cli *cli, struct cli_answer *answer)
{
    struct records *r = &answer->records;
    size_t kept = 0;
    for (size_t i = 0; i < r->rows_count; i++) {
        if (!record_is(&r->rows[i], "function", "")) {
            r->rows[kept++] = r->rows[i];
        }
    }
    r->rows_count = kept;
    cli_rows_select(cli, r);
    records_sort_first(r);
    return cli_listing_print(cli, &cli->request->listing, answer);
}

int verb_exercise_list(struct cli *cli)
{
    return cli_query_then(cli, cli->request->query, "",
                          cli->options.in == nullptr ? list_print : namespace_list_print, nullptr);
}

int verb_exercise_forget(struct cli *cli)
{
    struct pair function = {.key = "function", .value = cli->options.function};
    if (cli->options.in != nullptr && function.value == nullptr) {
        return cli_usage("--in needs --function");
    }
    return cli_admin(cli, cli->request->action, cli->args[0], &function, function.value != nullptr,
                     cli->request->done);
}
