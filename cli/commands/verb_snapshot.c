/* skep snapshot: memory snapshots of functions, on the nodes that have them. */
#include "cli/common/cli.h"

#include <string.h>

/* Keeps the rows of --node. */
static void only_node(const struct cli *cli, struct records *r)
{
    size_t kept = 0;
    for (size_t i = 0; i < r->rows_count; i++) {
        if (cli->options.node == nullptr ||
            strcmp(record_value(&r->rows[i], "node"), cli->options.node) == 0) {
            r->rows[kept++] = r->rows[i];
        }
    }
    r->rows_count = kept;
}

/* columns NULL: each record as lines, with an empty line between two. */
static int print_rows(const struct cli *cli, const struct records *r, const char *const *columns)
{
    if (cli->json || columns != nullptr) {
        return output_list(cli->json, r, columns, cli->request->listing.none);
    }
    for (size_t i = 0; i < r->rows_count; i++) {
        const struct records one = {.rows = &r->rows[i], .rows_count = 1};
        if (i > 0) {
            (void)fputc('\n', stdout);
        }
        (void)output_records(stdout, false, &one, nullptr);
    }
    return CLI_DONE;
}

static int print_answer(struct cli *cli, struct cli_answer *answer)
{
    const char *const *columns = cli->request->listing.columns;
    cli_rows_select(cli, &answer->records);
    cli_namespace_warn(cli, answer->client, &answer->records);
    only_node(cli, &answer->records);
    return columns == nullptr && answer->records.rows_count == 0
               ? cli_fail(status_of(STATUS_NOT_FOUND),
                          "that node has no memory snapshot of the function")
               : print_rows(cli, &answer->records, columns);
}

int verb_snapshot_query(struct cli *cli)
{
    return cli_query_then(cli, cli->request->query, cli_first_arg(cli), print_answer, nullptr);
}
