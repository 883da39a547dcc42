#include "cli/dev/function_url.h"

#include "cli/dev/dev_web.h"
#include "common/function/web_address.h"
#include "common/mem.h"
#include "common/pki/browser_key.h"

#include <stdlib.h>
#include <string.h>

/* A new function gets its port a moment after the deploy. Also, the skep-web of a development
 * cluster that has just started may not have reached the leader. */
enum { ASKS_MAX = 50, ASK_EVERY_MS = 100 };

static bool token_file_find(const struct cli *cli, char out[CONFIG_PATH_BYTES_MAX + 1])
{
    const char *passed = getenv(FUNCTION_URL_TOKEN_FILE_VARIABLE);
    if (cli->contexts == nullptr && passed != nullptr) {
        return snprintf(out, CONFIG_PATH_BYTES_MAX + 1, "%s", passed) <= CONFIG_PATH_BYTES_MAX;
    }
    const struct context *k = nullptr;
    return cli->contexts != nullptr &&
           status_is_ok(context_find(cli->contexts, cli->options.context, &k, nullptr)) &&
           dev_web_token_file(k, out);
}

static bool url_is_pending(struct client *c, const char *function)
{
    struct arena a = {};
    struct records r = {.rows_count = 0};
    struct errmsg msg = {.text = ""};
    const bool answered = status_is_ok(cli_records_ask(c, "why", function, &a, &r, &msg));
    bool pending = false;
    for (size_t i = 0; answered && i < r.rows_count; i++) {
        pending = pending || record_is(&r.rows[i], "kind", "url_pending");
    }
    arena_close(&a);
    return pending;
}

void function_url_ask(struct cli *cli, struct client *c, const char *function,
                      char out[FUNCTION_URL_BYTES])
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    const bool is_dev = token_file_find(cli, path);
    out[0] = '\0';
    for (int left = ASKS_MAX; left > 0; left--) {
        struct arena a = {};
        struct records r;
        struct errmsg msg = {.text = ""};
        const bool answered =
            status_is_ok(cli_records_ask(c, "function", function, &a, &r, &msg)) &&
            r.rows_count == 1;
        if (answered) {
            (void)snprintf(out, FUNCTION_URL_BYTES, "%s", record_value(&r.rows[0], "url"));
        }
        arena_close(&a);
        if (!answered || out[0] != '\0' || left == 1) {
            return;
        }
        if (!is_dev && !url_is_pending(c, function)) {
            left = 2; /* The port may have come between the two questions. */
        }
        client_pause(c, ASK_EVERY_MS);
    }
}

void function_url_open(struct cli *cli, const char *url, bool is_public,
                       char out[FUNCTION_URL_BYTES])
{
    static const char plain[] = "http://";
    char path[CONFIG_PATH_BYTES_MAX + 1], host[WEB_HOST_BYTES_MAX + 1];
    struct browser_key key = {.key = ""};
    const bool keyed = !is_public && strncmp(url, plain, strlen(plain)) == 0 &&
                       web_host_of(url + strlen(plain), host) && token_file_find(cli, path) &&
                       status_is_ok(browser_key_read(path, host, &key, nullptr));
    (void)snprintf(out, FUNCTION_URL_BYTES, "%s%s%s", url, keyed ? "?" BROWSER_KEY_NAME "=" : "",
                   key.key);
    mem_wipe(&key, sizeof key);
}

void function_url_warn(struct client *c, const char *function)
{
    struct arena a = {};
    struct records r = {.rows_count = 0};
    struct errmsg msg = {.text = ""};
    const bool answered = status_is_ok(cli_records_ask(c, "why", function, &a, &r, &msg));
    for (size_t i = 0; answered && i < r.rows_count; i++) {
        if (record_is(&r.rows[i], "kind", "no_url")) {
            (void)fputs("skep: ", stderr);
            output_text(stderr, record_value(&r.rows[i], "decision"));
            (void)fputc('\n', stderr);
        }
    }
    arena_close(&a);
}
