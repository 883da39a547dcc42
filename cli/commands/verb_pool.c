/* skep pool set and show. */
#include "cli/common/cli.h"
#include "common/mem.h"

#include <string.h>

/* The leader parses the values. Its keys have underscores where the options have hyphens. */
int verb_pool_set(struct cli *cli)
{
    struct arena keys = {0};
    int code = CLI_DONE;
    for (size_t i = 0; i < cli->sent_count && code == CLI_DONE; i++) {
        struct pair *p = &cli->sent[i];
        /* The leader would take it as not given, so a script's unset variable would pass. */
        if (p->value[0] == '\0') {
            code = cli_usage("--%s is empty", p->key);
        }
        char *key = mem_must(arena_text(&keys, p->key, strlen(p->key)));
        for (char *at = strchr(key, '-'); at != NULL; at = strchr(at, '-')) {
            *at = '_';
        }
        p->key = key;
    }
    code = code == CLI_DONE ? cli_forward(cli) : code;
    arena_close(&keys);
    return code;
}

static int pool_print(struct cli *cli, struct cli_answer *pool)
{
    static const char *const columns[] = {"name",      "state", "age=age_ms", "instances",
                                          "?outdated", "?id",   "?reason",    NULL};
    struct arena a = {0};
    struct records machines;
    int code = CLI_DONE;
    if (cli_records(cli, pool->client, "machines", cli->args[0], &a, &machines, &code)) {
        code = output_whole(stdout, cli->json, &pool->records, "machine_list", &machines, columns);
    }
    arena_close(&a);
    return code;
}

int verb_pool_show(struct cli *cli)
{
    return cli_query_then(cli, "pool", cli->args[0], pool_print, NULL);
}
