/* skep shell and skep exec: one command in a new instance of a function, which ends with it. */
#include "cli/common/cli.h"
#include "cli/shell/forwarder.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    TIMEOUT_MS_DEFAULT = 12 * 3600 * 1000,
    WAIT_MS = 20000,
    EXIT_NOT_RUNNABLE = 126, /* as in a shell */
    EXIT_NOT_FOUND = 127,
};

#define COMMAND_KEY "command"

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
static struct status command_run(const struct sandbox *s, struct client *c,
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
        (struct exec_message){.op = "io", .key = COMMAND_KEY, .output = 1, .wait_ms = WAIT_MS};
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

static int sandbox_use(struct sandbox *s, struct client *c, struct forwarder *f,
                       const struct exec_message *start)
{
    struct errmsg msg = {.text = ""};
    struct sandbox_exchange x = {.request = *start, .patience_ms = CLIENT_REQUEST_MS};
    int code = -1;
    struct status status = forwarder_start(f, &msg);
    if (status_is_ok(status)) {
        status = sandbox_await(s, c, &msg);
        status = status_is_ok(status) ? command_run(s, c, &x, &code, &msg) : status;
        forwarder_stop(f);
    }
    arena_close(&x.arena);
    const int failure = status_is_ok(status) ? CLI_DONE : cli_fail(status, msg.text);
    sandbox_end(s, c);
    return code >= 0 ? code : failure;
}

static int command_verb(struct cli *cli, struct exec_words words, const char *prompt)
{
    struct errmsg msg = {.text = ""};
    uint32_t timeout_ms = 0;
    struct status status = timeout_of(cli->options.timeout, &timeout_ms, &msg);
    if (!status_is_ok(status)) {
        return cli_usage("%s", msg.text);
    }
    const bool tty = cli->options.tty != 0 ||
                     (isatty(STDIN_FILENO) && isatty(STDOUT_FILENO) && isatty(STDERR_FILENO));
    char term[80];
    (void)snprintf(term, sizeof term, "TERM=%s", getenv("TERM") != NULL ? getenv("TERM") : "xterm");
    const char *const env[] = {term, prompt};
    struct exec_message start = {.op = "start",
                                 .key = COMMAND_KEY,
                                 .arg = words,
                                 .env = {env, !tty             ? 0
                                              : prompt != NULL ? 2
                                                               : 1},
                                 .tty = tty,
                                 .attached = 1,
                                 .output = 1};
    forwarder_size(&start);
    int code = CLI_DONE;
    struct sandbox s = {.function = cli->args[0],
                        .timeout_ms = timeout_ms != 0 ? timeout_ms : TIMEOUT_MS_DEFAULT};
    struct client *c = cli_connect(cli, &code);
    struct forwarder f = {.sandbox = &s, .key = COMMAND_KEY, .tty = tty};
    if (c != NULL && cli_leader_find(c, CLIENT_REQUEST_MS, &code) &&
        (f.client = cli_connect(cli, &code)) != NULL) {
        status = forwarder_catch(&msg);
        status = status_is_ok(status) ? sandbox_create(&s, c, &msg) : status;
        code = status_is_ok(status) ? sandbox_use(&s, c, &f, &start) : cli_fail(status, msg.text);
    }
    client_close(f.client);
    client_close(c);
    return code;
}

int verb_exec(struct cli *cli)
{
    const struct exec_words words = {(const char *const *)cli->args + 1, (size_t)cli->argc - 1};
    return command_verb(cli, words, NULL);
}

int verb_shell(struct cli *cli)
{
    static const char *const words[] = {"sh", "-c",
                                        "command -v bash >/dev/null && exec bash --norc; exec sh"};
    return command_verb(cli, (struct exec_words){words, 3}, "PS1=$SKEP_FUNCTION:$PWD$ ");
}
