/* skep domain add and remove. A key goes to the leader once, and no command reads it back. */
#include "cli/common/cli.h"

#include "common/function/web_address.h"
#include "common/mem.h"
#include "scheduler/state/domains.h"

#include <stdcountof.h>
#include <string.h>

/* path NULL: an empty text. */
static struct status pem_read(const char *path, size_t max, struct buffer *out, struct errmsg *msg)
{
    if (path != nullptr) {
        TRY(input_read(path, max, out, msg));
        if (out->size == 0 || out->size > max || memchr(out->data, '\0', out->size) != nullptr) {
            return status_fail(msg, STATUS_INVALID, "%s is not a PEM file of at most %zu bytes",
                               path, max);
        }
    }
    return buffer_append(out, "", 1);
}

int verb_domain_add(struct cli *cli)
{
    const struct options *o = &cli->options;
    struct buffer chain = {}, key = {};
    struct errmsg msg = {.text = "out of memory"};
    if ((o->certificate == nullptr) != (o->key == nullptr)) {
        return cli_usage("give both --certificate FILE and --key FILE, or neither");
    }
    struct status s = web_domain_check(cli->args[0], &msg);
    s = status_is_ok(s) ? pem_read(o->certificate, DOMAIN_CERTIFICATE_BYTES_MAX, &chain, &msg) : s;
    s = status_is_ok(s) ? pem_read(o->key, DOMAIN_KEY_BYTES_MAX, &key, &msg) : s;
    struct pair args[] = {{.key = "namespace", .value = o->in != nullptr ? o->in : ""},
                          {.key = "certificate", .value = (const char *)chain.data},
                          {.key = "key", .value = (const char *)key.data}};
    const int code = status_is_ok(s)
                         ? cli_admin(cli, "domain.add", cli->args[0], args, countof(args), "added")
                         : cli_fail(s, msg.text);
    if (key.data != nullptr) {
        mem_wipe(key.data, key.size);
    }
    buffer_close(&chain);
    buffer_close(&key);
    return code;
}

static int namespace_check(struct cli *cli, struct cli_answer *answer)
{
    struct errmsg msg = {.text = ""};
    cli_rows_select(cli, &answer->records);
    if (records_find(&answer->records, "name", cli->args[0]) != nullptr) {
        return CLI_DONE;
    }
    const struct status s = status_fail(&msg, STATUS_NOT_FOUND, "namespace %s has no domain %s",
                                        cli->options.in, cli->args[0]);
    return cli_fail(s, msg.text);
}

int verb_domain_remove(struct cli *cli)
{
    const int code = cli->options.in == nullptr
                         ? CLI_DONE
                         : cli_query_then(cli, "domains", "", namespace_check, nullptr);
    return code == CLI_DONE ? cli_forward(cli) : code;
}
