/* skep shell and skep exec: one command in a new instance of a function, which ends with it, or
 * in an open sandbox. Also skep sandbox renew. */
#include "cli/common/cli.h"
#include "cli/common/durable.h"
#include "cli/common/id_lookup.h"
#include "cli/shell/forwarder.h"
#include "cli/shell/sandbox_save.h"
#include "common/short_id.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    TIMEOUT_MS_DEFAULT = 12 * 3600 * 1000,
    WAIT_MS = 20000,
    EXIT_NOT_RUNNABLE = 126, /* as in a shell */
    EXIT_NOT_FOUND = 127,
};

/* Another program may have made the descriptor non-blocking. */
static bool stream_write(int fd, struct bytes rest)
{
    while (rest.size > 0) {
        const ssize_t n = write(fd, rest.data, rest.size);
        if (n >= 0) {
            rest = bytes_of(rest.data + n, rest.size - (size_t)n);
        } else if (errno == EAGAIN) {
            (void)poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
        } else if (errno != EINTR) {
            return false;
        }
    }
    return true;
}

/* Writes the output of a response, and acknowledges it in the next request. False: errno. */
static bool output_write(struct sandbox_exchange *x)
{
    const struct exec_message *r = &x->response;
    const struct bytes out = bytes_of(r->data.data, r->out_size);
    const struct bytes err = bytes_of(r->data.data + r->out_size, r->data.size - r->out_size);
    x->request.out = r->out + out.size;
    x->request.err = r->err + err.size;
    return stream_write(STDOUT_FILENO, out) && stream_write(STDERR_FILENO, err);
}

/* x->request starts the command. Sets *code to its exit code, also after a failure to start. */
static struct status command_run(const struct shell_sandbox *s, struct client *c,
                                 struct sandbox_exchange *x, int *code, struct errmsg *msg)
{
    const struct exec_message *r = &x->response;
    TRY(sandbox_ask(s, c, x, msg));
    if (r->error[0] != '\0') {
        *code = strcmp(r->error_name, "ENOENT") == 0 ? EXIT_NOT_FOUND : EXIT_NOT_RUNNABLE;
        return status_fail(msg, STATUS_FAILED, "%s", r->error);
    }
    forwarder_attach();
    x->request =
        (struct exec_message){.op = "io", .key = x->request.key, .output = 1, .wait_ms = WAIT_MS};
    while (output_write(x)) {
        if (r->exited != 0) {
            *code = (int)(r->code & 0xff);
            return r->out_of_memory[0] == '\0'
                       ? status_ok()
                       : status_fail(msg, STATUS_FAILED,
                                     "the command ran out of memory (%s); raise resources.memory",
                                     r->out_of_memory);
        }
        TRY(sandbox_ask(s, c, x, msg));
        TRY(r->error[0] == '\0' ? status_ok() : status_fail(msg, STATUS_FAILED, "%s", r->error));
        if (r->out != x->request.out || r->err != x->request.err) {
            return status_fail(msg, STATUS_FAILED,
                               "the sandbox is out of memory, and has dropped output");
        }
    }
    if (errno == EPIPE) {
        *code = 128 + SIGPIPE;
        return status_ok();
    }
    return status_fail(msg, STATUS_IO, "cannot write the output: %s", strerror(errno));
}

/* After a failure the sandbox stays open, so that its files are not lost. */
static int files_save(const struct shell_sandbox *s, struct client *c, const char *name)
{
    struct errmsg msg = {.text = ""};
    char id[ID_STRING_BYTES];
    const struct status status = sandbox_save_run(s, c, &(struct sandbox_save){.name = name}, &msg);
    const int code = status_is_ok(status) ? CLI_DONE : cli_fail(status, msg.text);
    if (code != CLI_DONE && status.code != STATUS_NOT_FOUND) {
        id_format(s->hold, INVOCATION_PREFIX, id);
        (void)fprintf(
            stderr, "skep: the sandbox stays open until it is idle; try skep sandbox save %s %s\n",
            id, name);
    }
    return code;
}

/* Without this notice, a user may take the old code for the code that they have just deployed. */
static void release_tell(const struct shell_sandbox *s)
{
    char runs[DIGEST_STRING_BYTES], canary[DIGEST_STRING_BYTES];
    if (digest_is_zero(&s->canary)) {
        return;
    }
    digest_format(&s->revision, runs);
    digest_format(&s->canary, canary);
    (void)fprintf(stderr, "skep: %s has a release in progress; running ", s->function);
    if (strcmp(runs, canary) != 0) {
        (void)fprintf(stderr, "revision %.12s, not ", runs);
    }
    (void)fprintf(stderr, "its canary revision %.12s\n", canary);
}

static int sandbox_use(const struct cli *cli, struct shell_sandbox *s, struct client *c,
                       struct forwarder *f, const struct exec_message *start)
{
    struct errmsg msg = {.text = ""};
    struct sandbox_exchange x = {.request = *start, .patience_ms = CLIENT_REQUEST_MS};
    int code = -1;
    struct status status = forwarder_start(f, &msg);
    if (status_is_ok(status)) {
        status = f->visits ? status : sandbox_await(s, c, &msg);
        if (status_is_ok(status)) {
            release_tell(s);
            status = command_run(s, c, &x, &code, &msg);
        }
        forwarder_stop(f);
    }
    const bool exited = x.response.exited != 0;
    arena_close(&x.arena);
    const int failure = status_is_ok(status) ? CLI_DONE : cli_fail(status, msg.text);
    const bool is_shell = cli->argc == 1; /* It exits with the code of its last command. */
    if (cli->options.save_as != nullptr && status_is_ok(status) && (code == 0 || is_shell)) {
        const int unsaved = files_save(s, c, cli->options.save_as);
        if (unsaved != CLI_DONE) {
            return unsaved;
        }
    }
    if (!f->visits || !exited) { /* What the command has left running in an open sandbox stays. */
        forwarder_end(f, c);
    }
    return code >= 0 ? code : failure;
}

