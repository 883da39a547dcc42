/* skep-web: the HTTPS API and the dashboard. Its exit code is 0 after an orderly stop, 1 after a
 * failure, 2 for wrong usage. */
#include "common/allocator.h"
#include "common/build_version.h"
#include "common/descriptors.h"
#include "common/folders.h"
#include "common/join/join_config.h"
#include "common/join/join_data.h"
#include "common/manifest/web.h"
#include "common/service_ready.h"
#include "proto/sandbox_link.h"
#include "scheduler/web/dashboard.h"
#include "scheduler/web/web.h"

#include <errno.h>
#include <limits.h>
#include <openssl/crypto.h>
#include <popt.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { EXIT_USAGE = 2 };

struct web_options {
    char *config;
    char *token_file, *name, *data, *config_out;
    char *contexts, *context;
    char *function, *paths;
    int idle_ms, port, no_browser, version;
};

static int usage(const char *what)
{
    (void)fprintf(
        stderr,
        "skep-web: %s\n"
        "usage: skep-web --config FILE\n"
        "       skep-web join --token-file FILE --name HOST --data DIR --config-out FILE\n"
        "       skep-web dashboard --contexts FILE [--context NAME] [--port N] "
        "[--no-browser]\n"
        "       skep-web preview --contexts FILE --function NAME [--paths A,B] [--idle-ms N] "
        "[--port N]\n",
        what);
    return EXIT_USAGE;
}

static int exit_code(struct status s, const struct errmsg *msg)
{
    if (!status_is_ok(s)) {
        (void)fprintf(stderr, "skep-web: %s\n", msg->text);
    }
    return status_is_ok(s) ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* ---- Serving ---- */

static struct status port_write(const struct web_config *c, const char *file, uint16_t port,
                                struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 16], text[8];
    (void)snprintf(path, sizeof path, "%s/%s", c->data, file);
    (void)snprintf(text, sizeof text, "%u\n", port);
    const struct status s = pki_write(path, false, text, msg);
    if (s.code != STATUS_LIMIT) {
        return s;
    }
    /* A full disk must not keep the gateway from starting. */
    LOG_WARN("the port is not recorded", LOG_STR("why", msg->text));
    (void)remove(path);
    return status_ok();
}

/* DATA/functions_port and then DATA/port say which ports were chosen for port 0. */
static struct status on_listening(void *data, uint16_t port, uint16_t local_port,
                                  struct errmsg *msg)
{
    const struct web_config *c = data;
    TRY(folders_make(c->data, msg));
    TRY(local_port != 0 ? port_write(c, "functions_port", local_port, msg) : status_ok());
    TRY(port_write(c, "port", port, msg));
    LOG_INFO("started", LOG_STR("name", c->name.text), LOG_STR("cluster", c->cluster.text),
             LOG_UINT("port", port), LOG_STR("version", build_version));
    service_ready();
    return status_ok();
}

static int main_run(const struct web_options *o)
{
    if (o->config == nullptr) {
        return usage("--config FILE is required");
    }
    struct web_config *config = nullptr;
    struct errmsg msg = {.text = ""};
    struct status s = web_config_load(o->config, &config, &msg);
    if (status_is_ok(s)) {
        log_open("web", config->log.level, config->log.format, STDERR_FILENO);
        descriptors_raise();
        s = web_run(&(struct web_plan){.config = config, .listening = on_listening, .data = config},
                    &msg);
        web_config_close(config);
    }
    return exit_code(s, &msg);
}

static int main_dashboard(const struct web_options *o, const char *link)
{
    if (o->contexts == nullptr || o->port < 0 || o->port > UINT16_MAX) {
        return usage("dashboard needs --contexts, and a port from 0 to 65535");
    }
    const struct dashboard_options options = {.contexts = o->contexts,
                                              .context = o->context,
                                              .link = link,
                                              .port = (uint16_t)o->port,
                                              .browser = o->no_browser == 0};
    struct errmsg msg = {.text = ""};
    log_open("web", LOG_LEVEL_WARN, LOG_FORMAT_KV, STDERR_FILENO);
    return exit_code(dashboard_run(&options, &msg), &msg);
}

/* For `skep run --port`. It stops with its parent. */
static int main_preview(const struct web_options *o)
{
    struct text paths[WEB_PATHS_MAX];
    struct web_route route = {
        .function = o->function, .paths = paths, .idle_ms = (uint64_t)o->idle_ms};
    struct name name;
    if (o->contexts == nullptr || o->function == nullptr || o->port < 0 || o->port > UINT16_MAX ||
        o->idle_ms < 0 ||
        !status_is_ok(qname_parse("function", o->function, strlen(o->function), &name, nullptr))) {
        return usage("preview needs --contexts, --function, and a port from 0 to 65535");
    }
    for (char *rest = o->paths; rest != nullptr && route.paths_count < WEB_PATHS_MAX;) {
        paths[route.paths_count++].text = strsep(&rest, ",");
    }
    const struct dashboard_options options = {
        .contexts = o->contexts, .port = (uint16_t)o->port, .preview = &route};
    struct errmsg msg = {.text = ""};
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    log_open("web", LOG_LEVEL_WARN, LOG_FORMAT_KV, STDERR_FILENO);
    return exit_code(dashboard_run(&options, &msg), &msg);
}

/* ---- Joining ---- */

