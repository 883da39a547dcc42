/* skep backup schedule: shows the schedule, or replaces it. The leader refuses a target that it
 * cannot write. An older leader accepts any target, so the command also lists the target. */
#include "cli/common/backup_source.h"

#include <string.h>

static const char *given(const char *option)
{
    return option == NULL ? "" : option;
}

static void warn(const char *before, const char *text, const char *after)
{
    (void)fprintf(stderr, "skep: warning: %s", before);
    output_text(stderr, text);
    (void)fprintf(stderr, "%s\n", after);
}

/* The target of the schedule that is about to be replaced; empty without a schedule. */
static const char *target_before(struct client *c, struct arena *a)
{
    struct errmsg msg;
    struct records r;
    return status_is_ok(cli_records_ask(c, "backup_schedule", "", a, &r, &msg)) && r.rows_count > 0
               ? record_value(&r.rows[0], "to")
               : "";
}

static int schedule_set(struct cli *cli, struct client *c, const struct config_backup *b)
{
    const struct options *o = &cli->options;
    struct pair args[] = {
        {.key = "every", .value = given(o->every)},
        {.key = "keep", .value = given(o->keep)},
        {.key = "no_payloads", .value = o->no_payloads != 0 ? "yes" : ""},
        {.key = "endpoint", .value = given(b->endpoint)},
        {.key = "region", .value = given(b->region)},
        {.key = "endpoint_ca", .value = given(b->endpoint_ca_text)},
        {.key = "instance_role", .value = b->instance_role ? "yes" : ""},
        {.key = "credentials", .value = given(b->credentials_text)},
    };
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = "backup.schedule",
                                        .name = b->to,
                                        .args = args,
                                        .args_count = sizeof args / sizeof args[0]}};
    struct arena a = {0}, former = {0};
    struct errmsg msg = {.text = ""};
    struct message answer;
    struct records listed;
    int code = CLI_DONE;
    const char *before =
        cli_leader_find(c, CLIENT_CONNECT_MS, &code) ? target_before(c, &former) : NULL;
    if (before != NULL && cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, &code)) {
        bool reachable = status_is_ok(cli_records_ask(c, "backups", "", &a, &listed, &msg));
        struct pair fields[] = {
            {.key = "to", .value = b->to},
            {.key = "reachable", .value = reachable ? "true" : "false", .value_kind = 2}};
        code = output_done(cli, fields, sizeof fields / sizeof fields[0], "scheduled backups to %s",
                           b->to);
        if (!reachable) {
            warn("the leader cannot list the target: ", msg.text, "");
        }
        if (before[0] != '\0' && strcmp(before, b->to) != 0) {
            warn("backups in ", before, " no longer expire: delete them yourself");
        }
    }
    arena_close(&a);
    arena_close(&former);
    return code;
}

int verb_backup_schedule(struct cli *cli)
{
    const struct options *o = &cli->options;
    if (cli->argc == 0) {
        bool options = o->every != NULL || o->keep != NULL || o->no_payloads != 0 ||
                       backup_has_bucket_options(o);
        return options ? cli_usage("name the target: file:/PATH or s3://BUCKET/PREFIX")
                       : cli_forward(cli);
    }
    struct errmsg msg = {.text = ""};
    struct config_backup b;
    struct status s = backup_target_read(o, cli->args[0], &b, &msg);
    int code = status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
    struct client *c = status_is_ok(s) ? cli_connect(cli, &code) : NULL;
    if (c != NULL) {
        code = schedule_set(cli, c, &b);
        client_close(c);
    }
    config_backup_close(&b);
    return code;
}
