/* skep setting get and list. */
#include "cli/common/cli.h"

#include <string.h>

static int value_print(struct cli *cli, struct cli_answer *answer)
{
    const struct record *row = records_find(&answer->records, "key", cli->args[0]);
    if (row == nullptr) {
        return cli_fail(status_of(STATUS_NOT_FOUND), "the key is not set");
    }
    if (cli->json) {
        struct record copy = *row;
        return output_list(true, &(struct records){.rows = &copy, .rows_count = 1}, nullptr,
                           nullptr);
    }
    const char *source = record_value(row, "source");
    if (strcmp(source, "default") == 0) {
        (void)fputs("skep: the key is not set; this is its default\n", stderr);
    } else if (source[0] != '\0' && strcmp(source, "set") != 0) {
        (void)fputs("skep: the key is not set; this is the value of ", stderr);
        output_text(stderr, source);
        (void)fputc('\n', stderr);
    }
    output_text(stdout, record_value(row, "value"));
    (void)putchar('\n');
    return CLI_DONE;
}

int verb_setting_get(struct cli *cli)
{
    return cli->args[0][0] == '\0'
               ? cli_usage("name the setting")
               : cli_query_then(cli, "settings", cli->args[0], value_print, nullptr);
}

static int all_print(struct cli *cli, struct cli_answer *answer)
{
    const struct cli_listing listing = {
        .columns = (const char *const[]){"key", "value", "source", nullptr}};
    const struct query q = {.what = cli->request->query, .name = "", .state = "all"};
    struct errmsg msg = {.text = ""};
    const struct status s =
        cli_records_query(answer->client, q, &answer->arena, &answer->records, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    records_sort_first(&answer->records);
    return cli_listing_print(cli, &listing, answer);
}

int verb_setting_list(struct cli *cli)
{
    return cli->options.all != 0 ? cli_connect_then(cli, all_print, nullptr) : cli_forward(cli);
}
