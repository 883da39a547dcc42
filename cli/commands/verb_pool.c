/* skep pool set, show and run. */
#include "cli/common/cli.h"
#include "cli/common/cloud_init.h"
#include "cli/pool/pool_runner.h"
#include "cli/pool/provider_process.h"
#include "common/mem.h"

#include <string.h>

/* The leader parses the values. Its keys have underscores where the options have hyphens. */
int verb_pool_set(struct cli *cli)
{
    struct arena keys = {};
    int code = CLI_DONE;
    for (size_t i = 0; i < cli->sent_count && code == CLI_DONE; i++) {
        struct pair *p = &cli->sent[i];
        /* The leader would take it as not given, so a script's unset variable would pass. */
        if (p->value[0] == '\0') {
            code = cli_usage("--%s is empty", p->key);
        }
        char *key = mem_must(arena_text(&keys, p->key, strlen(p->key)));
        for (char *at = strchr(key, '-'); at != nullptr; at = strchr(at, '-')) {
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
                                          "?outdated", "?id",   "?reason",    nullptr};
    struct arena a = {};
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
    return cli_query_then(cli, "pool", cli->args[0], pool_print, nullptr);
}

int verb_pool_run(struct cli *cli)
{
    const struct options *o = &cli->options;
    struct errmsg msg = {.text = ""};
    struct buffer key = {};
    if (!status_is_ok(provider_process_check(cli->args[1], &msg))) {
        return cli_usage("%s", msg.text);
    }
    struct status s =
        o->apt_key != nullptr ? cloud_init_key_read(o->apt_key, &key, &msg) : status_ok();
    const struct pool_runner_config config = {.pool = cli->args[0],
                                              .provider = cli->args + 1,
                                              .script = {.archive_url = o->archive_url,
                                                         .archive_sha256 = o->archive_sha256,
                                                         .apt_url = o->apt_url,
                                                         .apt_key = (const char *)key.data,
                                                         .allow_faults = o->allow_faults}};
    s = status_is_ok(s) ? cloud_init_check(&config.script, &msg) : s;
    int code = status_is_ok(s) ? pool_runner_run(cli, &config) : cli_fail(s, msg.text);
    buffer_close(&key);
    return code;
}
