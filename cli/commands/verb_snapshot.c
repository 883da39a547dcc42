/* skep snapshot: memory snapshots of functions, on the nodes that have them. */
#include "cli/common/cli.h"

#include "common/mem.h"
#include "scheduler/core/core.h"

#include <string.h>

/* The leader answers for nodes that do not. */
enum { ORDER_MS = CORE_SNAPSHOT_ORDER_MS + 10000 };

/* Keeps the rows of --node. */
static void only_node(const struct cli *cli, struct records *r)
{
    size_t kept = 0;
    for (size_t i = 0; i < r->rows_count; i++) {
        if (cli->options.node == NULL ||
            strcmp(record_value(&r->rows[i], "node"), cli->options.node) == 0) {
            r->rows[kept++] = r->rows[i];
        }
    }
    r->rows_count = kept;
}

/* columns NULL: each record as lines, with an empty line between two. */
static int print_rows(const struct cli *cli, const struct records *r, const char *const *columns)
{
    if (cli->json || columns != NULL) {
        return output_list(cli->json, r, columns, "no snapshots");
    }
    for (size_t i = 0; i < r->rows_count; i++) {
        const struct records one = {.rows = &r->rows[i], .rows_count = 1};
        if (i > 0) {
            (void)fputc('\n', stdout);
        }
        (void)output_records(stdout, false, &one, NULL);
    }
    return CLI_DONE;
}

static int print_answer(struct cli *cli, struct cli_answer *answer)
{
    const char *const *columns = answer->data;
    only_node(cli, &answer->records);
    return columns == NULL && answer->records.rows_count == 0
               ? cli_fail(status_of(STATUS_NOT_FOUND), "that node has none")
               : print_rows(cli, &answer->records, columns);
}

static int ask(struct cli *cli, const char *what, const char *const *columns)
{
    return cli_query_then(cli, what, cli->argc > 0 ? cli->args[0] : "", print_answer, columns);
}

int verb_snapshot_list(struct cli *cli)
{
    static const char *const columns[] = {"function",
                                          "revision",
                                          "node",
                                          "state",
                                          "memory=memory_bytes",
                                          "stored=stored_bytes",
                                          "made=made_ms",
                                          "used=used_ms",
                                          "uses",
                                          "sandbox",
                                          NULL};
    return ask(cli, "snapshots", columns);
}

int verb_snapshot_show(struct cli *cli)
{
    return ask(cli, "snapshot", NULL);
}

int verb_snapshot_why(struct cli *cli)
{
    static const char *const columns[] = {"node", "start", "sandbox", "why", NULL};
    return ask(cli, "snapshot_why", columns);
}

static int order(struct cli *cli, const char *action, const char *done)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == NULL) {
        return code;
    }
    struct arena a = {0};
    struct message answer;
    struct pair node = {.key = "node", .value = cli->options.node};
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = action,
                                        .name = cli->args[0],
                                        .args = &node,
                                        .args_count = node.value == NULL ? 0 : 1}};
    if (cli_ask(cli, c, &m, ORDER_MS, &a, &answer, &code) && answer.type == MESSAGE_REPLY) {
        cli_reply(cli, &m.admin, &answer.reply, done);
    }
    arena_close(&a);
    client_close(c);
    return code;
}

int verb_snapshot_verify(struct cli *cli)
{
    return order(cli, "snapshot.verify", "verified");
}

int verb_snapshot_renew(struct cli *cli)
{
    return order(cli, "snapshot.renew", "to be made again");
}

int verb_snapshot_delete(struct cli *cli)
{
    if (!cli_confirm(cli, "Delete the memory snapshots of %s?", cli->args[0])) {
        return CLI_USAGE;
    }
    return order(cli, "snapshot.delete", "deleted");
}
