/* skep ca token: a join token, alone or in the user data of a new machine. */
#include "cli/common/cli.h"
#include "cli/common/cloud_init.h"

#include "common/mem.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum { VALID_MS_DEFAULT = 15 * 60 * 1000, ARGS_MAX = 6 };

struct token_request {
    struct message message;
    struct pair args[ARGS_MAX];
    char seconds[24], uses[24];
};

/* NULL: the options fit together. */
static const char *options_problem(const struct options *o)
{
    const bool of_agent = o->role != nullptr && strcmp(o->role, "agent") == 0;
    if (o->role == nullptr) {
        return "--role scheduler, agent, web or user is required: the role that the token grants";
    }
    if (!of_agent && (o->pool != nullptr || o->cloud_init != 0)) {
        return "--pool and --cloud-init are for --role agent";
    }
    if (o->pool == nullptr && o->uses > 1) {
        return "--uses needs --pool: only a pool's token can be used more than once";
    }
    if (o->pool != nullptr && o->name != nullptr) {
        return "--name cannot be combined with --pool: the cluster names a pool's nodes";
    }
    if (o->cloud_init == 0 && (o->archive_url != nullptr || o->archive_sha256 != nullptr)) {
        return "--archive-url and --archive-sha256 need --cloud-init";
    }
    return o->cloud_init == 0 && (o->apt_url != nullptr || o->apt_key != nullptr)
               ? "--apt-url and --apt-key need --cloud-init"
               : nullptr;
}

static void request_make(const struct options *o, uint64_t valid_ms, struct token_request *r)
{
    (void)snprintf(r->seconds, sizeof r->seconds, "%" PRIu64, valid_ms / 1000);
    (void)snprintf(r->uses, sizeof r->uses, "%d", o->uses);
    const struct pair all[ARGS_MAX] = {
        {.key = "role", .value = o->role},
        {.key = "valid_s", .value = r->seconds},
        {.key = "grant", .value = o->grant},
        {.key = "pool", .value = o->pool},
        {.key = "uses", .value = o->uses > 1 ? r->uses : nullptr},
        {.key = "build", .value = o->cloud_init != 0 ? "true" : nullptr}};
    r->message =
        (struct message){.type = MESSAGE_ADMIN,
                         .admin = {.action = o->pool != nullptr ? "pool.token" : "token.create",
                                   .name = o->name == nullptr ? "" : o->name,
                                   .args = r->args}};
    for (size_t i = 0; i < ARGS_MAX; i++) {
        if (all[i].value != nullptr) {
            r->args[r->message.admin.args_count++] = all[i];
        }
    }
}

static int script_print(const struct cli *cli, struct cloud_init script, const struct reply *r,
                        struct arena *a)
{
    struct errmsg msg = {.text = ""};
    struct buffer text = {};
    script.token = r->detail.size == 0
                       ? ""
                       : mem_must(arena_text(a, (const char *)r->detail.data, r->detail.size));
    script.build = r->message;
    const struct status s = cloud_init_format(&script, &text, &msg);
    struct pair fields[] = {{.key = "detail", .value = script.token},
                            {.key = "build", .value = script.build},
                            {.key = "user_data", .value = (const char *)text.data}};
    int code = CLI_DONE;
    if (!status_is_ok(s)) {
        code = cli_fail(s, msg.text);
    } else if (cli->json) {
        code = output_done(cli, fields, countof(fields), "created");
    } else {
        (void)fputs((const char *)text.data, stdout);
    }
    buffer_close(&text);
    return code;
}

static int script_ask(struct cli *cli, const struct message *m, const struct cloud_init *script)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    struct message answer;
    if (cli_ask(cli, c, m, CLIENT_REQUEST_MS, &a, &answer, &code) && answer.type == MESSAGE_REPLY) {
        code = script_print(cli, *script, &answer.reply, &a);
    }
    arena_close(&a);
    client_close(c);
    return code;
}

static int user_data_create(struct cli *cli, const struct message *m)
{
    const struct options *o = &cli->options;
    struct errmsg msg = {.text = ""};
    struct buffer key = {};
    struct status s =
        o->apt_key != nullptr ? cloud_init_key_read(o->apt_key, &key, &msg) : status_ok();
    const struct cloud_init script = {.archive_url = o->archive_url,
                                      .archive_sha256 = o->archive_sha256,
                                      .apt_url = o->apt_url,
                                      .apt_key = (const char *)key.data};
    if (status_is_ok(s)) {
        s = cloud_init_check(&script, &msg);
    }
    const int code = status_is_ok(s) ? script_ask(cli, m, &script) : cli_fail(s, msg.text);
    buffer_close(&key);
    return code;
}

int verb_ca_token(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    uint64_t valid_ms = 0;
    const struct status s =
        duration_of("--valid", cli->options.valid, VALID_MS_DEFAULT, &valid_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    const char *problem = options_problem(&cli->options);
    if (problem != nullptr) {
        return cli_usage("%s", problem);
    }
    output_keep_private();
    struct token_request r;
    request_make(&cli->options, valid_ms, &r);
    const struct admin *a = &r.message.admin;
    return cli->options.cloud_init != 0
               ? user_data_create(cli, &r.message)
               : cli_admin(cli, a->action, a->name, a->args, a->args_count, "");
}
