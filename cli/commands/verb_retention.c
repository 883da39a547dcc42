/* Retention: what the last survey found, and a survey at once. */
#include "cli/common/cli.h"

#include <stdcountof.h>
#include <string.h>

static const char *const columns[] = {"where",      "kind",           "verdict", "count",
                                      "age=age_ms", "limit=limit_ms", "what",    nullptr};

/* Rows that are not ok come first. */
static int outcome_tell(const struct records *r)
{
    const struct record *first = &r->rows[0];
    const char *verdict = record_value(first, "verdict");
    for (size_t i = 1; i < r->rows_count && strcmp(verdict, "unknown") == 0; i++) {
        const char *other = record_value(&r->rows[i], "verdict");
        if (strcmp(other, "unknown") != 0 && strcmp(other, "ok") != 0) {
            first = &r->rows[i];
            verdict = other;
        }
    }
    if (strcmp(verdict, "ok") == 0) {
        return CLI_DONE;
    }
    (void)fflush(stdout);
    (void)fputs(strcmp(verdict, "unknown") == 0 ? "skep: the retention scan is incomplete: "
                : strcmp(verdict, "marker") == 0
                    ? "skep: a tracer record is stored past the retention limit: "
                    : "skep: data is stored past the retention limit: ",
                stderr);
    output_text(stderr, record_value(first, "where"));
    (void)fputs(": ", stderr);
    output_text(stderr, record_value(first, "what"));
    (void)fputc('\n', stderr);
    return CLI_FAILED;
}

static void head_print(const struct records *r)
{
    struct pair fields[] = {
        {.key = "surveyed_ms", .value = record_value(&r->rows[0], "surveyed_ms"), .value_kind = 1},
        {.key = "markers", .value = record_value(&r->rows[0], "markers"), .value_kind = 1}};
    struct record row = {.fields = fields, .fields_count = countof(fields)};
    const struct records head = {.rows = &row, .rows_count = 1};
    (void)output_records(stdout, false, &head, nullptr);
    (void)fputc('\n', stdout);
}

static int survey_show(struct cli *cli, const char *question, bool judge)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    struct records rows;
    if (cli_records(cli, c, question, "", &a, &rows, &code)) {
        if (!cli->json && rows.rows_count > 0) {
            head_print(&rows);
        }
        code = output_records(stdout, cli->json, &rows, columns);
        code = code == CLI_DONE && judge && rows.rows_count > 0 ? outcome_tell(&rows) : code;
    }
    arena_close(&a);
    client_close(c);
    return code;
}

int verb_retention_status(struct cli *cli)
{
    return survey_show(cli, "retention", false);
}

int verb_retention_verify(struct cli *cli)
{
    return survey_show(cli, "retention_verify", true);
}
