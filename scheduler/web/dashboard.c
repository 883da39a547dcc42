#include "scheduler/web/dashboard.h"

#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/hex.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "proto/sandbox_link.h"
#include "scheduler/web/api/exchange.h"
#include "scheduler/web/web.h"

#include <fcntl.h>
#include <openssl/rand.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct dashboard {
    const struct dashboard_options *options;
    char token[TOKEN_STRING_BYTES];
    char door[CONFIG_PATH_BYTES_MAX + 1]; /* a page that leads to the address; "": none */
};

static bool is_set(const char *variable)
{
    const char *value = getenv(variable);
    return value != nullptr && value[0] != '\0';
}

/* The arguments of a process are everybody's to read, so the browser gets the name of a file that
 * is its owner's alone, and not the address. Where that fails the address is there to be copied. */
static void browser_open(struct dashboard *d, const char *address)
{
    static const char ending[] = ".html";
    (void)snprintf(d->door, sizeof d->door, "%s/skep-dashboard-XXXXXX%s",
                   is_set("XDG_RUNTIME_DIR") ? getenv("XDG_RUNTIME_DIR") : "/tmp", ending);
    AUTO_CLOSE int fd = mkostemps(d->door, sizeof ending - 1, O_CLOEXEC);
    if (fd < 0) {
        d->door[0] = '\0';
        return;
    }
    (void)dprintf(fd, "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url=%s\">\n",
                  address);
    const char *const argv[] = {"xdg-open", d->door, nullptr};
    /* Ctrl-C is not meant for the browser. */
    const struct child_options options = {
        .detached = true, .keep_mask = true, .reset = CHILD_RESET_ALL};
    pid_t pid;
    (void)signal(SIGCHLD, SIG_IGN);
    status_ignore(child_spawn(argv[0], argv, &options, &pid, nullptr));
}

static struct status preview_tell(const struct web_route *route, uint16_t port, struct errmsg *msg)
{
    return printf("http://localhost:%u%s\n", port,
                  route->paths_count > 0 ? route->paths[0].text : "/") > 0 &&
                   fflush(stdout) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "the address cannot be printed");
}

static struct status on_listening(void *data, uint16_t port, uint16_t, struct errmsg *msg)
{
    struct dashboard *d = data;
    if (d->options->preview != nullptr) {
        return preview_tell(d->options->preview, port, msg);
    }
    const char *link = d->options->link;
    if (link != nullptr) {
        (void)printf("http://%.*s.localhost:%u/?" SANDBOX_LINK_NAME "=%s\n",
                     (int)sandbox_link_label_size(link), link, port, link);
        return fflush(stdout) == 0 ? status_ok()
                                   : status_fail(msg, STATUS_IO, "the address cannot be printed");
    }
    char address[sizeof "http://127.0.0.1:65535/#token=" + TOKEN_STRING_BYTES];
    (void)snprintf(address, sizeof address, "http://127.0.0.1:%u/#token=%s", port, d->token);
    if (puts(address) < 0 || fflush(stdout) != 0) {
        return status_fail(msg, STATUS_IO, "the address cannot be printed");
    }
    (void)fputs("skep: anyone with this URL acts as you; Ctrl-C stops the dashboard\n", stderr);
    if (d->options->browser && (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY"))) {
        browser_open(d, address);
    }
    return status_ok();
}

static struct status context_serve(struct dashboard *d, const struct context *k, struct errmsg *msg)
{
    char listen[sizeof "127.0.0.1:65535"], *cert = nullptr;
    struct identity own;
    TRY(pki_read(k->cert, false, &cert, msg));
    struct status s = pki_identity_of(cert, &own, msg);
    mem_free(cert);
    TRY(status_prefix(msg, s, "%s", k->cert));
    (void)snprintf(listen, sizeof listen, "127.0.0.1:%u", d->options->port);
    const struct web_config config = {.cluster = own.cluster,
                                      .name = own.name,
                                      .schedulers = k->schedulers,
                                      .schedulers_count = k->schedulers_count,
                                      .identity = {.ca = k->ca, .cert = k->cert, .key = k->key},
                                      .http_listen = listen,
                                      .http_shutdown_timeout_ms = CONFIG_WEB_SHUTDOWN_MS_DEFAULT};
    const struct web_plan plan = {.config = &config,
                                  .own_token = d->token,
                                  .context = k->name,
                                  .preview = d->options->preview,
                                  .listening = on_listening,
                                  .data = d};
    return web_run(&plan, msg);
}

struct status dashboard_run(const struct dashboard_options *o, struct errmsg *msg)
{
    struct dashboard d = {.options = o, .token = TOKEN_PREFIX};
    uint8_t random[TOKEN_DIGITS / 2];
    if (RAND_bytes(random, sizeof random) != 1) {
        return status_fail(msg, STATUS_IO, "cannot get random bytes from the system");
    }
    hex_format(bytes_of(random, sizeof random), d.token + strlen(TOKEN_PREFIX));
    struct context_config *contexts = nullptr;
    const struct context *k = nullptr;
    TRY(context_config_load(o->contexts, &contexts, msg));
    struct status s = context_find(contexts, o->context, &k, msg);
    s = status_is_ok(s) ? context_serve(&d, k, msg) : s;
    context_config_close(contexts);
    if (d.door[0] != '\0') {
        (void)unlink(d.door);
    }
    return s;
}
