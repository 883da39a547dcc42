/* skep sso set: sends the options that were given, with the content of the files that they name. */
#include "cli/common/cli.h"
#include "common/mem.h"
#include "scheduler/state/values/sso_options.h"

#include <string.h>

/* An empty path removes the option. */
static struct status file_take(struct pair *arg, struct arena *a, struct errmsg *msg)
{
    struct buffer text = {};
    const char *path = arg->value;
    if (path[0] == '\0') {
        return status_ok();
    }
    struct status s = input_read(path, SSO_CA_BYTES_MAX, &text, msg);
    while (text.size > 0 &&
           (text.data[text.size - 1] == '\n' || text.data[text.size - 1] == '\r')) {
        text.size--;
    }
    if (status_is_ok(s) && (text.size == 0 || memchr(text.data, '\0', text.size) != nullptr)) {
        s = status_fail(msg, STATUS_INVALID, "%.300s is empty or not text", path);
    }
    if (status_is_ok(s)) {
        arg->value = mem_must(arena_text(a, (const char *)text.data, text.size));
    }
    buffer_close(&text);
    return s;
}

int verb_sso_set(struct cli *cli)
{
    if (cli->sent_count == 0) {
        return cli_usage("nothing to set; see skep sso set --help");
    }
    struct arena a = {};
    struct errmsg msg = {.text = ""};
    struct status s = status_ok();
    for (size_t i = 0; i < cli->sent_count && status_is_ok(s); i++) {
        struct pair *arg = &cli->sent[i];
        const bool secret = strcmp(arg->key, "client-secret-file") == 0;
        if (secret || strcmp(arg->key, "ca") == 0) {
            s = file_take(arg, &a, &msg);
        }
        char *key = mem_must(arena_text(&a, arg->key, strlen(arg->key)));
        for (char *dash = strchr(key, '-'); dash != nullptr; dash = strchr(dash, '-')) {
            *dash = '_';
        }
        arg->key = secret ? sso_option_key(SSO_CLIENT_SECRET) : key;
    }
    const int code = status_is_ok(s) ? cli_admin(cli, cli->request->action, "", cli->sent,
                                                 cli->sent_count, cli->request->done)
                                     : cli_fail(s, msg.text);
    arena_close(&a);
    return code;
}
