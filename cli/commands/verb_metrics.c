/* skep metrics: prints the Prometheus text of a scheduler, an agent or all of them.
 * skep function metrics: prints that of a function's own servers. */
#include "cli/common/cli.h"

#include "common/mem.h"
#include "common/metrics.h"
#include "common/tenant_metrics.h"

/* Prints what Prometheus would get. Returns the exit code. */
static int server_text_print(struct bytes text)
{
    struct buffer filtered = {};
    struct errmsg msg = {.text = ""};
    const struct status s = tenant_metrics_filter(text, &filtered, &msg);
    int code = CLI_DONE;
    if (status_is_ok(s)) {
        output_safe(stdout, bytes_of(filtered.data, filtered.size));
    } else {
        code = cli_fail(status_of(STATUS_FAILED), msg.text);
    }
    buffer_close(&filtered);
    return code;
}

/* Returns the exit code. */
static int instance_metrics_print(struct cli *cli, struct client *c, const struct record *target)
{
    const char *instance = record_value(target, "instance");
    struct message m = {
        .type = MESSAGE_METRICS_QUERY,
        .metrics_query = {.target = instance, .function = record_value(target, "function")}};
    struct errmsg msg = {.text = ""};
    const struct status s = id_parse(instance, INSTANCE_PREFIX, &m.metrics_query.instance, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    printf("# instance %s on %s\n", instance, record_value(target, "node"));
    (void)fflush(stdout); /* An error follows its instance. */
    int code = CLI_DONE;
    struct arena a = {};
    struct message answer;
    if (cli_ask(cli, c, &m, CLIENT_CONNECT_MS + TENANT_METRICS_TIMEOUT_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_METRICS_TEXT) {
        code = server_text_print(answer.metrics_text.text);
    }
    arena_close(&a);
    return code;
}

static int targets_print(struct cli *cli, struct client *c, struct arena *a)
{
    const char *function = cli_first_arg(cli);
    struct records targets;
    struct errmsg msg = {.text = ""};
    const struct status s = cli_records_ask(c, "metrics_targets", function, a, &targets, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    if (targets.rows_count == 0) {
        (void)fprintf(stderr, "skep: %s has no ready instance with web.metrics\n", function);
    }
    int code = CLI_DONE;
    for (size_t i = 0; i < targets.rows_count; i++) {
        const int printed = instance_metrics_print(cli, c, &targets.rows[i]);
        if (code == CLI_DONE) {
            code = printed;
        }
    }
    return code;
}

int verb_function_metrics(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    code = targets_print(cli, c, &a);
    arena_close(&a);
    client_close(c);
    return code;
}

int verb_metrics(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    struct message answer;
    char all[NAME_BYTES_MAX + 1];
    (void)snprintf(all, sizeof all, METRICS_TARGET_ALL "%s", cli_first_arg(cli));
    const struct message m = {
        .type = MESSAGE_METRICS_QUERY,
        .metrics_query = {.target = cli->options.all ? all : cli_first_arg(cli)}};
    if (cli_ask(cli, c, &m, CLIENT_CONNECT_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_METRICS_TEXT) {
        (void)fwrite(answer.metrics_text.text.data, 1, answer.metrics_text.text.size, stdout);
    }
    arena_close(&a);
    client_close(c);
    return code;
}
