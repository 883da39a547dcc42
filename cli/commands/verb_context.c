/* skep context: the clusters in the contexts file. */
#include "cli/common/cli.h"

#include <string.h>

int verb_context_list(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct status s = contexts_load(&cli->contexts, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    struct record rows[CONFIG_CONTEXTS_MAX];
    struct pair fields[CONFIG_CONTEXTS_MAX][3];
    for (uint32_t i = 0; i < cli->contexts->contexts_count; i++) {
        const struct context *k = &cli->contexts->contexts[i];
        bool current =
            cli->contexts->current != nullptr && strcmp(cli->contexts->current, k->name) == 0;
        fields[i][0] = (struct pair){.key = "name", .value = k->name};
        fields[i][1] = (struct pair){.key = "scheduler",
                                     .value = k->schedulers_count > 0 ? k->schedulers[0] : ""};
        fields[i][2] =
            (struct pair){.key = "current", .value = current ? "true" : "false", .value_kind = 2};
        rows[i] = (struct record){.fields = fields[i], .fields_count = 3};
    }
    static const char *const columns[] = {"name", "scheduler", "current", nullptr};
    const struct records r = {.rows = rows, .rows_count = cli->contexts->contexts_count};
    return output_list(cli->json, &r, columns, "no contexts");
}

int verb_context_use(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    const struct context *found = nullptr;
    struct status s = contexts_load(&cli->contexts, &msg);
    if (status_is_ok(s)) {
        s = context_find(cli->contexts, cli->args[0], &found, &msg);
    }
    if (status_is_ok(s)) {
        s = context_put(cli->contexts, found, true, &msg);
    }
    if (status_is_ok(s)) {
        s = contexts_save(cli->contexts, &msg);
    }
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}

int verb_context_remove(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct status s = contexts_load(&cli->contexts, &msg);
    if (status_is_ok(s)) {
        s = context_remove(cli->contexts, cli->args[0]);
        if (!status_is_ok(s)) {
            status_ignore(status_fail(&msg, s.code, "no context is named %.80s", cli->args[0]));
        }
    }
    if (status_is_ok(s)) {
        s = contexts_save(cli->contexts, &msg);
    }
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}
