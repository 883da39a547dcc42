/* skep app show. verb_logs.c has skep app logs. */
#include "cli/common/cli.h"
#include "cli/dev/function_url.h"
#include "common/mem.h"

#include <string.h>

/* The table of functions has every URL, so the application's own row leaves out the first. */
static void url_remove(struct record *application)
{
    size_t kept = 0;
    for (size_t i = 0; i < application->fields_count; i++) {
        if (strcmp(application->fields[i].key, "url") != 0) {
            application->fields[kept++] = application->fields[i];
        }
    }
    application->fields_count = kept;
}

static void url_open(struct cli *cli, struct record *function, struct arena *a)
{
    for (size_t i = 0; i < function->fields_count; i++) {
        struct pair *field = &function->fields[i];
        if (strcmp(field->key, "url") == 0) {
            char *opened = mem_must(arena_alloc(a, FUNCTION_URL_BYTES));
            function_url_open(cli, field->value, record_is(function, "public", "true"), opened);
            field->value = opened;
        }
    }
}

static int application_print(struct cli *cli, struct cli_answer *application)
{
    static const char *const columns[] = {"function=name",
                                          "health",
                                          "revision",
                                          "deployed=deployed_ms",
                                          "ready",
                                          "queued",
                                          "?durable=durable_queued",
                                          "?dead",
                                          "?url",
                                          nullptr};
    struct records functions;
    int code = CLI_DONE;
    if (!cli_records(cli, application->client, "application_functions", cli->args[0],
                     &application->arena, &functions, &code)) {
        return code;
    }
    for (size_t i = 0; i < application->records.rows_count && !cli->json; i++) {
        url_remove(&application->records.rows[i]);
    }
    for (size_t i = 0; i < functions.rows_count && !cli->json; i++) {
        url_open(cli, &functions.rows[i], &application->arena);
    }
    return output_whole(stdout, cli->json, &application->records, "function_list", &functions,
                        columns);
}

int verb_app_show(struct cli *cli)
{
    return cli_query_then(cli, "application", cli->args[0], application_print, nullptr);
}
