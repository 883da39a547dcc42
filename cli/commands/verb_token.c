/* skep token: what programs show to the HTTPS API. */
#include "cli/common/api_token.h"
#include "cli/common/cli.h"

#include "cli/common/gateway_settings.h"
#include "common/mem.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

constexpr uint64_t TOKEN_FOR_MS_DEFAULT = UINT64_C(720) * 3600 * 1000;
constexpr uint64_t PERSONAL_FOR_MS_DEFAULT = UINT64_C(8) * 3600 * 1000;
constexpr uint64_t TOKEN_OVERLAP_MS_DEFAULT = UINT64_C(3600) * 1000;

/* Clients run in any folder, so the file holds a whole path. */
static struct status ca_take(const char *given, struct web_file *f, struct errmsg *msg)
{
    char *path = given[0] == '\0' ? nullptr : realpath(given, nullptr);
    if (path == nullptr && given[0] != '\0') {
        return status_fail(msg, STATUS_INVALID, "--ca %.200s: %s", given, strerror(errno));
    }
    (void)snprintf(f->ca, sizeof f->ca, "%s", path == nullptr ? "" : path);
    free(path);
    return status_ok();
}

/* What web.json will say beside the token. It is settled first: a token is shown only once. */
static struct status web_file_plan(const struct cli *cli, struct web_file *f, struct errmsg *msg)
{
    const struct options *o = &cli->options;
    if (gateway_is_chosen(cli)) {
        return status_fail(msg, STATUS_INVALID, "--save would replace your login in " WEB_FILE);
    }
    if (o->url != nullptr) {
        const struct context *k = nullptr;
        TRY(status_prefix(msg, web_url_check(o->url, msg), "--url"));
        TRY(context_find(cli->contexts, o->context, &k, msg));
        (void)snprintf(f->url, sizeof f->url, "%s", o->url);
        (void)snprintf(f->ca, sizeof f->ca, "%s", k->ca);
    } else if (!status_is_ok(web_file_load(f, msg))) {
        return status_prefix(msg, status_of(STATUS_INVALID),
                             "--save needs --url https://HOST:PORT");
    }
    f->personal = f->invited = false;
    return o->ca == nullptr ? status_ok() : ca_take(o->ca, f, msg);
}

static int token_print(const struct cli *cli, const char *token)
{
    struct pair fields[] = {{.key = "name", .value = cli_first_arg(cli)},
                            {.key = "token", .value = token}};
    output_keep_private();
    return output_done(cli, fields, 2, "%s", token);
}

/* A token that cannot be saved is printed: it is in force, and nobody else has it. */
static int token_save(const struct cli *cli, const struct web_file *f)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct errmsg msg = {.text = ""};
    struct status s = web_file_path(path, &msg);
    if (status_is_ok(s)) {
        s = web_file_save(f, &msg);
    }
    if (!status_is_ok(s)) {
        (void)token_print(cli, f->token);
        (void)cli_fail(status_prefix(&msg, s, "the token was created, but not saved"), msg.text);
        return CLI_FAILED;
    }
    struct pair fields[] = {{.key = "name", .value = cli->args[0]},
                            {.key = "url", .value = f->url},
                            {.key = "file", .value = path}};
    return output_done(cli, fields, 3, "token %s is in %s, for %s", cli->args[0], path, f->url);
}

static int token_issue(struct cli *cli, struct api_token_wish *wish, uint64_t for_ms_default)
{
    const struct options *o = &cli->options;
    struct errmsg msg = {.text = ""};
    if (o->save == 0 && (o->url != nullptr || o->ca != nullptr)) {
        return cli_usage("--url and --ca are for --save");
    }
    struct status s = lasting_of(o->lasting, for_ms_default, &wish->for_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct web_file f = {.url = ""};
    s = o->save != 0 ? web_file_plan(cli, &f, &msg) : status_ok();
    if (status_is_ok(s)) {
        s = api_token_create(c, wish, f.token, &msg);
    }
    code = !status_is_ok(s) ? cli_fail(s, msg.text)
           : o->save != 0   ? token_save(cli, &f)
                            : token_print(cli, f.token);
    mem_wipe(f.token, sizeof f.token);
    client_close(c);
    return code;
}

int verb_token_create(struct cli *cli)
{
    const struct options *o = &cli->options;
    struct api_token_wish wish = {.name = cli->args[0],
                                  .role = o->role == nullptr ? "invoker" : o->role,
                                  .scope = o->in == nullptr ? NAMESPACE_DEFAULT : o->in};
    return token_issue(cli, &wish, TOKEN_FOR_MS_DEFAULT);
}

int verb_token_personal(struct cli *cli)
{
    struct api_token_wish wish = {.name = "", .role = "", .scope = "", .personal = true};
    return token_issue(cli, &wish, PERSONAL_FOR_MS_DEFAULT);
}

int verb_token_rotate(struct cli *cli)
{
    const struct options *o = &cli->options;
    struct api_token_wish wish = {
        .name = cli->args[0], .scope = o->in == nullptr ? "" : o->in, .rotate = true};
    struct errmsg msg = {.text = ""};
    struct status s =
        duration_of("--overlap", o->overlap, TOKEN_OVERLAP_MS_DEFAULT, &wish.overlap_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    return token_issue(cli, &wish, 0);
}
