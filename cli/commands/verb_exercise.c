/* skep exercise plan, run, stop and list. */
#include "cli/dev/dev_folder.h"
#include "cli/exercise/conductor.h"
#include "cli/exercise/exercise_source.h"
#include "cli/exercise/orders.h"
#include "cli/exercise/procedure.h"
#include "cli/exercise/report.h"
#include "cli/exercise/trial_plan.h"
#include "common/mem.h"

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

static int refusal_print(const struct trial *t)
{
    (void)fflush(stdout);
    (void)fputs("skep: refused: ", stderr);
    output_text(stderr, t->why);
    (void)fputc('\n', stderr);
    return CLI_REFUSED;
}

static int stage_plan(struct stage *stage)
{
    struct cli *cli = stage->cli;
    struct errmsg msg = {.text = ""};
    const struct context *context = NULL;
    int code = CLI_DONE;
    stage->client = cli_connect(cli, &code);
    if (stage->client == NULL) {
        return code;
    }
    struct status s = context_find(cli->contexts, cli->options.context, &context, &msg);
    s = status_is_ok(s) ? leader_link_open(&stage->link, context, &msg) : s;
    s = status_is_ok(s) ? trial_plan_make(&stage->trial, &stage->view, &stage->link, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    if (stage->trial.exercise->procedure != PROCEDURE_STEPS) {
        procedure_plan(cli, stage->client, &stage->trial);
    }
    trial_plan_judge(&stage->trial);
    return CLI_DONE;
}

/* Loads and plans the exercise, and returns the exit code of `then`. */
static int planned(struct cli *cli, int (*then)(struct stage *stage))
{
    struct exercise *e = mem_must(mem_zalloc(1, sizeof *e));
    struct stage *stage = mem_must(mem_zalloc(1, sizeof *stage));
    struct errmsg msg = {.text = ""};
    struct status s = exercise_load(e, cli->args[0], &msg);
    s = status_is_ok(s) ? exercise_adjust(e, &cli->options, &msg) : s;
    int code = status_is_ok(s) ? CLI_DONE : cli_fail(status_of(STATUS_INVALID), msg.text);
    if (code == CLI_DONE) {
        stage->cli = cli;
        trial_init(&stage->trial, e);
        code = stage_plan(stage);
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

static int plan_show(struct stage *stage)
{
    trial_plan_print(stdout, stage->cli->json, &stage->trial);
    return stage->trial.verdict == VERDICT_REFUSED ? refusal_print(&stage->trial) : CLI_DONE;
}

int verb_exercise_plan(struct cli *cli)
{
    return planned(cli, plan_show);
}

static const char *directory_choose(struct stage *stage)
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
    if (stage->cli->options.out != NULL) {
        return stage->cli->options.out;
    }
    if (state != NULL && state[0] == '/') {
        return trial_text(&stage->trial, "%s/skep/exercises", state);
    }
    return home != NULL && home[0] == '/'
               ? trial_text(&stage->trial, "%s/.local/state/skep/exercises", home)
               : ".";
}

static bool is_confirmed(struct stage *stage)
{
    const struct trial *t = &stage->trial;
    if (strcmp(t->cluster, DEV_NAME) == 0) {
        return true;
    }
    if (stage->cli->options.yes == 0 && isatty(STDIN_FILENO) == 0) {
        (void)cli_usage("this runs %s on cluster %s: give --yes", t->exercise->name, t->cluster);
        return false;
    }
    return cli_confirm(stage->cli, "Run %s on cluster %s?", t->exercise->name, t->cluster);
}

static int plan_run(struct stage *stage)
{
    struct trial *t = &stage->trial;
    struct errmsg msg = {.text = ""};
    const char *directory = directory_choose(stage);
    if (t->verdict == VERDICT_REFUSED) {
        return plan_show(stage);
    }
    struct status s = report_prepare(directory, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    trial_plan_print(stderr, false, t);
    if (!is_confirmed(stage)) {
        return CLI_USAGE;
    }
    if (stage->cli->options.scale != NULL) {
        trial_note(t, "The file's durations were multiplied by %s.", stage->cli->options.scale);
    }
    s = conductor_run(stage, directory, &msg);
    if (t->verdict == VERDICT_REFUSED) {
        return stage->cli->json ? plan_show(stage) : refusal_print(t);
    }
    return status_is_ok(s) ? verdict_code(t->verdict) : cli_fail(s, msg.text);
}

int verb_exercise_run(struct cli *cli)
{
    return planned(cli, plan_run);
}

int verb_exercise_stop(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == NULL) {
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
    return output_done(cli, fields, sizeof fields / sizeof fields[0],
                       "%s (%zu of %zu schedulers accepted the request)", msg.text, taken, asked);
}

/* Adds the installed exercises that have no record. */
static int list_print(struct cli *cli, struct cli_answer *answer)
{
    struct records *r = &answer->records;
    const struct records recorded = *r;
    const char **names = exercise_names(&answer->arena);
    size_t count = 0;
    while (names[count] != NULL) {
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
                                          {.key = "state", .value = "never run"}};
            void *kept = mem_must(arena_alloc(&answer->arena, sizeof fields));
            r->rows[r->rows_count++] =
                (struct record){.fields = memcpy(kept, fields, sizeof fields), .fields_count = 2};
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
                          cli->options.in == NULL ? list_print : namespace_list_print, NULL);
}

int verb_exercise_forget(struct cli *cli)
{
    struct pair function = {.key = "function", .value = cli->options.function};
    if (cli->options.in != NULL && function.value == NULL) {
        return cli_usage("--in needs --function");
    }
    return cli_admin(cli, cli->request->action, cli->args[0], &function, function.value != NULL,
                     cli->request->done);
}
