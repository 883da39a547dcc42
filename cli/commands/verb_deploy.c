/* skep deploy: deploys a directory and waits for the first instance, or prints a plan. */
#include "cli/common/cli.h"
#include "cli/common/deploy_plan.h"
#include "cli/common/deploy_warnings.h"
#include "cli/common/deployment.h"
#include "cli/common/start_wait.h"
#include "cli/packages/packages.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

/* The function's row, which earlier schedulers send among all; NULL: there is none yet. */
static const struct record *known(const struct message *answer, const char *name)
{
    for (size_t i = 0; answer->type == MESSAGE_RECORDS && i < answer->records.rows_count; i++) {
        if (strcmp(record_value(&answer->records.rows[i], "name"), name) == 0) {
            return &answer->records.rows[i];
        }
    }
    return NULL;
}

/* --check-index of a plan: what the deploy would be told. */
static struct status index_check(const struct deployment *d, const struct record *now,
                                 struct errmsg *msg)
{
    long long wanted = d->cli->options.check_index;
    long long index = now == NULL ? 0 : strtoll(record_value(now, "index"), NULL, 10);
    return wanted < 0 || wanted == index
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "function %s was changed at index %lld, not at "
                             "%lld",
                             d->spec.name, index, wanted);
}

static int plan(struct deployment *d)
{
    int code = CLI_DONE;
    struct arena a = {0};
    struct message answer;
    const struct message ask = {.type = MESSAGE_QUERY,
                                .query = {.what = "functions", .name = d->spec.name}};
    if (cli_ask(d->cli, d->client, &ask, CLIENT_REQUEST_MS, &a, &answer, &code)) {
        struct errmsg msg = {.text = ""};
        const struct record *now = known(&answer, d->spec.name);
        struct status s = index_check(d, now, &msg);
        code = status_is_ok(s) ? deploy_plan(d, now) : cli_fail(s, msg.text);
        (void)fflush(stdout);
        deployment_warn_of_overrides(d);
    }
    arena_close(&a);
    return code;
}

static int deploy(struct deployment *d)
{
    int code = CLI_DONE;
    long long check = d->cli->options.check_index;
    if (!deployment_send(d,
                         check > 0    ? (uint64_t)check
                         : check == 0 ? CHECK_INDEX_NEW
                                      : 0,
                         &code)) {
        return code;
    }
    if (d->cli->json) {
        (void)output_json(stdout,
                          json_pack("{s:s, s:s, s:I}", "name", d->spec.name, "revision",
                                    d->revision, "index", (json_int_t)d->index),
                          0);
    } else {
        (void)printf("%s is deployed: revision %.12s, index %" PRIu64 "\n", d->spec.name,
                     d->revision, d->index);
    }
    (void)fflush(stdout);
    deployment_warn_of_overrides(d);
    return d->cli->options.at_once != 0 ? CLI_DONE
                                        : start_wait(d->client, d->spec.name, d->revision);
}

int verb_deploy(struct cli *cli)
{
    struct deployment d;
    int code = CLI_DONE;
    if (!deployment_open(&d, cli, cli->args[0], &code)) {
        return code;
    }
    deploy_warnings_print(stderr, &d.spec, &d.files);
    if (deployment_connect(&d, &code) && packages_build(&d, &code)) {
        code = cli->options.plan != 0 ? plan(&d) : deploy(&d);
    }
    deployment_close(&d);
    return code;
}