/* web.yaml says who it is and where the schedulers are by the keys of agent.yaml. */
static struct status join_into(struct config_edit *e, const struct web_options *o,
                               const struct pki_token *token, const char *data, struct errmsg *msg)
{
    const struct join_request request = {
        .token = token, .role = ROLE_WEB, .name = o->name, .address = ""};
    struct join_result result;
    TRY(join_run(&request, &result, msg));
    char folder[PATH_MAX + 8];
    (void)snprintf(folder, sizeof folder, "%s/pki", data);
    struct status s = join_result_write(&result, folder, msg);
    s = status_is_ok(s) ? join_config_agent(e, data, &result, msg) : s;
    s = status_is_ok(s) ? config_edit_write(e, msg) : s;
    s = status_is_ok(s) ? join_data_finish(data, token, msg) : s;
    if (status_is_ok(s)) {
        (void)printf("joined %s as web %s; configuration in %s\n", result.identity.cluster.text,
                     o->name, o->config_out);
        config_edit_tell(e);
    }
    join_result_close(&result);
    return s;
}

/* All that can fail here comes before the token is used up. */
static struct status join_with(const struct web_options *o, const struct pki_token *token,
                               struct errmsg *msg)
{
    char data[PATH_MAX];
    struct name name;
    struct config_edit *edit = nullptr;
    TRY(name_parse("name", o->name, strlen(o->name), &name, msg));
    TRY(folders_make(o->data, msg));
    TRY(folders_make_above(o->config_out, msg));
    if (realpath(o->data, data) == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", o->data, strerror(errno));
    }
    if (join_data_repeats(data, o->config_out, token, o->name)) {
        return status_ok();
    }
    TRY(config_edit_open(&edit, o->config_out, msg));
    struct status s = join_into(edit, o, token, data, msg);
    config_edit_close(edit);
    return s;
}

static int main_join(const struct web_options *o)
{
    if (o->token_file == nullptr || o->name == nullptr || o->data == nullptr ||
        o->config_out == nullptr) {
        return usage("join needs --token-file, --name, --data and --config-out");
    }
    struct errmsg msg = {.text = ""};
    struct pki_token token;
    log_open("web", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    struct status s = join_token_read(o->token_file, &token, &msg);
    if (status_is_ok(s)) {
        s = join_with(o, &token, &msg);
        pki_token_close(&token);
    }
    return exit_code(s, &msg);
}

static int dispatch(poptContext context, const struct web_options *o)
{
    if (o->version != 0) {
        (void)printf("skep-web %s\n", build_version);
        return EXIT_SUCCESS;
    }
    const char *verb = poptGetArg(context);
    if (poptPeekArg(context) != nullptr) {
        return usage("too many arguments");
    }
    const char *link = getenv(SANDBOX_LINK_VARIABLE);
    return verb == nullptr                                   ? main_run(o)
           : strcmp(verb, "join") == 0                       ? main_join(o)
           : strcmp(verb, "dashboard") == 0                  ? main_dashboard(o, nullptr)
           : strcmp(verb, "forward") == 0 && link != nullptr ? main_dashboard(o, link)
           : strcmp(verb, "preview") == 0                    ? main_preview(o)
                                                             : usage("unknown command");
}

int main(int argc, const char **argv)
{
    /* nng's threads may still be freeing connections when main returns: OpenSSL stays usable. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    /* Tokens and payloads are in memory: no core dumps, no ptrace by others of the same user. */
    (void)prctl(PR_SET_DUMPABLE, 0);
    (void)signal(SIGPIPE, SIG_IGN);
    allocator_keep_buffers(PAYLOAD_BYTES_MAX);
    struct web_options o = {.config = nullptr};
    const struct poptOption table[] = {
        {"config", 'c', POPT_ARG_STRING, &o.config, 0, "the configuration file", "FILE"},
        {"token-file", 0, POPT_ARG_STRING, &o.token_file, 0,
         "join: file with the join token; - for stdin", "FILE"},
        {"name", 0, POPT_ARG_STRING, &o.name, 0,
         "join: its name, which is the host name or address that clients use", "HOST"},
        {"data", 0, POPT_ARG_STRING, &o.data, 0, "join: the data directory", "DIR"},
        {"config-out", 0, POPT_ARG_STRING, &o.config_out, 0,
         "join: where the configuration is written", "FILE"},
        {"contexts", 0, POPT_ARG_STRING, &o.contexts, 0, "dashboard: the contexts file", "FILE"},
        {"context", 0, POPT_ARG_STRING, &o.context, 0,
         "dashboard: the context; default: the current context", "NAME"},
        {"port", 0, POPT_ARG_INT, &o.port, 0,
         "dashboard: the port on 127.0.0.1; default: a free port", "N"},
        {"no-browser", 0, POPT_ARG_NONE, &o.no_browser, 0, "dashboard: only print the address",
         nullptr},
        {"function", 0, POPT_ARG_STRING, &o.function, 0, "preview: the function", "NAME"},
        {"paths", 0, POPT_ARG_STRING, &o.paths, 0, "preview: its web.paths", "A,B"},
        {"idle-ms", 0, POPT_ARG_INT, &o.idle_ms, 0, "preview: its web.idle", "N"},
        {"version", 'V', POPT_ARG_NONE, &o.version, 0, "print the version", nullptr},
        POPT_AUTOHELP POPT_TABLEEND};
    poptContext context = poptGetContext("skep-web", argc, argv, table, 0);
    int parsed = poptGetNextOpt(context);
    int code = parsed < -1 ? usage(poptStrerror(parsed)) : dispatch(context, &o);
    (void)poptFreeContext(context);
    char *const texts[] = {o.config,   o.token_file, o.name,     o.data, o.config_out,
                           o.contexts, o.context,    o.function, o.paths};
    for (size_t i = 0; i < countof(texts); i++) {
        free(texts[i]);
    }
    return code;
}