static struct status options_check(const struct cli *cli, bool visits, uint32_t *timeout_ms,
                                   struct errmsg *msg)
{
    const struct options *o = &cli->options;
    const struct pair names[] = {{"--saved", o->saved, 0},
                                 {"--save-as", o->save_as, 0},
                                 {"--subdirectory", o->subdirectory, 0}};
    for (const struct pair *p = names; p < names + countof(names); p++) {
        struct name name;
        TRY(p->value == nullptr ? status_ok()
                                : name_parse(p->key, p->value, strlen(p->value), &name, msg));
    }
    if (visits && (o->saved != nullptr || o->subdirectory != nullptr || o->timeout != nullptr)) {
        return status_fail(
            msg, STATUS_INVALID,
            "--saved, --subdirectory and --timeout need a function's name, not an open sandbox");
    }
    if (o->revision != nullptr && (visits || o->revision[0] == '\0')) {
        return status_fail(msg, STATUS_INVALID, "--revision needs %s",
                           visits ? "a function's name, not an open sandbox"
                                  : "the first digits of a revision");
    }
    return timeout_of(o->timeout, timeout_ms, msg);
}

static int command_verb(struct cli *cli, struct exec_words words, const char *prompt)
{
    struct errmsg msg = {.text = ""};
    uint32_t timeout_ms = 0;
    char key[SPAWN_KEY_BYTES_MAX + 1];
    const bool visits = short_id_is_no_name(cli->args[0]);
    struct status status = options_check(cli, visits, &timeout_ms, &msg);
    status = status_is_ok(status) ? idempotency_key_make(key, &msg) : status;
    if (!status_is_ok(status)) {
        return cli_usage("%s", msg.text);
    }
    const bool tty = cli->options.tty != 0 ||
                     (isatty(STDIN_FILENO) && isatty(STDOUT_FILENO) && isatty(STDERR_FILENO));
    char term[80];
    (void)snprintf(term, sizeof term, "TERM=%s",
                   getenv("TERM") != nullptr ? getenv("TERM") : "xterm");
    const char *const env[] = {term, prompt};
    struct exec_message start = {.op = "start",
                                 .key = key,
                                 .arg = words,
                                 .env = {env, !tty                ? 0
                                              : prompt != nullptr ? 2
                                                                  : 1},
                                 .tty = tty,
                                 .attached = 1,
                                 .output = 1};
    forwarder_size(&start);
    int code = CLI_DONE;
    struct shell_sandbox s = {.function = cli->args[0],
                              .options = {.saved = cli->options.saved,
                                          .subdirectory = cli->options.subdirectory,
                                          .revision = cli->options.revision},
                              .timeout_ms = timeout_ms != 0 ? timeout_ms : TIMEOUT_MS_DEFAULT};
    struct client *c = cli_connect(cli, &code);
    struct forwarder f = {.sandbox = &s, .key = key, .tty = tty, .visits = visits};
    struct name function;
    if (c != nullptr && cli_leader_find(c, CLIENT_REQUEST_MS, &code) &&
        (!visits || invocation_find(cli, c, cli->args[0], &s.hold, &code)) &&
        (f.client = cli_connect(cli, &code)) != nullptr) {
        status = visits ? sandbox_attach(&s, c, &function, &msg) : status;
        status = status_is_ok(status) ? forwarder_catch(&msg) : status;
        status = status_is_ok(status) && !visits ? sandbox_create(&s, c, &msg) : status;
        code =
            status_is_ok(status) ? sandbox_use(cli, &s, c, &f, &start) : cli_fail(status, msg.text);
    }
    client_close(f.client);
    client_close(c);
    return code;
}

int verb_sandbox_renew(struct cli *cli)
{
    int code = CLI_DONE;
    struct id128 id;
    char text[ID_STRING_BYTES];
    struct client *c = cli_connect(cli, &code);
    const bool found = c != nullptr && invocation_find(cli, c, cli->args[0], &id, &code);
    client_close(c);
    if (!found) {
        return code;
    }
    id_format(id, INVOCATION_PREFIX, text);
    struct pair timeout = {.key = "timeout",
                           .value = cli->options.timeout != nullptr ? cli->options.timeout : ""};
    return cli_admin(cli, cli->request->action, text, &timeout, 1, cli->request->done);
}

int verb_exec(struct cli *cli)
{
    const struct exec_words words = {(const char *const *)cli->args + 1, (size_t)cli->argc - 1};
    return command_verb(cli, words, nullptr);
}

int verb_shell(struct cli *cli)
{
    static const char *const words[] = {"sh", "-c",
                                        "command -v bash >/dev/null && exec bash --norc; exec sh"};
    return command_verb(cli, (struct exec_words){words, 3}, "PS1=$SKEP_FUNCTION:$PWD$ ");
}
